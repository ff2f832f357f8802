//! Restores a snapshot into a data directory, and tests restores with a temporary server.

pub mod data_dir;
pub mod drill;
pub mod earlier;
mod live_comparison;
pub mod loopback_server;
pub mod rehearsal;
pub mod tether;
