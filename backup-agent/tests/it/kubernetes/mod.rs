//! The key commands on what a real Kubernetes API server has stored.

mod control_plane;
mod controllers;
mod decoding;
mod encryption;
mod laptop;
mod namespace;
mod workloads;
