//! Metrics hooks for applying entries. This crate reads no clock, so observers do their own timing.

use super::Outcome;
use quorate_proto::etcdserverpb::InternalRaftRequest;

/// Called on the apply thread. Methods must not block.
pub trait ApplyObserver: Send {
    /// A request is about to be applied.
    fn on_apply_start(&mut self) {}
    /// The request has been applied.
    fn applied(&mut self, _request: &InternalRaftRequest, _outcome: &Outcome) {}
    /// A snapshot installation has started (`true`) or ended (`false`).
    fn on_snapshot_install(&mut self, _is_under_way: bool) {}
}

/// An observer that discards everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoApplyObserver;

impl ApplyObserver for NoApplyObserver {}
