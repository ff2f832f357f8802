//! Decides whether the log commits. Heartbeats and reads pass on links that drop entries, so they prove nothing.
//!
//! The evidence is an advancing commit index, or else a *log probe*: a request for the alarm list, which every
//! release of etcd and Quorate sends through the log. It changes nothing, and works under any alarm. A user who may
//! ask for a member's status may send it.

use std::collections::VecDeque;
use std::time::Duration;

use super::endpoint_cache::{EndpointCache, PollTime};
use super::observation::ProbeError;
use super::value::NO_RESPONSE_YET;
use super::{ClusterId, ClusterSnapshot, MemberSnapshot, STALL_AFTER, Value};

/// How long an idle cluster goes without a probe. Each costs every member an fsync.
const IDLE_PAUSE: Duration = Duration::from_secs(60);

/// The pause after a failure, while it may have been an election.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The pause during an outage. Its end shows without a probe, because the waiting entries commit.
const OUTAGE_PAUSE: Duration = Duration::from_secs(10);

/// Probes must keep failing for this long after the first failure.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// Enough to span `CONFIRM_AFTER` if each probe fails at once.
const FAILURES_MAX: usize = 8;

/// The results of the log probes of one endpoint, with their times.
#[derive(Debug, Default)]
pub(super) struct LogProbes {
    succeeded_at: Option<Duration>,
    failures: VecDeque<(Duration, ProbeError)>,
}

impl LogProbes {
    pub(super) fn note(&mut self, at: Duration, result: Result<(), ProbeError>) {
        match result {
            Ok(()) => self.succeeded_at = Some(at),
            Err(error) => self.failures.push_back((at, error)),
        }
        if self.failures.len() > FAILURES_MAX {
            self.failures.pop_front();
        }
    }
}

/// What all endpoints of a cluster show about its log.
pub(super) struct Commits<'a> {
    time: PollTime,
    /// When an entry was last seen to commit.
    confirmed_at: Option<Duration>,
    /// The failed probes since then, oldest first. A member that has stopped responding explains its own.
    failures: Vec<&'a (Duration, ProbeError)>,
    has_pending_proposals: bool,
    /// The leader, or else another voter that has one.
    target: Option<&'a EndpointCache>,
}

impl<'a> Commits<'a> {
    pub(super) fn of(endpoints: &'a [EndpointCache], cluster: ClusterId, time: PollTime) -> Self {
        let ours = endpoints.iter().filter_map(|endpoint| {
            endpoint
                .last_status()
                .filter(|status| status.cluster_id == cluster)
                .map(|s| (endpoint, s))
        });
        // A follower that catches up proves nothing, so only the first sight of the highest index counts.
        let commits = ours.clone().filter_map(|(endpoint, _)| endpoint.progress.latest_commit());
        let highest =
            commits.min_by_key(|commit| (std::cmp::Reverse(commit.index), commit.seen_at));
        let advanced_at = highest.filter(|commit| commit.is_advance).map(|commit| commit.seen_at);
        let probed_at = ours.clone().filter_map(|(endpoint, _)| endpoint.log.succeeded_at).max();
        let confirmed_at = advanced_at.max(probed_at);

        let responding = ours.filter(|(endpoint, _)| endpoint.responding_member().is_some());
        let failures = responding.clone().flat_map(|(endpoint, _)| &endpoint.log.failures);
        let mut failures = Vec::from_iter(failures.filter(|(at, _)| Some(*at) > confirmed_at));
        failures.sort_by_key(|(at, _)| *at);
        let has_pending_proposals = responding.clone().any(|(endpoint, _)| {
            endpoint
                .metrics
                .value(time)
                .known()
                .is_some_and(|page| page.pending_proposals > Some(0.0))
        });
        let target = responding
            .filter(|(_, status)| status.leader.is_some() && !status.is_learner)
            .max_by_key(|(_, status)| (status.term, status.leader == Some(status.member_id)))
            .map(|(endpoint, _)| endpoint);
        Self { time, confirmed_at, failures, has_pending_proposals, target }
    }

    /// The value of [`ClusterSnapshot::is_committing`].
    pub(super) fn verdict(&self) -> Value<bool> {
        let is_recent = |at| self.time.now < at + IDLE_PAUSE + self.time.fresh_for;
        match self.failures.last() {
            _ if self.target.is_none() => Value::unknown("no responding voter has a leader"),
            _ if self.is_outage() => Value::Known(false),
            _ if self.confirmed_at.is_some_and(is_recent) => Value::Known(true),
            Some((_, error)) if error.is_denial() => Value::unknown(&error.reason),
            _ => Value::unknown(NO_RESPONSE_YET),
        }
    }

    fn is_outage(&self) -> bool {
        let times = self.failures.iter().filter(|(_, error)| !error.is_denial()).map(|(at, _)| *at);
        times
            .clone()
            .min()
            .zip(times.max())
            .is_some_and(|(first, last)| last >= first + CONFIRM_AFTER)
    }

    /// The endpoint to probe now, if a probe is due.
    pub(super) fn due_probe(&self) -> Option<&'a EndpointCache> {
        let due_at = match (self.failures.last(), self.confirmed_at) {
            (Some((at, error)), _) if error.is_denial() => *at + IDLE_PAUSE,
            (Some((at, _)), _) if self.is_outage() => *at + OUTAGE_PAUSE,
            (Some((at, _)), _) => *at + RETRY_PAUSE,
            (None, Some(at)) if self.has_pending_proposals => at + STALL_AFTER,
            (None, Some(at)) => at + IDLE_PAUSE,
            (None, None) => Duration::ZERO,
        };
        self.target.filter(|_| self.time.now >= due_at)
    }
}

impl ClusterSnapshot {
    /// Whether a new member may be waiting for a log entry. An etcd that has joined with a snapshot counts it as
    /// unapplied until the next one. Beyond 5,000 entries it rejects its own first proposal, and so never starts to
    /// serve in an idle cluster.
    pub(super) fn has_joining_member(&self) -> bool {
        let is_new = |member: &&MemberSnapshot| member.is_learner || member.client_urls.is_empty();
        self.members.iter().filter(is_new).any(|member| !member.state.is_reached())
    }

    /// Whether a joining member has yet to get its log entry.
    pub fn owes_a_log_entry(&self) -> bool {
        self.has_joining_member() && self.is_committing.is_pending()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assemble_tests::status;
    use crate::observation::{Observation, ProbeKind, ProbeResponse, StatusReply};
    use crate::{Failure, Origin, Refusal, Scrape, samples};

    /// The leader `1` and a follower, both at index 100.
    struct Log([EndpointCache; 2]);

    impl Log {
        fn new() -> Self {
            let mut log = Self(["1", "2"].map(|name| EndpointCache::new(name, Origin::Given)));
            (0..2).for_each(|at| log.poll(at, 0, 100));
            log
        }

        fn note(&mut self, at: usize, second: u64, result: Result<ProbeResponse, ProbeError>) {
            let (endpoint, time) = (String::new(), Duration::from_secs(second));
            let question = ProbeKind::Commit;
            self.0[at].note(Observation { endpoint, round: 0, question, at: time, result });
        }

        fn poll(&mut self, at: usize, second: u64, commit_index: u64) {
            let reply = StatusReply { commit_index, ..status(at as u64 + 1) };
            self.note(at, second, Ok(ProbeResponse::Status(reply, Duration::ZERO)));
        }

        fn fail(&mut self, second: u64, failure: Failure) {
            self.note(0, second, Err(ProbeError { failure, reason: "denied".into() }));
        }

        /// The verdict, and the endpoint to probe.
        fn at(&self, second: u64) -> (Option<bool>, Option<&str>) {
            let (now, fresh_for) = (Duration::from_secs(second), Duration::from_secs(4));
            let time = PollTime { now, fresh_for, at: samples::moment() };
            let commits = Commits::of(&self.0, ClusterId(7), time);
            (commits.verdict().known().copied(), commits.due_probe().map(|due| due.name.as_str()))
        }
    }

    #[test]
    fn an_idle_leader_is_probed_once_a_minute_and_a_busy_one_not_at_all() {
        let mut log = Log::new();
        assert_eq!(log.at(0), (None, Some("1")));
        log.note(0, 0, Ok(ProbeResponse::Commit));
        assert_eq!([log.at(59), log.at(60)], [(Some(true), None), (Some(true), Some("1"))]);
        log.poll(0, 59, 101);
        assert_eq!(log.at(118), (Some(true), None));
    }

    #[test]
    fn waiting_proposals_bring_the_probe_forward() {
        let mut log = Log::new();
        log.poll(0, 1, 101);
        let page = Scrape { pending_proposals: Some(1.0), ..Scrape::default() };
        log.note(1, 2, Ok(ProbeResponse::Metrics(Box::new(page))));
        assert_eq!([log.at(2).1, log.at(4).1], [None, Some("1")]);
    }

    #[test]
    fn an_outage_needs_repeated_failures_and_ends_with_a_new_commit() {
        let mut log = Log::new();
        log.poll(1, 1, 90);
        log.fail(2, Failure::NoAnswer);
        assert_eq!(log.at(3), (None, Some("1")));
        log.fail(5, Failure::NoAnswer);
        log.poll(1, 6, 100);
        assert_eq!(log.at(6), (Some(false), None), "a follower has only caught up");
        log.poll(0, 7, 102);
        log.fail(8, Failure::NoAnswer);
        assert_eq!(log.at(8).0, Some(true));
    }

    #[test]
    fn a_denial_is_no_outage() {
        let mut log = Log::new();
        [1, 61]
            .into_iter()
            .for_each(|second| log.fail(second, Failure::Refused(Refusal::NotAllowed)));
        assert_eq!(log.at(90), (None, None));
    }
}
