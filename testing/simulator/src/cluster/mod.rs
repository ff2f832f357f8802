//! Hosts the production server in the simulated world, and connects members to each other and to clients.

mod client;
mod machine;
mod restore;
mod settings;
mod sockets;
mod supervisor;
mod transport;

pub use client::{Channel, call};
pub use machine::Machine;
pub use settings::{CLOCK_DRIFT, ELECTION, Settings};
pub use supervisor::{CLUSTER, Cluster};
