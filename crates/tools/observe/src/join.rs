//! Builds a member's snapshot by joining its member list entry with its endpoint's responses.

use jiff::Timestamp;

use super::assemble::ClusterContext;
use super::endpoint_cache::EndpointCache;
use super::liveness::{Liveness, member_liveness, misdirected};
use super::observation::{ListedMember, StatusReply};
use super::peer_report::{inactive_peers, is_heard_by_leader};
use super::{
    Alarm, AlarmKind, MemberId, MemberSnapshot, Origin, Progress, Role, STALL_AFTER, Scrape,
    Totals, Value,
};

/// `endpoint` has the responses of the member's endpoint, if it has one. `context` has the cluster-wide inputs.
pub(super) fn member_snapshot(
    entry: &ListedMember,
    endpoint: Option<&EndpointCache>,
    context: &ClusterContext<'_>,
) -> MemberSnapshot {
    let unpolled = EndpointCache::new("", Origin::Given);
    let polled = endpoint.unwrap_or(&unpolled);
    let status = polled.status.value(context.time).map(|(answer, _)| answer);
    let metrics = polled.metrics.value(context.time);
    let scraped = ScrapeValues(metrics.clone());
    let Liveness { state, addresses, peer_reports } = member_liveness(entry, endpoint, context);
    MemberSnapshot {
        id: entry.id,
        name: entry.name.clone(),
        is_learner: entry.is_learner,
        peer_urls: entry.peer_urls.clone(),
        client_urls: entry.client_urls.clone(),
        endpoint: endpoint.map(|e| e.endpoint.clone()),
        misdirected: misdirected(entry, context),
        state,
        addresses,
        peer_reports,
        inactive_peers: inactive_peers(polled, entry.id, context),
        n_unproven_peers: polled.heartbeats.n_unproven(polled.last_status()),
        n_sending_peers: polled.heartbeats.n_senders(polled.last_status()),
        has_other_data: has_other_data(entry, context),
        role: status.clone().map(|status| role(status, entry)),
        leader: status.clone().map(|status| status.leader),
        version: status.clone().map(|status| status.version.clone()),
        program: metrics.clone().map(program),
        storage_version: gated(&status, "storage version", "3.6", |s| s.storage_version.clone()),
        term: status.clone().map(|status| status.term),
        commit_index: status.clone().map(|status| status.commit_index),
        applied_index: gated(&status, "applied index", "3.4", |status| status.applied_index),
        lag: lag(&status, context),
        revision: status.clone().map(|status| status.revision),
        db_size: status.clone().map(|status| status.db_size),
        db_in_use: gated(&status, "size in use", "3.4", |status| status.db_in_use),
        db_quota: quota(polled, &status, context),
        live_size: live_size(polled),
        alarms: context.alarms.as_ref().map(|alarms| alarms_of(entry.id, alarms)),
        fsync_p99: scraped.with(polled.fsync.quantile(0.99)),
        commit_p99: scraped.with(polled.commit.quantile(0.99)),
        puts_per_second: scraped.with(polled.puts.per_second()),
        load: metrics.clone().try_map(|scrape| polled.load.load(scrape)),
        memory: scraped.count(|scrape| scrape.memory),
        started: scraped.time(|scrape| scrape.started),
        open_files: scraped.count(|scrape| scrape.open_files),
        files_limit: scraped.count(|scrape| scrape.files_limit),
        slow_applies: scraped.count(|scrape| scrape.slow_applies),
        leader_changes_seen: scraped.count(|scrape| scrape.leader_changes),
        compact_revision: scraped.number(|s| s.compact_revision).map(|value| value as i64),
        last_compaction: scraped.time(|scrape| scrape.last_compaction),
        stored_hash_revision: metrics.clone().try_map(|_| Ok(polled.stored_hash_revision?)),
        is_defragmenting: scraped.number(|s| s.defragmenting).map(|value| value > 0.0),
        certificate_ends: scraped.time(|s| s.certificate_ends.map(|at| at as f64)),
        latency_window: polled.fsync.span(),
        recurring: super::Recurring::of(polled),
        metrics_url: metrics.clone().map(|scrape| metrics_url(scrape, polled)),
        progress: status.map(|_| progress(entry.id, polled, context)),
        since_start: metrics.clone().map(Totals::of),
        features: metrics.clone().map(|scrape| scrape.features.clone()),
        clock_ahead_seconds: metrics.try_map(clock_ahead),
        round_trip: polled.status.value(context.time).map(|(_, took)| *took),
        linearizable_read: polled.read.value(context.time).map(|took| *took),
        consensus_delay: polled.read.value(context.time).try_map(|_| polled.consensus.delay()),
    }
}

fn progress(id: MemberId, polled: &EndpointCache, context: &ClusterContext<'_>) -> Progress {
    let trackers = context.member_endpoints.iter().map(|(_, cache)| &cache.progress);
    let progress = polled.progress.progress(trackers);
    let stall = Some(progress.apply_stalled).filter(|stall| *stall >= STALL_AFTER);
    let is_heard_by_leader = stall.and_then(|stall| is_heard_by_leader(id, stall, context));
    Progress { is_heard_by_leader, ..progress }
}

fn live_size(endpoint: &EndpointCache) -> Value<u64> {
    endpoint.live_size.map_or_else(|| Value::unknown("no defragmentation observed"), Value::Known)
}

fn alarms_of(id: MemberId, alarms: &[Alarm]) -> Vec<AlarmKind> {
    let own = alarms.iter().filter(|alarm| alarm.member == id);
    own.map(|alarm| alarm.kind.clone()).collect()
}

fn metrics_url(scrape: &Scrape, endpoint: &EndpointCache) -> String {
    scrape.url.as_ref().unwrap_or(&endpoint.endpoint).clone()
}

fn clock_ahead(scrape: &Scrape) -> Result<i64, String> {
    scrape.clock_ahead.ok_or_else(|| "no Date header in its responses".into())
}

fn program(scrape: &Scrape) -> String {
    if scrape.runs_quorate { "quorate-server" } else { "etcd" }.to_owned()
}

/// Extracts values from a metrics scrape, with a reason for each missing one.
struct ScrapeValues<'a>(Value<&'a Scrape>);

impl ScrapeValues<'_> {
    fn number(&self, pick: fn(&Scrape) -> Option<f64>) -> Value<f64> {
        let missing = || "not reported by the member".to_owned();
        self.0.clone().try_map(|scrape| pick(scrape).ok_or_else(missing))
    }

    fn count(&self, pick: fn(&Scrape) -> Option<f64>) -> Value<u64> {
        self.number(pick).map(|value| value as u64)
    }

    /// A value that was derived from earlier scrapes, and is known only while they succeed.
    fn with<T>(&self, derived: Result<T, String>) -> Value<T> {
        self.0.clone().try_map(|_| derived)
    }

    /// A timestamp metric. Servers report 0 for "never".
    fn time(&self, pick: fn(&Scrape) -> Option<f64>) -> Value<Timestamp> {
        self.number(pick).try_map(|seconds| match Timestamp::from_second(seconds as i64) {
            Ok(at) if at == Timestamp::UNIX_EPOCH => Err("none since the member started".into()),
            Ok(at) => Ok(at),
            Err(_) => Err("invalid timestamp".into()),
        })
    }
}

fn role(status: &StatusReply, entry: &ListedMember) -> Role {
    match status.leader {
        _ if entry.is_learner => Role::Learner,
        Some(leader) if leader == entry.id => Role::Leader,
        Some(_) => Role::Follower,
        None => Role::Leaderless,
    }
}

/// The leader's commit index minus the member's applied index.
fn lag(status: &Value<&StatusReply>, context: &ClusterContext<'_>) -> Value<u64> {
    let (Some(status), Some(leader)) = (status.known(), context.leader_commit_index) else {
        return Value::unknown(status.reason().unwrap_or("member not responding"));
    };
    Value::Known(leader.saturating_sub(status.applied_index.unwrap_or(status.commit_index)))
}

/// Why a member with a negative `--quota-backend-bytes` reports none.
const NO_QUOTA: &str = "the quota is disabled";

impl MemberSnapshot {
    pub fn has_no_quota(&self) -> bool {
        self.db_quota.reason() == Some(NO_QUOTA)
    }
}

/// The quota from Status (etcd 3.6 and newer), otherwise from the metrics.
fn quota(
    endpoint: &EndpointCache,
    status: &Value<&StatusReply>,
    context: &ClusterContext<'_>,
) -> Value<u64> {
    let by_status = gated(status, "quota", "3.6", |status| status.db_quota);
    by_status.or(|| {
        let by_metrics =
            endpoint.metrics.value(context.time).try_map(|scrape| match scrape.quota {
                Some(bytes) if bytes > 0.0 => Ok(bytes as u64),
                Some(_) => Err(NO_QUOTA.into()),
                None => Err("not reported by Status or in the metrics".to_owned()),
            });
        match (status.last(), by_metrics) {
            (Some(_), Value::Unknown(reason)) if reason != NO_QUOTA => {
                Value::unknown(format!("no quota in its status; metrics: {reason}"))
            }
            (_, by_metrics) => by_metrics,
        }
    })
}

/// Reads a version-gated Status field, which was added in etcd release `since`.
fn gated<T>(
    status: &Value<&StatusReply>,
    what: &str,
    since: &str,
    field: fn(&StatusReply) -> Option<T>,
) -> Value<T> {
    status.clone().try_map(|status| field(status).ok_or_else(|| not_reported(what, since, status)))
}

fn not_reported(what: &str, since: &str, status: &StatusReply) -> String {
    format!("reporting the {what} needs etcd {since}; this is {}", status.version)
}

fn has_other_data(entry: &ListedMember, context: &ClusterContext<'_>) -> bool {
    context.member_endpoints.iter().any(|(_, peer)| {
        let metrics = peer.metrics.value(context.time);
        metrics.known().is_some_and(|scrape| scrape.peers_with_other_data.contains(&entry.id))
    })
}
