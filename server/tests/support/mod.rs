//! Helpers that several suites share. `testbed` does not use gRPC, so those that do are here.

pub mod caller;
pub mod files;
pub mod requests;
pub mod servers;
