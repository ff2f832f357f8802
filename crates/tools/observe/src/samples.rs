//! Sample cluster snapshots for tests of findings and screens.

use std::time::Duration;

use jiff::Timestamp;

pub use super::load::sample::load;
use super::{
    Access, Address, Alarm, AlarmKind, AnonymousAccess, Audit, BackupStatus, Certificate,
    CertificateRole, Certificates, ClusterId, ClusterSnapshot, Comparison, Contact, Dated, Failure,
    Fault, InactivePeer, LeaderChanges, MemberHash, MemberId, MemberSnapshot, MemberState, Origin,
    PeerContact, PeerReport, Progress, Quorum, Role, Totals, UnmatchedEndpoint, UnmatchedState,
    Value,
};

const MIB: u64 = 1 << 20;

/// Realistic member IDs.
pub const IDS: [MemberId; 3] = [
    MemberId(0x8211_f1d0_f64f_3269),
    MemberId(0x91bc_3c39_8fb3_c146),
    MemberId(0xfd42_2379_fda5_0e48),
];

/// The time of all sample snapshots: 2026-03-14 03:12:07 UTC.
pub fn moment() -> Timestamp {
    Timestamp::constant(1_773_457_927, 0)
}

fn days_ago(days: i64) -> Timestamp {
    Timestamp::constant(1_773_457_927 - days * 86_400, 0)
}

/// Three healthy voters, with `n1` as leader.
pub fn healthy() -> ClusterSnapshot {
    ClusterSnapshot {
        at: moment(),
        access: Access { endpoints: vec!["127.0.0.1:23790".into()], ..Access::default() },
        round: 42,
        cluster_id: Value::Known(ClusterId(0xef37_ad9d_c622_a7c4)),
        leader: Value::Known(Some(IDS[0])),
        term: Value::Known(4),
        revision: Value::Known(1_204_331),
        quorum: Value::Known(Quorum { voters: 3, up: 3 }),
        is_serving: Value::Known(true),
        is_committing: Value::Known(true),
        alarms: Value::Known(Vec::new()),
        puts_per_second: Value::Known(1_312.4),
        revisions_per_second: Value::Known(1_309.8),
        leader_changes: LeaderChanges { count: 0, window: Duration::from_secs(300) },
        members: (0..3).map(member).collect(),
        unmatched_endpoints: Vec::new(),
        has_pending_endpoint: false,
        dissenting_member_lists: Vec::new(),
        audit: audit(),
    }
}

/// An audit of [`healthy`] in which every check passed.
fn audit() -> Audit {
    fn dated<T>(result: T) -> Option<Dated<T>> {
        Some(Dated { at: moment() - Duration::from_secs(240), result })
    }
    let hash =
        |member| MemberHash { member, revision: 1_204_000, compact_revision: 1_200_000, hash: 77 };
    let found = IDS.map(|id| certificate(CertificateRole::Server, Some(id), 200)).into();
    Audit {
        data: dated(Comparison { hashes: IDS.map(hash).into(), ..Comparison::default() }),
        revisions: dated(Vec::new()),
        revision_gaps: Vec::new(),
        former_members: Vec::new(),
        successor_id: None,
        host: None,
        is_over_ssh: false,
        is_host_overdue: false,
        other_hosts: Vec::new(),
        seen_from: None,
        key_usage: None,
        ports: Default::default(),
        leases: dated(Ok(Default::default())),
        certificates: dated(Certificates { found, gaps: Vec::new() }),
        anonymous_access: dated(AnonymousAccess { closed: IDS.into(), ..Default::default() }),
        backup: dated(Ok(BackupStatus {
            source: "/run/quorate-backup-agent/status.json".into(),
            last_success: Some(moment() - Duration::from_secs(720)),
            is_agent_healthy: Some(true),
            ..BackupStatus::default()
        })),
    }
}

/// A certificate without defects that expires in `days`.
pub fn certificate(role: CertificateRole, member: Option<MemberId>, days: i64) -> Certificate {
    Certificate {
        role,
        member,
        source: "https://10.0.0.1:2379".into(),
        subject: "CN=etcd".into(),
        issuer: "CN=etcd-ca".into(),
        not_before: days_ago(365 - days),
        not_after: days_ago(-days),
        names: vec!["10.0.0.1".into()],
        missing_name: None,
        allows_server_auth: true,
        allows_client_auth: true,
        is_auto_generated: false,
    }
}

/// Member `n1`, `n2` or `n3` (`at` 0 to 2) of [`healthy`].
pub fn member(at: usize) -> MemberSnapshot {
    let port = 23790 + at * 10;
    MemberSnapshot {
        id: IDS[at],
        name: format!("n{}", at + 1),
        is_learner: false,
        peer_urls: vec![format!("http://10.0.0.{}:2380", at + 1)],
        client_urls: vec![format!("http://127.0.0.1:{port}")],
        endpoint: Some(format!("http://127.0.0.1:{port}")),
        state: MemberState::Healthy,
        addresses: vec![Address {
            url: format!("http://127.0.0.1:{port}"),
            origin: Origin::Advertised,
            contact: Contact::Answers,
        }],
        misdirected: None,
        peer_reports: Vec::new(),
        inactive_peers: Value::Known(Vec::new()),
        n_unproven_peers: 0,
        n_sending_peers: 0,
        has_other_data: false,
        role: Value::Known(if at == 0 { Role::Leader } else { Role::Follower }),
        leader: Value::Known(Some(IDS[0])),
        version: Value::Known("3.7.4".into()),
        storage_version: Value::Known("3.7.0".into()),
        term: Value::Known(4),
        commit_index: Value::Known(1_310_022),
        applied_index: Value::Known(1_310_022 - at as u64),
        lag: Value::Known(at as u64),
        revision: Value::Known(1_204_331),
        db_size: Value::Known(412 * MIB),
        db_in_use: Value::Known(298 * MIB),
        db_quota: Value::Known(2048 * MIB),
        live_size: Value::unknown("no defragmentation observed"),
        alarms: Value::Known(Vec::new()),
        fsync_p99: Value::Known(Duration::from_micros(1_900 + at as u64 * 2_300)),
        commit_p99: Value::Known(Duration::from_micros(7_400)),
        puts_per_second: Value::Known(1_312.4),
        load: Value::Known(load()),
        program: Value::Known("etcd".into()),
        memory: Value::Known(214 * MIB),
        round_trip: Value::Known(Duration::from_micros(480 + at as u64 * 900)),
        started: Value::Known(days_ago(41)),
        open_files: Value::Known(214),
        files_limit: Value::Known(65_536),
        slow_applies: Value::Known(0),
        leader_changes_seen: Value::Known(1),
        compact_revision: Value::Known(1_200_000),
        last_compaction: Value::Known(days_ago(1)),
        stored_hash_revision: Value::Known(1_200_000),
        is_defragmenting: Value::Known(false),
        certificate_ends: Value::Known(days_ago(-200)),
        clock_ahead_seconds: Value::Known(0),
        linearizable_read: Value::Known(Duration::from_micros(1_300)),
        consensus_delay: Value::Known(Duration::from_micros(if at == 0 { 400 } else { 800 })),
        latency_window: Duration::from_secs(60),
        recurring: super::Recurring::default(),
        metrics_url: Value::Known(format!("http://127.0.0.1:{port}")),
        progress: Value::Known(Progress::default()),
        since_start: Value::Known(Totals {
            fsync_p99: Value::Known(Duration::from_millis(4)),
            commit_p99: Value::Known(Duration::from_millis(8)),
            failed_proposals: 0,
            compacts_only_to_reclaim: false,
        }),
        features: Value::Known(Vec::new()),
    }
}

/// Marks the member dead (connection refused, peers have lost contact) and all its values stale.
pub fn mark_dead(member: &mut MemberSnapshot, age: Duration) {
    fn stale<T>(value: &mut Value<T>, age: Duration) {
        let old = std::mem::replace(value, Value::unknown("connection refused"));
        if let Value::Known(old) = old {
            *value = Value::Stale { value: old, age };
        }
    }
    member.state = MemberState::Dead { since: age };
    for address in &mut member.addresses {
        let (failure, reason) = (Failure::ConnectionRefused, "connection refused".into());
        address.contact = Contact::Fails { failure, reason, since: age };
    }
    let contact = PeerContact::HasLost { since: age };
    member.peer_reports = IDS
        .iter()
        .filter(|id| **id != member.id)
        .map(|id| PeerReport { peer: *id, contact })
        .collect();
    stale(&mut member.inactive_peers, age);
    stale(&mut member.role, age);
    stale(&mut member.leader, age);
    stale(&mut member.version, age);
    stale(&mut member.storage_version, age);
    stale(&mut member.term, age);
    stale(&mut member.commit_index, age);
    stale(&mut member.applied_index, age);
    stale(&mut member.revision, age);
    stale(&mut member.db_size, age);
    stale(&mut member.db_in_use, age);
    stale(&mut member.db_quota, age);
    stale(&mut member.fsync_p99, age);
    stale(&mut member.commit_p99, age);
    stale(&mut member.puts_per_second, age);
    stale(&mut member.load, age);
    stale(&mut member.memory, age);
    stale(&mut member.round_trip, age);
    stale(&mut member.linearizable_read, age);
    stale(&mut member.consensus_delay, age);
    stale(&mut member.started, age);
    stale(&mut member.open_files, age);
    stale(&mut member.files_limit, age);
    stale(&mut member.slow_applies, age);
    stale(&mut member.leader_changes_seen, age);
    stale(&mut member.compact_revision, age);
    stale(&mut member.last_compaction, age);
    stale(&mut member.stored_hash_revision, age);
    stale(&mut member.is_defragmenting, age);
    stale(&mut member.certificate_ends, age);
    stale(&mut member.clock_ahead_seconds, age);
    stale(&mut member.metrics_url, age);
    stale(&mut member.progress, age);
    stale(&mut member.since_start, age);
    stale(&mut member.features, age);
    member.lag = Value::unknown("member not responding");
}

/// Makes the members at two indexes report that they have lost each other.
pub fn cut_link(snapshot: &mut ClusterSnapshot, [one, other]: [usize; 2], since: Duration) {
    cut_direction(snapshot, [one, other], since);
    cut_direction(snapshot, [other, one], since);
}

/// Makes the member at the first index report that it has no connection to the one at the second.
pub fn cut_direction(snapshot: &mut ClusterSnapshot, [from, to]: [usize; 2], since: Duration) {
    let mut inactive = snapshot.members[from].inactive_peers.known().cloned().unwrap_or_default();
    inactive.insert(0, InactivePeer { peer: IDS[to], since });
    snapshot.members[from].inactive_peers = Value::Known(inactive);
}

/// [`healthy`], but `n3` has been down for 12 s.
pub fn one_down() -> ClusterSnapshot {
    let mut snapshot = healthy();
    mark_dead(&mut snapshot.members[2], Duration::from_secs(12));
    snapshot.quorum = Value::Known(Quorum { voters: 3, up: 2 });
    snapshot
}

/// [`healthy`], but `n3` is unreachable from here while the leader can reach it.
pub fn unreachable() -> ClusterSnapshot {
    let mut snapshot = healthy();
    let (age, member) = (Duration::from_secs(12), &mut snapshot.members[2]);
    mark_dead(member, age);
    let reason = "no response within 2.0 s";
    member.state = MemberState::Unreachable { since: age, has_peer_contact: true };
    for address in &mut member.addresses {
        let failure = Failure::NoConnection;
        address.contact = Contact::Fails { failure, reason: reason.into(), since: age };
    }
    member.peer_reports = vec![PeerReport { peer: IDS[0], contact: PeerContact::InContact }];
    snapshot
}

/// [`healthy`], but `n3` is in the list and has never been started.
pub fn never_started() -> ClusterSnapshot {
    let mut snapshot = healthy();
    let member = &mut snapshot.members[2];
    mark_dead(member, Duration::from_secs(600));
    member.state = MemberState::NeverStarted;
    (member.endpoint, member.client_urls, member.addresses) = (None, Vec::new(), Vec::new());
    member.peer_reports = Vec::new();
    snapshot.quorum = Value::Known(Quorum { voters: 3, up: 2 });
    snapshot
}

/// Only `n3` is up. It has no leader and serves nothing.
pub fn no_quorum() -> ClusterSnapshot {
    let mut snapshot = healthy();
    mark_dead(&mut snapshot.members[0], Duration::from_secs(75));
    mark_dead(&mut snapshot.members[1], Duration::from_secs(34));
    let survivor = &mut snapshot.members[2];
    survivor.state = MemberState::Impaired { fault: Fault::NoLeader };
    survivor.role = Value::Known(Role::Leaderless);
    survivor.leader = Value::Known(None);
    survivor.term = Value::Known(9);
    survivor.linearizable_read = Value::unknown("no response within 2.0 s");
    survivor.consensus_delay = survivor.linearizable_read.clone();
    snapshot.leader = Value::Known(None);
    snapshot.term = Value::Known(9);
    snapshot.quorum = Value::Known(Quorum { voters: 3, up: 1 });
    snapshot.is_serving = Value::Known(false);
    snapshot.is_committing = Value::unknown("no responding voter has a leader");
    snapshot.puts_per_second = Value::unknown("leader unknown");
    snapshot.revisions_per_second = Value::unknown("leader unknown");
    snapshot
}

/// [`healthy`], but `n2` ran out of space.
pub fn nospace() -> ClusterSnapshot {
    let mut snapshot = healthy();
    let full = &mut snapshot.members[1];
    full.db_size = Value::Known(2049 * MIB);
    full.db_in_use = Value::Known(890 * MIB);
    full.alarms = Value::Known(vec![AlarmKind::Nospace]);
    full.state = MemberState::Impaired { fault: Fault::Alarm { alarm: AlarmKind::Nospace } };
    snapshot.alarms = Value::Known(vec![Alarm { member: IDS[1], kind: AlarmKind::Nospace }]);
    snapshot.puts_per_second = Value::Known(0.0);
    snapshot
}

/// A single etcd 3.4 member without readable metrics, so many values are unknown.
pub fn etcd_3_4() -> ClusterSnapshot {
    let mut snapshot = healthy();
    snapshot.members.truncate(1);
    let member = &mut snapshot.members[0];
    let no_metrics = || "GET /metrics returned HTTP 404".to_owned();
    member.name = "default".into();
    member.version = Value::Known("3.4.23".into());
    member.storage_version =
        Value::unknown("reporting the storage version needs etcd 3.6; this is 3.4.23");
    member.db_quota = Value::unknown("reporting the quota needs etcd 3.6; this is 3.4.23");
    member.fsync_p99 = Value::Unknown(no_metrics());
    member.commit_p99 = Value::Unknown(no_metrics());
    member.puts_per_second = Value::Unknown(no_metrics());
    member.load = Value::Unknown(no_metrics());
    member.memory = Value::Unknown(no_metrics());
    member.started = Value::Unknown(no_metrics());
    member.open_files = Value::Unknown(no_metrics());
    member.files_limit = Value::Unknown(no_metrics());
    member.slow_applies = Value::Unknown(no_metrics());
    member.leader_changes_seen = Value::Unknown(no_metrics());
    member.compact_revision = Value::Unknown(no_metrics());
    member.last_compaction = Value::Unknown(no_metrics());
    member.stored_hash_revision = Value::Unknown(no_metrics());
    member.is_defragmenting = Value::Unknown(no_metrics());
    member.certificate_ends = Value::Unknown(no_metrics());
    member.clock_ahead_seconds = Value::Unknown(no_metrics());
    member.metrics_url = Value::Unknown(no_metrics());
    member.since_start = Value::Unknown(no_metrics());
    member.features = Value::Unknown(no_metrics());
    snapshot.quorum = Value::Known(Quorum { voters: 1, up: 1 });
    snapshot.puts_per_second = Value::unknown("cannot read the leader's metrics");
    snapshot
}

/// No endpoint responds, so nothing is known.
pub fn nobody() -> ClusterSnapshot {
    let mut snapshot = ClusterSnapshot::empty();
    snapshot.round = 3;
    snapshot.unmatched_endpoints = ["127.0.0.1:2379", "127.0.0.1:22379"]
        .map(|endpoint| UnmatchedEndpoint {
            endpoint: endpoint.into(),
            state: UnmatchedState::Silent { reason: "connection refused".into() },
            failure: Some(Failure::ConnectionRefused),
        })
        .into();
    snapshot
}
