//! The load screen: what the clients ask of the cluster, and who asks it.

mod cells;
mod layout;
mod metrics_tables;
mod pane;
mod scope;
mod screen;
mod summary;
mod top_tables;

pub use screen::LoadScreen;
