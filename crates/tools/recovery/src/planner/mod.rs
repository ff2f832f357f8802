//! Turns the options into a plan, or into the `next` question.
//!
//! `mode` decides between `manual` and `in_place`, and each of those starts a new recovery or resumes the one in the
//! work directory. `pods` does both for a Helm release. Before any of them, `rebuild` finds the members to install on blank hosts.

mod checks;
mod context;
mod hosts;
mod in_place;
mod manual;
mod members;
mod mode;
mod next;
mod pods;
pub mod rebuild;
mod resume;
mod set_aside;
mod source;
mod store;
mod survey;
mod target;

pub use context::Task;
pub use manual::{check_data_dir, data_dir_of};
pub use mode::may_use_service_store;
pub use next::{Next, Offer, plan};
pub use source::backups;
