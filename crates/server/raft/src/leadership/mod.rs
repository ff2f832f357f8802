//! Leadership: tracking the current leader, leader-only operations, and leadership transfer.
//!
//! Elections themselves are run by openraft.

pub(crate) mod leader_ops;
pub(crate) mod tracker;
pub(crate) mod transfer;
