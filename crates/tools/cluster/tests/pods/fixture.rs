//! The states of the pod `n3`, and the clusters around it.

use jiff::SignedDuration;
use quorate_advice::{Via, Workload};
use quorate_cluster::findings::{Finding, Report, Rule, Thresholds, evaluate};
use quorate_host::examination::pod::{
    DataVolume, Diagnosis, DownPod, InitialState, Joining, Trouble,
};
use quorate_observe::{
    ClusterSnapshot, Failure, Quorum, UnmatchedEndpoint, UnmatchedState, Value as Known, samples,
};
use serde_json::{Value, json};

/// These lines are from the logs of etcd 3.6.18 and 3.4.23, without their stack traces.
pub const REMOVED: &str = r#"{"level":"warn","ts":"2027-01-04T10:17:12.392023Z","caller":"etcdserver/server.go:860","msg":"server error","error":"the member has been permanently removed from the cluster"}
{"level":"info","ts":"2027-01-04T10:17:12.396919Z","caller":"etcdmain/main.go:44","msg":"notifying init daemon"}"#;
pub const REMOVED_3_4: &str = "2027-01-04 10:17:03.221640 E | etcdserver: the member has been permanently removed from the cluster
2027-01-04 10:17:03.227117 I | rafthttp: stopped peer a5227d6d18885972";
pub const DAMAGED: &str = r#"{"level":"fatal","ts":"2027-01-04T10:17:12.444712Z","caller":"etcdmain/etcd.go:183","msg":"discovery failed","error":"walpb: crc mismatch: expected: 33fb9310 computed: cb622df2: in file '0000000000000000-0000000000000000.wal' at position: 200"}"#;
pub const UNKNOWN_FLAG: &str = "flag provided but not defined: -enable-foo\nUsage:\n";

const ENDPOINT: &str = "http://n3.e:2379";

pub fn ago(seconds: i64) -> String {
    (samples::moment() - SignedDuration::from_secs(seconds)).to_string()
}

/// An hour-old pod whose container has this status.
pub fn pod(mut status: Value) -> Value {
    status["name"] = "etcd".into();
    json!({
        "metadata": {"creationTimestamp": ago(3600)},
        "spec": {"containers": [{"name": "etcd", "resources": {"limits": {"memory": "256Mi"}}}]},
        "status": {"containerStatuses": [status]},
    })
}

pub fn waiting(reason: &str) -> Value {
    pod(json!({"state": {"waiting": {"reason": reason, "message": "the kubelet's message"}}}))
}

fn exit(code: u8, reason: &str) -> Value {
    json!({"terminated": {"exitCode": code, "reason": reason, "startedAt": ago(90), "finishedAt": ago(20)}})
}

pub fn crashing(code: u8, reason: &str) -> Value {
    pod(
        json!({"restartCount": 9, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": exit(code, reason)}),
    )
}

/// It is not ready, and its last run was killed.
pub fn running(seconds: i64, n_restarts: u8) -> Value {
    let state = json!({"running": {"startedAt": ago(seconds)}});
    pod(json!({"restartCount": n_restarts, "state": state, "lastState": exit(137, "Error")}))
}

pub fn event(kind: &str, reason: &str, seconds_ago: i64, message: &str) -> Value {
    json!({"type": kind, "reason": reason, "message": message, "lastTimestamp": ago(seconds_ago)})
}

pub fn diagnose(pod: &Value, events: &[Value], log: Result<&str, &str>) -> Option<Diagnosis> {
    let timed =
        |log: &str| String::from_iter(log.lines().map(|line| format!("{} {line}\n", ago(21))));
    let trouble = Trouble::of(pod, "etcd", samples::moment())?;
    trouble.diagnose(
        Ok(json!({"items": events})),
        log.map(timed).map_err(str::to_owned),
        samples::moment(),
    )
}

pub fn down_pod(joining: Joining, diagnosis: Diagnosis) -> DownPod {
    DownPod {
        name: "n3".into(),
        container: "etcd".into(),
        endpoint: ENDPOINT.into(),
        member_name: "n3".into(),
        peer_urls: vec!["http://n3.e:2380".into()],
        initial_cluster: ["n1", "n2", "n3"].map(str::to_owned).into(),
        joining,
        initial_state: InitialState::Joins,
        volume: DataVolume::Claim("data-n3".into()),
        diagnosis,
    }
}

/// `n3` has been removed, and its pod does not respond.
pub fn without_n3() -> ClusterSnapshot {
    let mut cluster = samples::healthy();
    cluster.members.pop();
    cluster.quorum = Known::Known(Quorum { voters: 2, up: 2 });
    cluster.unmatched_endpoints.push(UnmatchedEndpoint {
        endpoint: ENDPOINT.into(),
        state: UnmatchedState::Silent { reason: "connection refused".into() },
        failure: Some(Failure::ConnectionRefused),
    });
    cluster
}

/// `n2` and `n3` are down.
pub fn without_quorum() -> ClusterSnapshot {
    let mut cluster = samples::no_quorum();
    cluster.members[0].name = "n3".into();
    cluster.members[2].name = "n1".into();
    cluster
}

pub fn report(mut cluster: ClusterSnapshot, pod: DownPod) -> Report {
    let kind = if pod.joining == Joining::OnNode { "static" } else { "sts" };
    let workload = Workload::new(Vec::new(), "db", kind, "e", pod.joining == Joining::Chart);
    cluster.access.place.via = Via::Plugin(workload);
    cluster.audit.host.get_or_insert_default().pods = vec![pod];
    evaluate(&cluster, &Thresholds::default())
}

pub fn finding(cluster: ClusterSnapshot, pod: DownPod) -> Option<Finding> {
    report(cluster, pod).findings.into_iter().find(|it| it.rule == Rule::LocalMember)
}
