//! The clients. They use only the public gRPC API, and record their requests and responses for `check`.

mod admin;
mod bulk;
mod clients;
mod kv;
mod lease;
mod lock;
mod watch;

pub use admin::{maintain, reconfigure};
pub use bulk::put_bulk;
pub use clients::Clients;
pub use kv::write_and_read;
pub use lease::Lease;
