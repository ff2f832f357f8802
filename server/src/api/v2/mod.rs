//! etcd's v2 HTTP API (`--enable-v2`): keys with TTLs, directories, watches, and the cluster endpoints that old clients need.
//!
//! The store itself is in `quorate_v2`. Suggested reading order: `route`, `keys`, `key_request`, `form`, `json`.

mod auth;
mod form;
mod json;
mod key_request;
mod keys;
mod members;
mod response;
mod route;
mod stats;
mod watch;

pub(super) use route::{handle, is_path};
