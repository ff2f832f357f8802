//! Tests snapshot assembly from canned responses: endpoint matching, staleness and disagreement.

use std::time::Duration;

use super::assemble::assemble;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::history::LeaderHistory;
use super::observation::{
    ListedMember, MemberListReply, Observation, ProbeError, ProbeKind, ProbeResponse, StatusReply,
};
use super::{
    Access, Alarm, AlarmKind, ClusterId, ClusterSnapshot, Failure, MemberId, MemberState, Origin,
    Quorum, Refusal, Scrape, UnmatchedState, Value, samples,
};

const DENIED: Failure = Failure::Refused(Refusal::LoginNeeded);

fn listed(id: u64) -> ListedMember {
    ListedMember {
        id: MemberId(id),
        name: format!("n{id}"),
        is_learner: false,
        peer_urls: vec![],
        client_urls: vec![format!("http://127.0.0.1:{id}")],
    }
}

pub(super) fn status(id: u64) -> StatusReply {
    StatusReply {
        cluster_id: ClusterId(7),
        member_id: MemberId(id),
        revision: 50,
        version: "3.7.4".into(),
        storage_version: Some("3.7.0".into()),
        leader: Some(MemberId(1)),
        term: 3,
        commit_index: 100,
        applied_index: Some(100),
        db_size: 10,
        db_in_use: Some(5),
        db_quota: Some(1000),
        is_learner: false,
        alarms: vec![],
        is_disk_stalled: false,
        lacks_alarms: false,
    }
}

struct Scene {
    endpoints: Vec<EndpointCache>,
}

impl Scene {
    fn of(endpoints: &[&str]) -> Self {
        let endpoints =
            endpoints.iter().map(|url| EndpointCache::new(url, Origin::Given)).collect();
        Self { endpoints }
    }

    fn note(
        &mut self,
        at: usize,
        second: u64,
        question: ProbeKind,
        result: Result<ProbeResponse, ProbeError>,
    ) {
        let endpoint = self.endpoints[at].endpoint.clone();
        let time = Duration::from_secs(second);
        self.endpoints[at].note(Observation { endpoint, round: 1, question, at: time, result });
    }

    /// Records a successful response to every probe at the given time.
    fn answers(&mut self, at: usize, second: u64, status: StatusReply, members: &[u64]) {
        let list = MemberListReply {
            cluster_id: status.cluster_id,
            members: members.iter().map(|id| listed(*id)).collect(),
        };
        let took = Duration::from_millis(1);
        self.note(at, second, ProbeKind::Status, Ok(ProbeResponse::Status(status, took)));
        self.note(at, second, ProbeKind::Members, Ok(ProbeResponse::Members(list)));
        self.note(at, second, ProbeKind::Read, Ok(ProbeResponse::Read(took)));
    }

    fn fails(&mut self, at: usize, second: u64, failure: Failure) {
        for question in ProbeKind::ALL {
            let reason = "connection refused".into();
            self.note(at, second, question, Err(ProbeError { failure, reason }));
        }
    }

    fn snapshot(&self, second: u64) -> ClusterSnapshot {
        let now = Duration::from_secs(second);
        let moment = PollTime { now, fresh_for: Duration::from_secs(4), at: samples::moment() };
        assemble(&self.endpoints, moment, 1, &Access::default(), &mut LeaderHistory::default())
    }
}

/// An endpoint is matched by the ID it reported, whatever its spelling, or by URL if it never responded.
#[test]
fn endpoints_find_their_members() {
    let mut scene = Scene::of(&["db.example:99", "localhost:2", "127.0.0.1:3"]);
    scene.answers(0, 0, status(1), &[1, 2, 3]);
    scene.fails(1, 0, Failure::ConnectionRefused);
    scene.fails(2, 0, Failure::ConnectionRefused);
    let snapshot = scene.snapshot(1);
    let endpoints: Vec<_> = snapshot.members.iter().map(|m| m.endpoint.as_deref()).collect();
    assert_eq!(endpoints, [Some("db.example:99"), Some("localhost:2"), Some("127.0.0.1:3")]);
    assert_eq!(snapshot.unmatched_endpoints, []);
    assert_eq!(snapshot.quorum, Value::Known(Quorum { voters: 3, up: 1 }));
}

/// Values become stale immediately after a failed probe, or after too long without a response.
#[test]
fn values_become_stale() {
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2"]);
    scene.answers(0, 0, status(1), &[1, 2]);
    scene.answers(1, 0, status(2), &[1, 2]);
    assert_eq!(scene.snapshot(4).members[1].term, Value::Known(3));
    let age = Duration::from_secs(5);
    assert_eq!(scene.snapshot(5).members[1].term, Value::Stale { value: 3, age });
    scene.answers(0, 6, status(1), &[1, 2]);
    scene.fails(1, 6, Failure::ConnectionRefused);
    let snapshot = scene.snapshot(8);
    let since = Duration::from_secs(2);
    assert_eq!(snapshot.members[1].state.silence(), Some(since));
    let (failure, reason) = (Failure::ConnectionRefused, "connection refused".to_owned());
    let contact = &snapshot.members[1].addresses[0].contact;
    assert_eq!(*contact, crate::Contact::Fails { failure, reason, since });
    assert!(snapshot.members[1].db_size.is_stale());
    assert_eq!(snapshot.members[1].lag.known(), None);
    assert_eq!(snapshot.term, Value::Known(3), "others' fresh answers count");
}

#[test]
fn a_partitioned_member_does_not_keep_a_disarmed_alarm_active() {
    let alarms = vec![Alarm { member: MemberId(1), kind: AlarmKind::Nospace }];
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2"]);
    scene.answers(1, 0, StatusReply { leader: None, alarms: alarms.clone(), ..status(2) }, &[1, 2]);
    assert_eq!(scene.snapshot(0).alarms, Value::Known(alarms));
    scene.answers(0, 0, status(1), &[1, 2]);
    assert_eq!(scene.snapshot(0).alarms, Value::Known(Vec::new()));
}

/// A partitioned former leader does not override the members in a newer term.
#[test]
fn newest_term_names_the_leader() {
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
    scene.answers(0, 0, status(1), &[1, 2, 3]);
    for (at, id) in [(1, 2), (2, 3)] {
        let newer = StatusReply { leader: Some(MemberId(2)), term: 4, ..status(id) };
        scene.answers(at, 0, newer, &[1, 2, 3]);
    }
    let snapshot = scene.snapshot(0);
    assert_eq!(snapshot.leader, Value::Known(Some(MemberId(2))));
    assert_eq!(snapshot.term, Value::Known(4));
}

/// "No leader" is a known value. Without responses, the last known leader is stale.
#[test]
fn no_leader_is_known() {
    let mut scene = Scene::of(&["127.0.0.1:1"]);
    scene.answers(0, 0, status(1), &[1]);
    scene.answers(0, 1, StatusReply { leader: None, ..status(1) }, &[1]);
    assert_eq!(scene.snapshot(1).leader, Value::Known(None));
    scene.answers(0, 2, status(1), &[1]);
    scene.fails(0, 3, Failure::ConnectionRefused);
    let age = Duration::from_secs(1);
    assert_eq!(scene.snapshot(3).leader, Value::Stale { value: Some(MemberId(1)), age });
}

/// Lag is the leader's commit index minus the member's applied index, and is never negative.
#[test]
fn lag_is_against_the_leader() {
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
    scene.answers(0, 0, status(1), &[1, 2, 3]);
    let behind = StatusReply { applied_index: Some(60), commit_index: 90, ..status(2) };
    scene.answers(1, 0, behind, &[1, 2, 3]);
    // Polled slightly later than the leader.
    let ahead = StatusReply { applied_index: Some(110), commit_index: 110, ..status(3) };
    scene.answers(2, 0, ahead, &[1, 2, 3]);
    let lags: Vec<_> = scene.snapshot(0).members.iter().map(|m| m.lag.known().copied()).collect();
    assert_eq!(lags, [Some(0), Some(40), Some(0)]);
}

/// The majority's cluster is shown, the endpoints of other clusters are listed as unmatched, and a differing member
/// list is reported.
#[test]
fn foreign_endpoints_and_differing_member_lists() {
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:9", "127.0.0.1:4"]);
    scene.answers(0, 0, status(1), &[1, 2]);
    scene.answers(1, 0, StatusReply { applied_index: Some(20), ..status(2) }, &[1, 2, 3]);
    scene.answers(2, 0, StatusReply { cluster_id: ClusterId(8), ..status(1) }, &[1]);
    scene.fails(3, 0, DENIED);
    let snapshot = scene.snapshot(0);
    assert_eq!(snapshot.cluster_id, Value::Known(ClusterId(7)));
    assert_eq!(snapshot.members.len(), 2, "the list of the member that has applied most");
    assert_eq!(snapshot.dissenting_member_lists, ["127.0.0.1:2"]);
    let states: Vec<_> = snapshot.unmatched_endpoints.iter().map(|s| &s.state).collect();
    let reason = "connection refused".to_owned();
    let other = UnmatchedState::OtherCluster { cluster_id: ClusterId(8) };
    let refused = UnmatchedState::Refused { reason, refusal: Refusal::LoginNeeded };
    assert_eq!(states, [&other, &refused]);
}

/// When a different member takes over a URL, it does not inherit its predecessor's counters.
#[test]
fn another_member_at_the_same_url() {
    let mut scene = Scene::of(&["127.0.0.1:1"]);
    scene.answers(0, 0, status(1), &[1, 2]);
    scene.answers(0, 1, StatusReply { revision: 90, ..status(2) }, &[1, 2]);
    let snapshot = scene.snapshot(1);
    assert_eq!(snapshot.members[0].endpoint, None, "the first member no longer has an endpoint");
    assert_eq!(snapshot.members[1].endpoint.as_deref(), Some("127.0.0.1:1"));
    assert_eq!(snapshot.revisions_per_second.known(), None);
}

/// An auth failure says nothing about quorum, but a read that fails on every voter does.
#[test]
fn serving() {
    let mut scene = Scene::of(&["127.0.0.1:1"]);
    scene.answers(0, 0, status(1), &[1]);
    assert_eq!(scene.snapshot(0).is_serving, Value::Known(true));
    let refused = |failure| Err(ProbeError { failure, reason: "user name is empty".into() });
    scene.note(0, 1, ProbeKind::Read, refused(DENIED));
    assert_eq!(scene.snapshot(1).is_serving, Value::unknown("user name is empty"));
    assert_eq!(scene.snapshot(1).members[0].state, MemberState::Healthy);
    scene.note(0, 2, ProbeKind::Read, refused(Failure::ConnectionRefused));
    assert_eq!(scene.snapshot(2).is_serving, Value::Known(false));
    assert!(matches!(scene.snapshot(2).members[0].state, MemberState::Impaired { .. }));
}

/// The size after defragmenting a compacted database is the live size. Earlier defragmentations are ignored.
#[test]
fn defragmentation_reveals_live_size() {
    let mut scene = Scene::of(&["127.0.0.1:1"]);
    let scrape = |defragmentations| {
        let compact_revision = Some(49.0);
        let scrape = Scrape { defragmentations, compact_revision, ..Scrape::default() };
        Ok(ProbeResponse::Metrics(Box::new(scrape)))
    };
    let sized = |db_size| StatusReply { db_size, ..status(1) };
    scene.answers(0, 0, sized(1000), &[1]);
    scene.note(0, 0, ProbeKind::Metrics, scrape(Some(3.0)));
    scene.answers(0, 8, sized(1000), &[1]);
    assert_eq!(scene.snapshot(8).members[0].live_size.known(), None);
    scene.note(0, 9, ProbeKind::Metrics, scrape(Some(4.0)));
    scene.answers(0, 10, sized(1000), &[1]);
    assert_eq!(scene.snapshot(10).members[0].live_size.known(), None, "it shows a moment later");
    for (second, size) in [(15, 990), (16, 980), (17, 1200)] {
        scene.answers(0, second, sized(size), &[1]);
    }
    assert_eq!(scene.snapshot(17).members[0].live_size, Value::Known(980));
}

/// Given one endpoint from each side of a split, the side that has the data is the cluster, in either order.
#[test]
fn an_empty_member_is_not_the_cluster() {
    for (real, stray) in [(0, 1), (1, 0)] {
        let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:3"]);
        scene.answers(real, 0, status(1), &[1, 2, 3]);
        let empty = StatusReply { cluster_id: ClusterId(8), revision: 1, ..status(9) };
        scene.answers(stray, 0, empty, &[9]);
        assert_eq!(scene.snapshot(1).cluster_id, Value::Known(ClusterId(7)));
    }
}

#[test]
fn a_recovered_cluster_replaces_the_lost_members_until_one_returns() {
    let mut scene = Scene::of(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
    scene.answers(2, 0, status(3), &[1, 2, 3]);
    for (at, id) in [(0, 1), (1, 2)] {
        scene.answers(at, 0, status(id), &[1, 2, 3]);
        scene.fails(at, 1, Failure::ConnectionRefused);
    }
    let new = |revision| StatusReply { cluster_id: ClusterId(8), revision, ..status(3) };
    scene.answers(2, 2, new(1), &[3]);
    assert_eq!(scene.snapshot(2).cluster_id.last(), Some(&ClusterId(7)));
    scene.answers(2, 3, new(1_000_000_000), &[3]);
    assert_eq!(scene.snapshot(3).cluster_id, Value::Known(ClusterId(8)));
    assert!(scene.snapshot(3).unmatched_endpoints.is_empty());
    scene.answers(0, 4, status(1), &[1, 2, 3]);
    assert_eq!(scene.snapshot(4).unmatched_endpoints.len(), 1);
}
