//! Tests of what `quorate ctl` adds to etcdctl and etcdutl: offline commands, guarded changes,
//! structured output and `--watch`. The differential suite covers the shared features.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod audit;
mod disk;
mod divergence;
mod doctor;
mod down;
mod du;
mod guarded;
mod input;
mod lab;
mod leases;
mod output;
mod pages;
mod passwords;
mod private_files;
mod salvage;
mod stopped;
mod termination;
mod upgrade;
mod v2;
