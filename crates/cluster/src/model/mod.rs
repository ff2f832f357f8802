//! The cluster model: one picture of a cluster (Quorate, or etcd 3.4 to 3.7) made from what every member says.
//!
//! ```text
//! probe ──► observation ──► memory ──► assemble (+ join, life, judge) ──► ClusterSnapshot
//! (network)  (wire → words)  (per endpoint)      pure                       plain data
//! ```
//! [`Collector`] turns the crank. Nothing here knows a terminal; nothing here changes a cluster.

mod access;
mod address;
mod assemble;
#[cfg(test)]
mod assemble_tests;
mod collector;
mod histogram;
mod history;
mod id;
mod join;
mod health;
mod liveness;
mod endpoint_cache;
mod metrics;
mod observation;
mod peer_report;
mod probe;
mod replay;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod series;
mod snapshot;
mod state;
mod recording;
mod value;
mod window;

pub use crate::findings::{self, Finding, Report, Severity, Thresholds};
pub use collector::{Collector, CollectorOptions};
pub use history::LEADER_CHANGE_WINDOW;
pub use id::{ClusterId, MemberId};
pub use probe::why_refused;
pub use replay::{Played, Replay, ReplayError};
pub use series::{Measure, Point, Series};
pub use snapshot::{
    Access, Alarm, AlarmKind, ClusterSnapshot, Health, LeaderChanges, MemberSnapshot, Quorum, Role,
    StrangerEndpoint, StrangerState,
};
pub use state::{
    Address, Contact, Failure, Fault, Hearing, MemberState, Origin, PeerReport, Refusal,
};
pub use recording::{RECORD_VERSION, RecordHeader, Tape};
pub use value::Value;

use histogram::{Histogram, HistogramWindow};
use metrics::Scrape;
pub(crate) use snapshot::span;
use window::RateWindow;
