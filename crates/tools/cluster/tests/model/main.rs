//! Tests the cluster model against real etcd 3.7.4, 3.5.1 and 3.4.23: what it reports, what it marks as unknown, and
//! that a failed, hung, inaccessible or foreign member does not affect the others.

mod endpoints;
mod forwarder;
mod liveness;
mod load;
mod member_view;
mod recording;
mod tolerance;

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::proto::authpb;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, Credentials};
use quorate_cluster::findings::{self, Thresholds};
use quorate_observe::{
    AlarmKind, ClusterSnapshot, Collector, CollectorOptions, Contact, MemberSnapshot, MemberState,
    Quorum, Role, UnmatchedState, Value,
};

use testbed::temporary::{Cluster, Setup};
use testbed::{Version, reference};

/// How long the model may take to notice a change. Generous, because the host may be busy.
const LIMIT: Duration = Duration::from_secs(30);

/// The probe timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

fn start(server: &Path, n_members: usize, flags: &[&str]) -> Cluster {
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    Cluster::start_as(Setup { server: server.to_owned(), n_members, flags })
}

async fn client_of(cluster: &Cluster) -> Client {
    Client::connect(Config::new(cluster.endpoints())).await.expect("endpoints")
}

/// Adds `root` with the password `secret`, and enables authentication.
async fn enable_auth(client: &Client) {
    client.auth().user_add("root", Some("secret")).await.expect("a user");
    client.auth().role_add("root").await.expect("a role");
    client.auth().user_grant_role("root", "root").await.expect("a grant");
    client.auth().enable().await.expect("authentication on");
}

fn watch(endpoints: Vec<String>) -> Collector {
    watch_as(endpoints, None)
}

fn watch_as(endpoints: Vec<String>, credentials: Option<Credentials>) -> Collector {
    watch_with(Config { credentials, ..Config::new(endpoints) })
}

fn watch_with(config: Config) -> Collector {
    Collector::start(CollectorOptions::new(config, Duration::from_millis(250), PROBE_TIMEOUT))
}

/// Waits for a snapshot that satisfies `fits`.
async fn wait_for(
    collector: &Collector,
    what: &str,
    fits: impl FnMut(&Arc<ClusterSnapshot>) -> bool,
) -> Arc<ClusterSnapshot> {
    let mut snapshots = collector.snapshots();
    let found = tokio::time::timeout(LIMIT, snapshots.wait_for(fits)).await;
    match found {
        Ok(snapshot) => snapshot.expect("the collector runs").clone(),
        Err(_) => panic!("{what} was not seen: {:#?}", collector.snapshots().borrow()),
    }
}

async fn until_healthy(collector: &Collector) -> Arc<ClusterSnapshot> {
    wait_for(collector, "a healthy cluster", |snapshot| is_healthy(snapshot)).await
}

fn is_healthy(snapshot: &ClusterSnapshot) -> bool {
    !snapshot.members.is_empty()
        && snapshot.members.iter().all(|member| member.state == MemberState::Healthy)
}

fn named<'a>(snapshot: &'a ClusterSnapshot, name: &str) -> &'a MemberSnapshot {
    snapshot.members.iter().find(|member| member.name == name).expect("the member is listed")
}

fn rules(snapshot: &ClusterSnapshot) -> Vec<&'static str> {
    let report = findings::evaluate(snapshot, &Thresholds::default());
    // Ignore the rules that depend on this host's speed, and the age of the reference releases.
    let speed = ["fsync", "commit", "read-latency", "peer-latency", "slow-applies", "release"];
    report.findings.iter().map(|f| f.rule.name()).filter(|rule| !speed.contains(rule)).collect()
}

async fn put(client: &Client, key: String) {
    let request =
        pb::PutRequest { key: key.into(), value: "v".repeat(100).into(), ..Default::default() };
    client.kv().put(request).await.expect("a put");
}

/// All members are discovered from one endpoint, and under write load every value is known.
#[tokio::test]
async fn healthy_cluster_snapshot_is_complete() {
    let cluster = Cluster::start(3);
    let client = client_of(&cluster).await;
    let collector = watch(vec![cluster.endpoint(1)]);
    let writing = tokio::spawn(async move {
        for n in 0.. {
            put(&client, format!("k{n}")).await;
        }
    });
    let snapshot = wait_for(&collector, "a cluster known in full", |snapshot| {
        is_healthy(snapshot)
            && snapshot.puts_per_second.known().is_some_and(|puts| *puts > 1.0)
            && snapshot.members.iter().all(|m| m.fsync_p99.known().is_some())
            && snapshot.members.iter().all(|m| m.load.known().is_some())
            // If the reads are slow, this takes several of them.
            && snapshot.members.iter().all(|m| m.consensus_delay.known().is_some())
    })
    .await;
    writing.abort();
    assert_eq!(snapshot.quorum, Value::Known(Quorum { voters: 3, up: 3 }));
    assert_eq!(snapshot.is_serving, Value::Known(true));
    assert_eq!(snapshot.alarms, Value::Known(vec![]));
    assert_eq!(rules(&snapshot), Vec::<&str>::new());
    let roles: Vec<_> = snapshot.members.iter().filter_map(|m| m.role.known()).collect();
    assert_eq!(roles.iter().filter(|role| ***role == Role::Leader).count(), 1, "{roles:?}");
    for member in &snapshot.members {
        assert_eq!(member.version, Value::Known("3.7.4".into()));
        assert_eq!(member.db_quota, Value::Known(2 << 30));
        assert!(member.lag.known().is_some_and(|lag| *lag < 1000), "{:?}", member.lag);
        let space = member.db_in_use.known().zip(member.db_size.known());
        assert!(space.is_some_and(|(in_use, size)| 0 < *in_use && in_use <= size));
        let json = serde_json::to_value(member).expect("JSON");
        let fields = json.as_object().expect("an object").iter();
        let unknown = fields.filter(|(_, value)| value.get("unknown").is_some());
        let unknown: Vec<&str> = unknown.map(|(name, _)| name.as_str()).collect();
        // There is no TLS here, and nobody has compacted or defragmented.
        assert_eq!(
            unknown,
            ["certificate_ends", "last_compaction", "live_size", "stored_hash_revision"],
            "{member:#?}"
        );
    }
}

/// A killed member is down with stale values, the others are unaffected, and it recovers after a restart.
#[tokio::test]
async fn killed_member_is_down_and_comes_back() {
    let mut cluster = Cluster::start(3);
    let collector = watch(cluster.endpoints());
    until_healthy(&collector).await;
    cluster.kill(2);
    let snapshot = wait_for(&collector, "n3 down", |snapshot| {
        named(snapshot, "n3").state.silence().is_some()
            && snapshot.leader.known().copied().flatten().is_some()
            && snapshot.is_serving == Value::Known(true)
            // An unresponsive member counts toward quorum until a peer reports on it.
            && snapshot.quorum == Value::Known(Quorum { voters: 3, up: 2 })
    })
    .await;
    let down = named(&snapshot, "n3");
    assert!(down.version.is_stale() && down.db_size.is_stale(), "{down:#?}");
    assert_eq!(down.lag.known(), None, "an unresponsive member's lag is unknown");
    let found = rules(&snapshot);
    assert!(found.contains(&"quorum") && found.contains(&"member-up"), "{found:?}");
    cluster.restart(2);
    until_healthy(&collector).await;
}

/// Waits until every member except `hung` has responded to several more probes, each with a new round-trip time.
async fn wait_for_fresh_values(collector: &Collector, hung: &str) {
    let mut seen: HashMap<String, HashSet<Duration>> = HashMap::new();
    wait_for(collector, "fresh values of the other members", |snapshot| {
        for member in snapshot.members.iter().filter(|member| member.name != hung) {
            seen.entry(member.name.clone()).or_default().extend(member.round_trip.known().copied());
        }
        !seen.is_empty() && seen.values().all(|round_trips| round_trips.len() >= 8)
    })
    .await;
}

/// A hung member, whose connections stay open, does not delay the other members' values.
#[tokio::test]
#[ignore = "long"]
async fn hung_member_does_not_delay_others() {
    let cluster = Cluster::start(3);
    let collector = watch(cluster.endpoints());
    let snapshot = until_healthy(&collector).await;
    let follower = snapshot.members.iter().position(|m| m.role == Value::Known(Role::Follower));
    let follower = follower.expect("there are followers");
    let name = snapshot.members[follower].name.clone();
    // If this collector waited for the hung member, it would publish nothing new within `LIMIT`.
    let config = Config::new(cluster.endpoints());
    let patient =
        Collector::start(CollectorOptions::new(config, Duration::from_millis(250), 2 * LIMIT));
    until_healthy(&patient).await;
    cluster.pause(follower);
    wait_for_fresh_values(&patient, &name).await;
    wait_for(&collector, "the hung member down", |snapshot| {
        let member = named(snapshot, &name);
        let has_timed_out = member.addresses.iter().any(|address| {
            matches!(&address.contact, Contact::Fails { reason, .. } if reason.contains("no response within"))
        });
        member.state.silence().is_some() && has_timed_out
    })
    .await;
    wait_for_fresh_values(&collector, &name).await;
    cluster.resume(follower);
    until_healthy(&collector).await;
}

/// Without quorum, the survivor still reports the member list and that it has no leader.
#[tokio::test]
async fn no_quorum_still_shows_the_members() {
    let mut cluster = Cluster::start(3);
    cluster.kill(0);
    cluster.kill(1);
    // A collector started now can only learn from the survivor.
    let collector = watch(vec![cluster.endpoint(2)]);
    let snapshot = wait_for(&collector, "the lost quorum", |snapshot| {
        snapshot.leader == Value::Known(None)
            && snapshot.is_serving == Value::Known(false)
            && snapshot.quorum == Value::Known(Quorum { voters: 3, up: 1 })
    })
    .await;
    assert_eq!(named(&snapshot, "n3").role, Value::Known(Role::Leaderless));
    assert!(
        rules(&snapshot).starts_with(&["quorum", "member-up", "member-up"]),
        "{:?}",
        rules(&snapshot)
    );
}

/// On older servers, missing fields are unknown with a reason, and the quota comes from the metrics.
#[tokio::test]
async fn older_servers() {
    for release in [Version::V3_4_23, Version::V3_5_1] {
        let (version, server) = (release.name(), reference(release, "etcd"));
        let cluster = start(&server, 1, &[]);
        let collector = watch(cluster.endpoints());
        let snapshot = wait_for(&collector, version, |snapshot| {
            is_healthy(snapshot) && snapshot.members[0].db_quota.known().is_some()
        })
        .await;
        let member = &snapshot.members[0];
        assert_eq!(member.version, Value::Known(version.into()));
        assert_eq!(member.db_quota, Value::Known(2 << 30), "from the metrics");
        let reason = member.storage_version.reason().expect("unknown before 3.6");
        assert!(reason.contains(version), "{reason}");
        assert_eq!(rules(&snapshot), ["quorum"], "one voter, nothing else");
    }
}

/// With authentication enabled, the error is shown without credentials, and everything is shown with them.
#[tokio::test]
async fn authentication() {
    let cluster = Cluster::start(1);
    let client = client_of(&cluster).await;
    client.auth().user_add("guest", Some("secret")).await.expect("a user");
    client.auth().role_add("nothing").await.expect("a role");
    let permission = authpb::Permission {
        perm_type: authpb::permission::Type::Read as i32,
        key: "only-this".into(),
        range_end: Default::default(),
    };
    client.auth().role_grant_permission("nothing", permission).await.expect("a permission");
    client.auth().user_grant_role("guest", "nothing").await.expect("a grant");
    enable_auth(&client).await;
    let anonymous = watch(cluster.endpoints());
    let error = "user name is empty";
    wait_for(&anonymous, error, |snapshot| format!("{snapshot:?}").contains(error)).await;
    for user in ["root", "guest"] {
        let credentials = Credentials::Password { user: user.into(), password: "secret".into() };
        let collector = watch_as(cluster.endpoints(), Some(credentials));
        let snapshot = wait_for(&collector, user, |snapshot| {
            is_healthy(snapshot) && snapshot.is_serving.known().is_some()
        })
        .await;
        // A user without read permission gets "permission denied", which still proves that the read reached a quorum.
        assert_eq!(snapshot.is_serving, Value::Known(true), "{user}");
    }
}

/// The NOSPACE alarm is detected without writing to the Raft log.
#[tokio::test]
async fn alarm_is_seen() {
    let cluster = start(&reference(Version::V3_7_4, "etcd"), 1, &["--quota-backend-bytes=300000"]);
    let client = client_of(&cluster).await;
    // etcd checks the quota against the size at its last commit, so no fixed number of writes is sure to reach it.
    let request =
        pb::PutRequest { key: "k".into(), value: vec![7; 10_000].into(), ..Default::default() };
    let deadline = Instant::now() + LIMIT;
    while client.kv().put(request.clone()).await.is_ok() {
        assert!(Instant::now() < deadline, "the quota is not enforced");
    }
    let collector = watch(cluster.endpoints());
    let snapshot = wait_for(&collector, "the alarm", |snapshot| {
        // The alarms come from Status, which is answered before the member list.
        !snapshot.members.is_empty()
            && snapshot.alarms.known().is_some_and(|alarms| !alarms.is_empty())
    })
    .await;
    assert_eq!(snapshot.members[0].alarms, Value::Known(vec![AlarmKind::Nospace]));
    assert!(rules(&snapshot).starts_with(&["alarm"]), "{:?}", rules(&snapshot));
    let before = snapshot.members[0].commit_index.clone();
    let later = wait_for(&collector, "more rounds", |p| p.round > snapshot.round + 4).await;
    assert_eq!(later.members[0].commit_index, before, "polling appends nothing to the Raft log");
}

/// An endpoint of another cluster is reported as foreign, not as a member.
#[tokio::test]
async fn two_clusters_are_not_mixed() {
    let (ours, other) = (Cluster::start(1), Cluster::start(1));
    let collector = watch(vec![ours.endpoint(0), other.endpoint(0)]);
    // The other cluster is preferred for as long as only its member list has arrived.
    let snapshot = wait_for(&collector, "the other cluster's endpoint", |snapshot| {
        let mut unmatched = snapshot.unmatched_endpoints.iter();
        is_healthy(snapshot)
            && unmatched.any(|endpoint| {
                endpoint.endpoint == other.endpoint(0)
                    && matches!(endpoint.state, UnmatchedState::OtherCluster { .. })
            })
    })
    .await;
    assert_eq!(snapshot.members.len(), 1);
    assert!(matches!(snapshot.unmatched_endpoints[0].state, UnmatchedState::OtherCluster { .. }));
    assert_eq!(snapshot.unmatched_endpoints[0].endpoint, other.endpoint(0));
    assert!(rules(&snapshot).starts_with(&["one-cluster"]), "{:?}", rules(&snapshot));
}

/// A learner that was added but never started is listed in the snapshot.
#[tokio::test]
async fn unstarted_learner() {
    let cluster = Cluster::start(1);
    let client = client_of(&cluster).await;
    let urls = vec!["http://127.0.0.1:11999".to_owned()];
    client.cluster().member_add_learner(urls).await.expect("a learner");
    let collector = watch(cluster.endpoints());
    let snapshot = wait_for(&collector, "two members", |snapshot| {
        snapshot.members.len() == 2 && snapshot.members[0].state == MemberState::Healthy
    })
    .await;
    assert_eq!(snapshot.members[1].state, MemberState::NeverStarted);
    assert_eq!(snapshot.quorum, Value::Known(Quorum { voters: 1, up: 1 }));
    assert_eq!(rules(&snapshot), ["member-started", "quorum"]);
}
