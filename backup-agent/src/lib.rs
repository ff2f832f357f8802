//! Scheduled, verified snapshots in S3 or a directory, restore, drills, and the guided recovery.
//!
//! ```text
//! cli ── flags and printing, a file per command
//!  ├─ daemon      the scheduled agent
//!  ├─ take        survey → select → stream → verify → prove → seal → upload
//!  ├─ import      snapshot files of other tools; included: files stored next to each backup
//!  ├─ prune       plan and execute, by policy
//!  ├─ restore     a data directory from a snapshot; drill: boots one on loopback and compares
//!  ├─ recover     the guided recovery: inventory → plan → journaled steps
//!  ├─ policy      schedule and retention: pure functions of (policy, history, now)
//!  ├─ resolve     from a restore target to a plan, and from the plan to a snapshot file
//!  ├─ timeline    which history a backup or delta belongs to, and the proof of it
//!  ├─ catalogue   what a store holds; manifest, backup_id: what it is made of
//!  └─ store       a directory, S3
//! ```
//! A backup counts only once its manifest is in the store. Nothing here speaks a wire protocol or reads a file format
//! by itself: `quorate-client` and `quorate-etcd-files` do.

#![allow(missing_docs)]

#[macro_use]
mod stdout;

mod advice;
pub mod backup_id;
pub mod catalogue;
pub mod cli;
pub mod daemon;
pub mod delta;
mod delta_merge;
pub mod drill;
mod durable;
pub mod error;
mod file_hash;
pub mod heartbeat;
mod http;
pub mod import;
pub mod included;
pub mod keys;
mod loopback_server;
pub mod manifest;
#[cfg(test)]
mod model_test;
mod mount_point;
pub mod notes;
pub mod notify;
pub mod packing;
pub mod pins;
pub mod policy;
mod progress;
pub mod prune;
pub mod recover;
pub mod resolve;
pub mod restore;
mod secret;
mod spool;
pub mod store;
mod suspects;
pub mod take;
pub mod timeline;
mod waiting;
pub mod webhook;
