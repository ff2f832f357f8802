//! Per-endpoint state kept between rounds: the last successful response to each probe, and any failures since.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::commits::LogProbes;
use super::consensus::ConsensusTimer;
use super::heartbeats::Heartbeats;
use super::load::LoadWindow;
use super::metrics::Peer;
use super::observation::{
    MemberListReply, Observation, ProbeError, ProbeKind, ProbeResponse, StatusReply,
};
use super::peer_report::PeerTraffic;
use super::progress::{AppliedProof, ProgressTracker};
use super::value::NO_RESPONSE_YET;
use super::{ClusterId, Histogram, HistogramWindow, MemberId, Origin, RateWindow, Scrape, Value};

/// The reported size lags a defragmentation by a few seconds.
const SIZE_SETTLE_TIME: Duration = Duration::from_secs(5);

/// With at most this many uncompacted revisions, the size after a defragmentation counts as live data.
const UNCOMPACTED_MAX: i64 = 1_000;

/// The state of one probe of one endpoint.
#[derive(Debug)]
pub(super) struct ProbeState<T> {
    /// The last successful response, and when it arrived.
    pub last_success: Option<(Duration, T)>,
    /// When the current run of successes began. `None` unless the last attempt succeeded.
    pub succeeding_since: Option<Duration>,
    failure: Option<FailureStreak>,
}

#[derive(Debug)]
struct FailureStreak {
    since: Duration,
    error: ProbeError,
}

impl<T> Default for ProbeState<T> {
    fn default() -> Self {
        Self { last_success: None, succeeding_since: None, failure: None }
    }
}

impl<T> ProbeState<T> {
    fn note(&mut self, at: Duration, result: Result<T, ProbeError>) {
        match result {
            Ok(response) => {
                self.last_success = Some((at, response));
                self.succeeding_since.get_or_insert(at);
                self.failure = None;
            }
            Err(error) => {
                let since = self.failure.as_ref().map_or(at, |failure| failure.since);
                self.succeeding_since = None;
                self.failure = Some(FailureStreak { since, error });
            }
        }
    }

    /// The last successful response. It is stale if an attempt has failed since, or if it is too old.
    pub(super) fn value(&self, time: PollTime) -> Value<&T> {
        match (&self.last_success, &self.failure) {
            (Some((at, response)), failure) => {
                let age = time.now.saturating_sub(*at);
                if failure.is_none() && age <= time.fresh_for {
                    Value::Known(response)
                } else {
                    Value::Stale { value: response, age }
                }
            }
            (None, Some(failure)) => Value::unknown(&failure.error.reason),
            (None, None) => Value::unknown(NO_RESPONSE_YET),
        }
    }

    /// The latest error and how long the probe has been failing, unless it has succeeded since.
    pub(super) fn failure(&self, now: Duration) -> Option<(&ProbeError, Duration)> {
        self.failure.as_ref().map(|failure| (&failure.error, now.saturating_sub(failure.since)))
    }

    /// Whether the newest attempt succeeded.
    fn is_succeeding(&self) -> bool {
        self.last_success.is_some() && self.failure.is_none()
    }

    /// Whether no attempt ever succeeded.
    pub(super) fn never_succeeded(&self) -> bool {
        self.last_success.is_none()
    }

    /// Whether any attempt has completed, successfully or not.
    pub(super) fn was_polled(&self) -> bool {
        self.last_success.is_some() || self.failure.is_some()
    }
}

/// The current time, and the maximum age of a fresh response.
#[derive(Debug, Clone, Copy)]
pub(super) struct PollTime {
    /// The time since the session began.
    pub now: Duration,
    pub fresh_for: Duration,
    /// The same instant as wall-clock time.
    pub at: Timestamp,
}

#[derive(Debug)]
pub(super) struct EndpointCache {
    /// Identifies the connection in observations and recordings. Unless it is [pinned](super::pinned), this is `endpoint`.
    pub name: String,
    pub endpoint: String,
    pub pinned_to: Option<MemberId>,
    pub origin: Origin,
    /// The Status response and its round-trip time.
    pub status: ProbeState<(StatusReply, Duration)>,
    pub members: ProbeState<MemberListReply>,
    /// The last member list of the cluster that was at this URL before the present one.
    pub former_members: Option<MemberListReply>,
    pub metrics: ProbeState<Scrape>,
    /// The latency of the linearizable read.
    pub read: ProbeState<Duration>,
    pub log: LogProbes,
    pub fsync: HistogramWindow,
    pub commit: HistogramWindow,
    pub puts: RateWindow,
    pub revisions: RateWindow,
    pub progress: ProgressTracker,
    /// Raises an outdated applied index in a Status response to the index that linearizable reads have proven.
    applied: AppliedProof,
    pub consensus: ConsensusTimer,
    pub load: LoadWindow,
    /// What this member's metrics show about its traffic with each peer.
    pub traffic: BTreeMap<MemberId, PeerTraffic>,
    pub heartbeats: Heartbeats,
    /// An estimate of the live data, without history or free pages: the smallest file size since `history_free_defrag_at`.
    pub live_size: Option<u64>,
    /// When the last defragmentation was observed. `None` if there was none, or if it may have left much history.
    history_free_defrag_at: Option<Duration>,
    /// The revision of the last compaction, or why the member may not have stored its hash.
    pub stored_hash_revision: Result<i64, &'static str>,
}

impl EndpointCache {
    pub(super) fn new(name: &str, origin: Origin) -> Self {
        let (endpoint, pinned_to) = super::pinned::parse_name(name);
        Self {
            name: name.to_owned(),
            endpoint: endpoint.to_owned(),
            pinned_to,
            origin,
            status: ProbeState::default(),
            members: ProbeState::default(),
            former_members: None,
            metrics: ProbeState::default(),
            read: ProbeState::default(),
            log: LogProbes::default(),
            fsync: HistogramWindow::default(),
            commit: HistogramWindow::default(),
            puts: RateWindow::default(),
            revisions: RateWindow::default(),
            progress: ProgressTracker::default(),
            applied: AppliedProof::default(),
            consensus: ConsensusTimer::default(),
            load: LoadWindow::default(),
            traffic: BTreeMap::new(),
            heartbeats: Heartbeats::default(),
            live_size: None,
            history_free_defrag_at: None,
            stored_hash_revision: Err(NO_RESPONSE_YET),
        }
    }

    pub(super) fn note(&mut self, observation: Observation) {
        let Observation { at, question, result, .. } = observation;
        match (question, result) {
            (_, Ok(ProbeResponse::Status(response, took))) => self.note_status(at, response, took),
            (_, Ok(ProbeResponse::Members(response))) => {
                self.note_cluster(response.cluster_id);
                self.members.note(at, Ok(response));
            }
            (_, Ok(ProbeResponse::Metrics(scrape))) => self.note_scrape(at, *scrape),
            (_, Ok(ProbeResponse::Read(took))) => {
                self.applied.note_read();
                self.consensus.note_read(took);
                self.read.note(at, Ok(took));
            }
            (_, Ok(ProbeResponse::Commit)) => self.log.note(at, Ok(())),
            (ProbeKind::Commit, Err(error)) => self.log.note(at, Err(error)),
            (ProbeKind::Status, Err(error)) => self.status.note(at, Err(error)),
            (ProbeKind::Members, Err(error)) => self.members.note(at, Err(error)),
            (ProbeKind::Metrics, Err(error)) => self.metrics.note(at, Err(error)),
            (ProbeKind::Read, Err(error)) => self.read.note(at, Err(error)),
        }
    }

    fn note_cluster(&mut self, id: ClusterId) {
        if let Some(list) = self.last_members().filter(|list| list.cluster_id != id) {
            self.former_members = Some(list.clone());
        }
    }

    fn note_status(&mut self, at: Duration, mut response: StatusReply, took: Duration) {
        if let Some((_, (before, _))) = &self.status.last_success
            && before.member_id != response.member_id
        {
            // A different member now responds at this URL, so its predecessor's counters are meaningless.
            self.note_cluster(response.cluster_id);
            *self = Self {
                former_members: self.former_members.take(),
                ..Self::new(&self.name, self.origin)
            };
        }
        self.applied.correct(&mut response);
        self.progress.note_status(at, &response);
        self.consensus.note_status(took);
        self.revisions.push(at, response.revision as f64);
        if self.history_free_defrag_at.is_some_and(|since| at >= since + SIZE_SETTLE_TIME) {
            let size = self.live_size.map_or(response.db_size, |size| size.min(response.db_size));
            self.live_size = Some(size);
        }
        self.status.note(at, Ok((response, took)));
    }

    fn note_scrape(&mut self, at: Duration, scrape: Scrape) {
        if let Some(fsync) = &scrape.fsync {
            self.fsync.push(at, fsync.clone());
        }
        if let Some(commit) = &scrape.commit {
            self.commit.push(at, commit.clone());
        }
        if let Some(puts) = scrape.puts {
            self.puts.push(at, puts);
        }
        let fsyncs = scrape.fsync.as_ref().map(Histogram::count);
        self.progress.note_scrape(at, scrape.pending_proposals, fsyncs);
        self.load.note_scrape(at, &scrape);
        self.note_defragmentation(at, &scrape);
        let before = self.metrics.last_success.as_ref().map(|(_, scrape)| scrape);
        self.stored_hash_revision = stored_hash_revision(before, &scrape);
        let traffic =
            |peer: &Peer| (peer.id, PeerTraffic::next(self.traffic.get(&peer.id), peer, at));
        self.traffic = scrape.peers.iter().map(traffic).collect();
        self.heartbeats.note_scrape(at, &scrape);
        self.metrics.note(at, Ok(scrape));
    }

    /// Detects a defragmentation since the last scrape, and whether it left only live data.
    fn note_defragmentation(&mut self, at: Duration, scrape: &Scrape) {
        let old_count =
            self.metrics.last_success.as_ref().and_then(|(_, scrape)| scrape.defragmentations);
        if old_count.zip(scrape.defragmentations).is_none_or(|(old, new)| new <= old) {
            return;
        }
        let revision = self.last_status().map(|status| status.revision);
        let is_history_free = revision
            .zip(scrape.compact_revision)
            .is_some_and(|(current, compacted)| current - compacted as i64 <= UNCOMPACTED_MAX);
        self.history_free_defrag_at = is_history_free.then_some(at);
        self.live_size = None;
    }

    /// Whether all probes except the metrics scrape succeed. The scrape is left out, because some deployments never
    /// serve metrics on this endpoint.
    pub(super) fn is_healthy(&self) -> bool {
        self.status.is_succeeding() && self.members.is_succeeding() && self.read.is_succeeding()
    }

    /// The member that responded to the newest Status request.
    pub(super) fn responding_member(&self) -> Option<MemberId> {
        self.last_status().filter(|_| self.status.is_succeeding()).map(|status| status.member_id)
    }

    /// Whether this is a pinned connection that has never reached its member. Such a connection is opened on the
    /// guess that its endpoint is a load balancer, but the endpoint may always lead to one other member.
    pub(super) fn is_speculative(&self) -> bool {
        self.pinned_to.is_some() && self.status.never_succeeded()
    }

    /// The last successful Status response.
    pub(super) fn last_status(&self) -> Option<&StatusReply> {
        self.status.last_success.as_ref().map(|(_, (response, _))| response)
    }

    /// The last member list received from this endpoint.
    pub(super) fn last_members(&self) -> Option<&MemberListReply> {
        self.members.last_success.as_ref().map(|(_, response)| response)
    }
}

/// The revision of the compaction whose hash the member has stored, or why it may have none. etcd keeps the hash in
/// memory once a compaction has finished, but has no metric for the hash, so it is inferred from two scrapes.
fn stored_hash_revision(before: Option<&Scrape>, now: &Scrape) -> Result<i64, &'static str> {
    let state = |scrape: &Scrape| {
        Some((scrape.compact_revision?, scrape.compactions_begun?, scrape.compactions_finished?))
    };
    let (revision, begun, finished) = state(now).ok_or("its metrics do not count compactions")?;
    // The first compaction may have been resumed after a restart. Its hash is then missing or wrong (etcd-io/etcd#15919).
    if finished < 2.0 {
        return Err("it has not finished two compactions since it started");
    }
    // A compaction is counted only after its first phase, so one scrape cannot show that none is running.
    let before = before.ok_or(NO_RESPONSE_YET)?;
    if begun != finished || state(before) != state(now) {
        return Err("it is compacting");
    }
    Ok(revision as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_hash_needs_a_finished_compaction_that_was_not_resumed() {
        let scrape = |revision, begun, finished| Scrape {
            compact_revision: Some(revision),
            compactions_begun: Some(begun),
            compactions_finished: Some(finished),
            ..Scrape::default()
        };
        let steady = |scrape: Scrape| stored_hash_revision(Some(&scrape), &scrape).ok();
        assert_eq!(steady(scrape(90.0, 2.0, 2.0)), Some(90));
        assert_eq!(steady(scrape(90.0, 1.0, 1.0)), None);
        assert_eq!(steady(scrape(90.0, 3.0, 2.0)), None);
        let (before, just_begun) = (scrape(80.0, 2.0, 2.0), scrape(90.0, 2.0, 2.0));
        assert!(stored_hash_revision(Some(&before), &just_begun).is_err());
        assert!(stored_hash_revision(None, &just_begun).is_err());
    }
}
