//! The replicated state other than keys: membership, auth, leases and alarms. Also the clock trait and the version
//! constants.
//!
//! The `alarm`, `auth`, `cluster` and `lease` modules never import each other. `apply` combines them.

pub mod alarm;
pub mod auth;
pub mod clock;
pub mod cluster;
pub mod lease;
pub mod types;
