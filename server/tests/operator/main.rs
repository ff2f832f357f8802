//! Tests what an operator sees: flags, bootstrap, safeguards and every client-visible error, compared with etcd 3.7.4.
// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used)]

mod bootstrap;
mod compaction;
mod conversion;
mod damaged_values;
mod dns;
mod elections;
mod errors;
mod fixture;
mod flags;
mod identity;
mod incomplete;
mod ipv6;
mod log_lines;
mod network;
mod online;
mod probes;
mod quota;
mod resolvers;
mod restarts;
mod rolling;
mod safeguards;
mod serving_threads;
mod slow_log;
mod socket_options;
mod spellings;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
mod tls_files;
mod upgrade;
mod values;
