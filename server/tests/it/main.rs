//! The server's integration tests, which run real processes and compare them with etcd. They share one test binary.
// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used)]

mod auth;
mod compare;
mod concurrency;
mod etcdctl;
mod http;
mod peer_port;
mod range_stream;
mod request_bytes;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
mod wire;
