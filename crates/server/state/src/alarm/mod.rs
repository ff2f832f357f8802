//! Alarms: faults of a member that affect the whole cluster until an operator disarms them. This module only stores
//! them.

mod store;

pub use store::{AlarmStore, row_key};
