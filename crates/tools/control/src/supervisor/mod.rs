//! Stops and starts this host's member through whatever runs it.
//!
//! `select` chooses the implementation of the `interface`: `static_pod`, `systemd`, `container`, `wrapped` (a container in a
//! unit), `embedded`, `user_process` or `by_hand`. `engine` and `compose` run those programs.

mod by_hand;
pub(crate) mod compose;
mod container;
mod embedded;
pub(crate) mod engine;
mod interface;
mod select;
pub(crate) mod static_pod;
pub(crate) mod systemd;
mod user_process;
mod wrapped;

pub use interface::{Commands, Observed, Supervisor};
pub use select::{check_stopped, stop, unblock};
pub use systemd::is_started as is_unit_started;
