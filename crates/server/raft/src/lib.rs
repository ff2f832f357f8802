//! The replicated log: ordering, replication, forwarding, read indexes and snapshots. The `apply` crate interprets the
//! entries.
//!
//! Only this crate depends on openraft. Start with [`Raft`] (the handle that the server holds), then [`Machine`] (the
//! state machine interface) and [`PeerTransport`] (communication between members).
//!
//! In this crate, the *state* is the state machine's stored data, as opposed to the log.

mod batching;
mod config;
mod disk_health;
mod error;
mod founding;
pub mod grpc;
mod handle;
mod leadership;
mod log;
mod membership;
mod peer;
mod proposal;
mod read;
mod retention;
mod runtime;
mod start;
mod state_machine;
mod tasks;
#[cfg(test)]
mod tests;
mod type_config;

pub use config::{NoObserver, Observer, RaftConfig, WalLimits};
pub use disk_health::Stall;
pub use error::{Fatal, ForwardError, ProposeError, ReadIndexError, TimeoutCause, TransferError};
pub use founding::{Founding, FoundingSource};
pub use handle::{Raft, RaftStatus};
pub use leadership::tracker::{LeaderInfo, Role};
pub use log::{StateSide, join_log_and_state};
pub use membership::{Membership, Peer, StoredMembership};
pub use peer::inbound::IsRemoved;
pub use peer::transport::{
    Call, Caller, ForwardHandler, Lane, PeerError, PeerHandler, PeerStats, PeerTransport,
    ResponseStream, SharedTransport,
};
pub use proposal::entry_builder::{EntryBuilder, Received};
pub use read::rounds::Rounds;
pub use start::Environment;
pub use state_machine::interface::{
    Applied, AppliedState, Command, CommittedEntry, CommittedPayload, Machine, MembershipChange,
    SnapshotSource, WriteImage,
};
