//! Quorate's server: a replicated key-value store that is compatible with etcd v3.7.4.
//!
//! `docs/ARCHITECTURE.md` shows the modules and which may import which. A check in `xtask` enforces that.

pub mod api;
/// The state machine that applies log entries.
pub use quorate_apply as apply;
pub mod config;
pub mod logging;
pub use quorate_metrics as metrics;
/// The multi-version key-value store.
pub use quorate_mvcc as mvcc;
pub mod node;
pub use quorate_raft as raft;
/// Replicated state other than keys.
pub use quorate_state::{alarm, auth, clock, cluster, lease, types};
/// On-disk storage. It is a separate crate so that `quorate ctl` can read a stopped member.
pub use quorate_storage as storage;
pub mod tasks;
pub use quorate_tls as tls;
/// The store behind the v2 API.
pub use quorate_v2 as v2;
