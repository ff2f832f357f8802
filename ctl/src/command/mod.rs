//! One module per command, each with its arguments, validation and requests. `dispatch` routes to
//! them, `crate::connect` creates the client, and `crate::print` formats the output.

pub mod alarm;
pub mod auth;
pub mod check;
mod check_disk;
pub mod compaction;
pub mod completion;
pub mod data_dir;
pub mod defrag;
pub mod del;
pub mod detect;
pub mod downgrade;
pub mod du;
pub mod elect;
pub mod endpoint;
pub mod get;
pub mod lease;
mod lease_prune;
pub mod lock;
pub mod make_mirror;
pub mod member;
pub mod member_name;
pub mod move_leader;
pub mod options;
pub mod print_pem;
pub mod probe;
pub mod put;
pub mod repair;
pub mod role;
pub mod snapshot;
pub mod snapshot_file;
pub mod txn;
mod txn_input;
pub mod user;
pub mod version;
pub mod watch;

mod candidate;
mod dispatch;
mod guard;
mod key;
mod lines;

pub use dispatch::{run, run_utl};
