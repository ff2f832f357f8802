//! etcd's v2 API over HTTP (`--enable-v2`): keys with times to live, directories and waits, and what old clients ask of the
//! cluster before they use them.
//!
//! What the requests do to the keys is `quorate_v2`'s. Reading order: `route`, `keys`, `key_request`, `form`, `json`.

mod response;
mod first_use;
mod form;
mod auth;
mod json;
mod key_request;
mod keys;
mod members;
mod route;
mod stats;
mod watch;

pub(super) use route::{answer, is_path};
