//! Tests the v2 API under faults and against etcd 3.4.23, the last release line that served it from its own store.
// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used)]

mod client;
mod compare;
mod etcdctl;
mod faults;
mod fixture;
mod guards;
mod requests;
mod saved;
mod watches;
