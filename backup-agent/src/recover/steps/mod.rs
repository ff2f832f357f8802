//! The steps of a recovery, a file per kind; which of them a request needs is said in `step`.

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
