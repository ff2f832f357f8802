//! What the members of a cluster agree on beside the keys: who belongs to it, who may do what, which leases run, which
//! alarms stand; and the clock and the versions that this rests on.
//!
//! The modules `alarm`, `auth`, `cluster` and `lease` never import each other: `apply` brings them together.

pub mod alarm;
pub mod auth;
pub mod clock;
pub mod cluster;
pub mod lease;
pub mod types;
