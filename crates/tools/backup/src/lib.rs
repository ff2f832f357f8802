//! Verified backups of etcd in S3 or a directory: taking, keeping, judging and restoring them.
//!
//! Each module depends only on those below it:
//!
//! ```text
//! notify      webhooks, hooks and the heartbeat
//! health      the verdict on a store, for `status`, `check` and the daemon
//! restore     writes a data directory; a drill boots it privately and compares
//! retention   prunes backups and merges deltas
//! backup      takes a backup or imports a snapshot file
//! timeline    decides which history a backup or delta belongs to
//! cluster_policy  the schedule, retention and encryption that the store holds for a cluster
//! resolve     turns a restore target into a plan, and the plan into a snapshot file or a view of keys
//! catalogue   what a store contains, including pins and quarantined backups
//! snapshot    downloads, verifies and reads snapshot files
//! store       directory and S3 backends
//! policy      schedule and retention rules, as pure functions
//! format      object names, manifests, deltas, compression, encryption
//! system      files, HTTP, the terminal
//! error       errors, hints and exit codes
//! ```
//! A backup is valid only once its manifest is stored. `quorate-client` speaks etcd's protocol, and `quorate-etcd-files` reads its
//! file formats.

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod backup;
pub mod catalogue;
pub mod cluster_policy;
pub mod error;
pub mod format;
pub mod health;
#[cfg(test)]
mod model_test;
pub mod notify;
pub mod policy;
pub mod resolve;
pub mod restore;
pub mod retention;
pub mod snapshot;
pub mod store;
pub mod system;
pub mod timeline;
