//! The cluster model: one snapshot of a cluster (Quorate, or etcd 3.4 to 3.7), built from all members' responses.
//!
//! ```text
//! probe ──► observation ──► endpoint_cache ──► assemble (+ join, liveness, health) ──► ClusterSnapshot
//! (network)  (wire → model)  (per endpoint)     (pure)                                  (plain data)
//! ```
//! [`Collector`] drives the pipeline. Nothing in this crate changes a cluster or judges it.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod action_record;
mod address;
pub mod agent_json;
mod assemble;
#[cfg(test)]
mod assemble_tests;
mod audit;
mod collector;
mod commits;
mod consensus;
mod endpoint_cache;
pub mod handshake;
mod health;
mod heartbeats;
mod histogram;
mod history;
mod host;
mod id;
mod join;
mod links;
mod listed_alarms;
mod liveness;
mod load;
pub mod member_address;
mod member_view;
mod metrics;
mod observation;
mod once;
mod peer_report;
mod pinned;
mod port_survey;
mod ports;
mod probe;
mod progress;
mod quorum;
mod reachability;
#[cfg(test)]
mod reachability_tests;
mod recording;
mod recurring;
mod replaced_alarm;
mod replay;
mod rounds;
mod route;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod scraper;
mod series;
mod snapshot;
mod state;
mod tolerance;
mod totals;
mod value;
mod window;

pub use action_record::{AuditRecord, Outcome, StepRecord};
pub use address::client_addresses;
pub use audit::{
    AnonymousAccess, Audit, BackupStatus, Certificate, CertificateRole, Certificates, Comparison,
    Dated, Gap, GapKind, KeyUsage, LeaseCount, MemberHash, MemberRevision, PrefixSize,
};
pub use collector::{Collector, CollectorOptions};
pub use history::LEADER_CHANGE_WINDOW;
pub use host::{HostMember, HostReport, OtherHost, PeerAnswer, Sighting, Stranger};
pub use id::{ClusterId, MemberId};
pub use load::{
    LeaseLoad, MemberLoad, MethodLoad, PeerRoundTrip, SlowRequest, SlowWatcher, Source, Top, Usage,
};
pub use member_view::{MemberPorts, MemberView, Standing};
pub use once::ONCE_INTERVAL;
pub use port_survey::{ask_peer, ask_stranger, probe_port};
pub use ports::{Issuer, LocalMember, PeerIdentity, PeerPortMember, Port, Ports};
pub use probe::diagnose_rejection;
pub use progress::Progress;
pub use quorum::{Listed, Quorum, count_voters, is_majority};
pub use reachability::{Evidence, Link, MemberReach, Reach, Reachability};
pub use recording::{RECORD_VERSION, RecordHeader, Recorder};
pub use recurring::Recurring;
pub use replay::{Played, Replay, ReplayError};
pub use route::{Route, connect_member};
pub use series::{Measure, Series};
pub use snapshot::{
    Access, Alarm, AlarmKind, ClusterSnapshot, LeaderChanges, MemberSnapshot, Role,
    UnmatchedEndpoint, UnmatchedState, runs_quorate,
};
pub use state::{
    Address, Contact, Failure, Fault, InactivePeer, MemberState, Misdirected, Origin, PeerContact,
    PeerReport, Refusal,
};
pub use tolerance::Tolerance;
pub use totals::Totals;
pub use value::Value;

pub use access::without_user;
pub use address::is_same;
pub use collector::Scope;
use histogram::{Histogram, HistogramWindow};
pub use load::own_request;
pub use metrics::Scrape;
pub use quorate_net::is_loopback;
pub use snapshot::span;
pub use tolerance::{STALL_AFTER, has_full_mesh};
use window::RateWindow;
