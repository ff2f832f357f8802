//! In-place migration of stopped or killed etcd members to Quorate, keeping the cluster, the members and all data.
//! `TAKEOVER_ROUNDS` lengthens the randomized tests, and `cargo xtask soak --takeover` sets it.

// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used, clippy::missing_docs_in_private_items)]

mod accounts;
mod content;
mod fixture;
mod guide;
mod interrupted;
mod killed;
mod load;
#[path = "../faults/query.rs"]
#[allow(dead_code, reason = "shared with the fault suite, which uses more of it")]
mod query;
mod round_trip;
mod single_node;
mod state;
mod streamed;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
mod three_members;
