//! The steps of a recovery. `lists` puts them in order for each mode, and `execute` runs a list.

mod execute;
mod fence;
mod hook;
mod hosts;
mod join;
mod kubernetes;
mod lists;
mod pods;
mod present;
mod restore;
mod serving;
mod source;
mod step;
mod store;

pub use execute::{execute, undo};
pub use fence::check_old_members;
pub use hook::reject_running;
pub use join::{check_dropped, member_list, retry};
pub use lists::steps_of;
pub use step::{PlannedStep, Step};
pub use store::record_rollback;
