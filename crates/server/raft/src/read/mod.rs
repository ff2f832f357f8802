//! Linearizable reads.
//!
//! [`read_index`] batches the callers on any member. [`quorum_check`] confirms that the leader still has a quorum.
//! [`rounds`] decides when the next batch of either starts.

pub(crate) mod quorum_check;
pub(crate) mod read_index;
pub(crate) mod rounds;
