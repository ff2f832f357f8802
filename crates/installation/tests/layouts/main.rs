//! Detection on directory trees that imitate each layout, and on real processes.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

mod containers;
mod credentials;
mod fixture;
mod kubeadm;
mod processes;
mod rancher;
mod trust;
mod units;
