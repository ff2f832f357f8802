//! The boundary between raft and the state machine.
//!
//! [`interface`] defines the trait that `quorate-apply` implements. [`apply_thread`] feeds it committed entries.

pub(crate) mod apply_thread;
pub(crate) mod interface;
