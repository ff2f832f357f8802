//! Detection on directory trees that imitate each layout, and on real processes.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

mod clients;
mod containers;
mod credentials;
mod fixture;
mod handwritten;
mod kubeadm;
mod processes;
mod rancher;
mod scripts;
mod trust;
mod units;
