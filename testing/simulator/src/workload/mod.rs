//! The clients. They use the public gRPC API only, and record what they ask and learn for `check`.

mod admin;
mod clients;
mod kv;
mod lease;
mod lock;
mod watch;

pub use admin::{maintain, reconfigure};
pub use clients::Clients;
pub use kv::write_and_read;
pub use lease::Lease;
