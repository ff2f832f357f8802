//! Helpers for files and HTTP. They know nothing about backups.

pub mod child;
pub mod file_hash;
pub(crate) mod growing_file;
mod host_name;
pub mod http;
pub mod mount_point;
mod no_proxy;
pub mod secret;
pub mod space;
pub mod spool;
mod time_zone;
pub mod waiting;

pub use host_name::host_name;
pub use time_zone::local_time_zone;
