//! The member as its operator meets it: flags, bootstrap, self-defence, and every error that a client can see, beside
//! real etcd 3.7.4.
#![allow(missing_docs)]
// Helpers of tests may end a test as tests themselves may.
#![allow(clippy::unwrap_used)]

mod bootstrap;
mod compaction;
mod defence;
mod dns;
mod elections;
mod errors;
mod flags;
mod identity;
mod log_lines;
mod online;
mod probes;
mod quota;
mod rolling;
mod stage;
mod tls_files;
mod values;
