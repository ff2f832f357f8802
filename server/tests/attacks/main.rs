//! Security tests against real processes: etcd's published vulnerabilities of 2026, authentication bypasses, expensive
//! requests, and crashes during permission changes. Where an old etcd is vulnerable, it serves as the control.
// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used)]

mod advisories;
mod crash;
mod expensive_requests;
mod fixture;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
mod unauthenticated;
