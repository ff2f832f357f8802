//! Which of two real clusters each command uses, for each source of connection settings.

mod flags;
mod refusals;
mod shared_store;
mod site;
mod table;
