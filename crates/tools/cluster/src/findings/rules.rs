//! The rule table, in display order. The dashboard and `doctor` both evaluate all of it.

use super::{
    Rule, Thresholds, Verdict, backup, certificates, consistency, counters, exposure, host,
    latency, leader, learners, load, local, members, network, quorum, reachable, releases,
    settings, space, stall, versions,
};
use quorate_observe::{ClusterSnapshot, MemberSnapshot, Value};

type Check = fn(&ClusterSnapshot, &Thresholds) -> Verdict;

/// Says why a member's input to a rule is missing, or `None` if it is there.
pub(super) type Input = fn(&MemberSnapshot) -> Option<&str>;

pub(super) struct Definition {
    pub(super) rule: Rule,
    pub(super) check: Check,
    /// What holds if the rule finds nothing.
    pub(super) passed: &'static str,
    /// What the rule needs from every member. A member that lacks it is reported as not checked.
    pub(super) input: Option<Input>,
    /// Whether it can report more than an info finding, and so change the verdict.
    pub(super) can_warn: bool,
    /// Whether it only reports a limit that has not been reached.
    pub(super) is_forecast: bool,
    pub(super) causality: Causality,
}

/// How a rule's findings relate to those of other rules. `order.rs` sorts and folds them by it.
#[derive(Clone, Copy)]
pub(super) struct Causality {
    pub(super) role: Role,
    /// Whether a slow disk of any member may cause it.
    pub(super) follows_slow_disk: bool,
    /// Whether it says nothing new during an outage.
    pub(super) fails_in_outage: bool,
    /// The disks of which it may only be another measurement.
    pub(super) measures: Option<Disk>,
}

/// A rule's part in the chain from a root cause to an outage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// What this host shows about its own member.
    HostFault,
    /// A cause, once a certificate has become invalid.
    Certificate,
    /// A cause, if it is critical.
    Split,
    MemberOut,
    /// An outage, if it names no member.
    Stall,
    Lag,
    /// An outage if it is critical, and otherwise a lag.
    Service,
    Outage,
    /// Beside the chain: it makes things slow.
    SlowDisk,
    Unrelated,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    Own,
    /// Every member's requests wait for the leader.
    OwnOrLeaders,
}

const UNRELATED: Causality = Causality {
    role: Role::Unrelated,
    follows_slow_disk: false,
    fails_in_outage: false,
    measures: None,
};

impl Rule {
    pub(super) fn causality(self) -> Causality {
        RULES.iter().find(|row| row.rule == self).map_or(UNRELATED, |row| row.causality)
    }
}

const fn rule(rule: Rule, check: Check, passed: &'static str) -> Definition {
    Definition {
        rule,
        check,
        passed,
        input: None,
        can_warn: true,
        is_forecast: false,
        causality: UNRELATED,
    }
}

impl Definition {
    const fn role(mut self, role: Role) -> Self {
        self.causality.role = role;
        self
    }

    const fn follows_slow_disk(mut self) -> Self {
        self.causality.follows_slow_disk = true;
        self
    }

    const fn fails_in_outage(mut self) -> Self {
        self.causality.fails_in_outage = true;
        self
    }

    const fn measures(mut self, disk: Disk) -> Self {
        self.causality.measures = Some(disk);
        self
    }

    /// Marks a rule whose findings are all informational.
    const fn info_only(self) -> Self {
        Self { can_warn: false, ..self }
    }

    const fn forecast(self) -> Self {
        Self { is_forecast: true, ..self }
    }

    const fn needs(self, input: Input) -> Self {
        Self { input: Some(input), ..self }
    }
}

/// An [`Input`] for a value that has to be fresh.
fn fresh<T>(value: &Value<T>) -> Option<&str> {
    value.reason().or(value.is_stale().then_some("no recent response"))
}

/// Every status response has a term, so a fresh term means that the member responds.
fn status(member: &MemberSnapshot) -> Option<&str> {
    fresh(&member.term)
}

fn metrics(member: &MemberSnapshot) -> Option<&str> {
    fresh(&member.metrics_url)
}

#[rustfmt::skip]
pub(super) const RULES: &[Definition] = &[
    rule(Rule::Reachable, reachable::reachable, "the cluster responds and grants access")
        .role(Role::Outage),
    rule(Rule::Quorum, quorum::quorum, "an odd number of voters has quorum, and tolerates a failure")
        .role(Role::Outage),
    rule(Rule::LocalMember, local::local_members, "the settings and files of this host's member show no fault")
        .role(Role::HostFault),
    rule(Rule::OneCluster, quorum::one_cluster, "all endpoints belong to one cluster")
        .role(Role::Split),
    rule(Rule::Consistency, consistency::consistency, "the members hold the same data").needs(status),
    rule(Rule::Leader, leader::has_leader, "the cluster has a leader")
        .role(Role::Outage).follows_slow_disk().fails_in_outage(),
    rule(Rule::Stall, stall::stall, "writes commit, and no member has stopped applying them").needs(status)
        .role(Role::Stall).follows_slow_disk(),
    rule(Rule::Serving, leader::serving, "the cluster serves linearizable reads")
        .role(Role::Service).follows_slow_disk().fails_in_outage(),
    rule(Rule::LeaderAgreement, leader::agreement, "all members follow the same leader").needs(status)
        .role(Role::Lag).follows_slow_disk(),
    rule(Rule::LeaderChanges, leader::changes, "leader changes are not frequent").needs(metrics)
        .follows_slow_disk(),
    rule(Rule::MemberUp, members::up, "no member has gone down").needs(|m| m.state.is_undecided().then_some("no response yet"))
        .role(Role::MemberOut),
    rule(Rule::MemberAccess, members::access, "no member denies access")
        .role(Role::MemberOut),
    rule(Rule::MemberStarted, members::started, "no member was added without being started")
        .role(Role::MemberOut),
    rule(Rule::MemberLag, members::lag, "no voter lags behind the leader").needs(status)
        .role(Role::Lag).follows_slow_disk().measures(Disk::Own),
    rule(Rule::MemberLists, members::lists_agree, "the members agree on the member list").needs(status),
    rule(Rule::Learner, learners::learner, "no learner is waiting to be promoted").info_only(),
    rule(Rule::Alarm, space::alarm, "no alarm is active"),
    rule(Rule::Quota, space::quota, "no database is close to its quota").needs(|m| fresh(&m.db_quota).filter(|_| !m.has_no_quota()))
        .forecast(),
    rule(Rule::Fragmentation, space::fragmentation, "no large database is mostly free space").needs(status).info_only(),
    rule(Rule::Compaction, counters::compaction, "old revisions are not piling up").info_only(),
    rule(Rule::LargeReads, load::large_reads, "recent reads were small on average").needs(|m| fresh(&m.load)),
    rule(Rule::WriteStorm, load::write_storm, "writes neither threaten the quota nor queue up"),
    rule(Rule::LeaseLeak, load::lease_leak, "leases are not piling up"),
    rule(Rule::SlowWatchers, load::slow_watchers, "no watcher stays behind").needs(|m| fresh(&m.load)),
    rule(Rule::ErrorRate, load::error_rate, "no method fails at a high rate").needs(|m| fresh(&m.load))
        .fails_in_outage(),
    rule(Rule::Fsync, latency::fsync, "recent WAL fsyncs were fast").needs(metrics)
        .role(Role::SlowDisk).measures(Disk::Own),
    rule(Rule::Commit, latency::commit, "recent backend commits were fast").needs(metrics)
        .role(Role::SlowDisk).measures(Disk::Own),
    rule(Rule::ReadLatency, latency::linearizable_read, "linearizable reads are fast").needs(status)
        .follows_slow_disk().measures(Disk::OwnOrLeaders).fails_in_outage(),
    rule(Rule::PeerLatency, network::peer_latency, "round trips to the leader are within the heartbeat interval").needs(status),
    rule(Rule::SlowApplies, counters::slow_applies, "slow applies were rare, on average since the members started").needs(metrics).info_only()
        .measures(Disk::OwnOrLeaders),
    rule(Rule::FailedProposals, counters::failed_proposals, "failed proposals were rare, on average since the members started").needs(metrics).info_only()
        .measures(Disk::OwnOrLeaders),
    rule(Rule::Versions, versions::versions, "all members run the same version").needs(status),
    rule(Rule::Release, releases::release, "no member runs a release on the list of data-loss bugs").needs(status).info_only(),
    rule(Rule::Settings, settings::settings, "quotas, feature gates and the use of TLS are the same on all members").needs(metrics).info_only(),
    rule(Rule::Certificate, certificates::certificates, "no certificate is invalid or about to expire")
        .role(Role::Certificate),
    rule(Rule::AnonymousAccess, exposure::anonymous_access, "clients without credentials are rejected").needs(status).info_only(),
    rule(Rule::Clock, host::clock, "the members' clocks agree with this host's").needs(|m| fresh(&m.clock_ahead_seconds)).info_only(),
    rule(Rule::Files, host::files, "no member is close to its open file limit").needs(|m| fresh(&m.open_files))
        .forecast(),
    rule(Rule::Metrics, exposure::metrics, "every responding member's metrics are readable").info_only(),
    rule(Rule::Backup, backup::backup, "there is a recent backup"),
];
