//! The recovery steps, one per file. `step` selects those that a request needs.

mod backup;
mod confirm;
mod dropped;
mod fence;
mod fetch;
mod join;
mod quota;
mod read_file;
mod rescue;
mod restore;
mod start;
mod step;

pub use dropped::check_dropped;
pub use start::is_running;
pub use step::{Step, build};
