//! Checks that are too slow or too intrusive for every polling round: data hashes, certificates, anonymous access,
//! the last backup and this host.
//!
//! An [`Auditor`] runs them beside a collector, which attaches their latest results to each snapshot as an [`Audit`].

mod anonymous;
mod backup;
mod certificates;
mod elections;
mod examine;
mod former_cluster;
mod full_comparison;
mod hashes;
mod host;
mod key_usage;
mod leases;
mod method;
mod monitoring;
mod other_hosts;
mod paced_reads;
mod ports;
mod revisions;
mod saved;
mod schedule;
mod stored_hashes;
mod voters;

pub use backup::BackupSource;
pub use certificates::{ca_expiry, read_certificates};
pub use full_comparison::FullComparison;
pub(crate) use hashes::hash_data;
pub use hashes::{HASH_TIMEOUT, compare_hashes};
pub use host::{HostScope, archived_logs, examine_host_alone};
pub use key_usage::measure_keys;
pub use leases::is_overdue;
pub use method::Method;
pub use monitoring::examine_for_monitoring;
pub use other_hosts::combine_views;
pub use quorate_observe::{
    AnonymousAccess, Audit, BackupStatus, Certificate, CertificateRole, Certificates, Comparison,
    Dated, Gap, GapKind, LeaseCount, MemberHash, MemberRevision,
};
pub(crate) use revisions::simultaneous_revisions;
pub use schedule::{AuditOptions, Auditor, Hashing, KeyReads};
pub use stored_hashes::Compaction;
pub use voters::compare_voters;
