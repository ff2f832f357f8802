//! Which cause each state of a pod has, and which states have none.

use quorate_cluster::findings::{Finding, Severity};
use quorate_host::examination::pod::{Joining, Run, Trouble};
use quorate_observe::samples;
use serde_json::{Value, json};

use crate::fixture::*;

fn examine(pod: &Value, events: &[Value], log: Result<&str, &str>) -> Option<Finding> {
    finding(samples::one_down(), down_pod(Joining::StatefulSet, diagnose(pod, events, log)?))
}

fn unschedulable(age: i64) -> Value {
    let condition =
        json!({"type": "PodScheduled", "reason": "Unschedulable", "message": "0/3 nodes"});
    json!({"metadata": {"creationTimestamp": ago(age)}, "status": {"conditions": [condition]}})
}

/// As in our chart, a sidecar runs before the init container.
fn initialising(status: Value) -> Value {
    let mut pod = waiting("PodInitializing");
    let sidecar = json!({"name": "agent", "state": {"running": {"startedAt": ago(600)}}});
    let mut init = status["status"]["containerStatuses"][0].clone();
    init["name"] = "prepare".into();
    pod["spec"]["initContainers"] = json!([{"name": "agent", "restartPolicy": "Always"}]);
    pod["status"]["initContainerStatuses"] = json!([sidecar, init]);
    pod
}

#[test]
fn each_state_has_its_cause() {
    let probe = [
        event("Warning", "Unhealthy", 25, "Liveness probe failed: HTTP 503"),
        event("Normal", "Killing", 24, "Container etcd failed liveness probe, will be restarted"),
    ];
    let volume = [
        event("Warning", "FailedAttachVolume", 900, "Multi-Attach error"),
        event("Warning", "FailedMount", 60, "timed out waiting for the condition"),
    ];
    let waits = [event("Warning", "Waiting", 60, "no quorum responds. Delete it.")];
    let foreign = r#"{"level":"warn","msg":"request sent was ignored by remote peer due to cluster ID mismatch"}"#;
    #[rustfmt::skip]
    let cases: [(Value, &[Value], &str, &str, &str); 15] = [
        (crashing(0, "Completed"), &[], REMOVED, "removed", "permanently removed"),
        (crashing(0, "Completed"), &probe, REMOVED_3_4, "removed", "permanently removed"),
        (crashing(1, "Error"), &[], DAMAGED, "damage", "crc mismatch"),
        (crashing(2, "Error"), &[], UNKNOWN_FLAG, "unknown-flag", "-enable-foo"),
        (crashing(137, "OOMKilled"), &probe, "", "memory", "a limit of 256Mi"),
        (crashing(137, "Error"), &probe, "", "probe", "HTTP 503"),
        (running(30, 5), &probe, "", "probe", "HTTP 503"),
        (crashing(2, "Error"), &probe, "panic: new bug", "unknown", "new bug"),
        (running(300, 0), &[], foreign, "other-cluster", "mismatch"),
        (waiting("ImagePullBackOff"), &[], "", "image", "kubelet's message"),
        (waiting("CreateContainerConfigError"), &[], "", "container", "kubelet's message"),
        (waiting("ContainerCreating"), &volume, "", "volume", "Multi-Attach"),
        (unschedulable(300), &[], "", "unschedulable", "0/3 nodes"),
        (initialising(running(300, 0)), &waits, "", "init-waits", "waits: no quorum responds |"),
        (initialising(crashing(1, "Error")), &[], DAMAGED, "init", "prepare"),
    ];
    for (pod, events, log, id, shown) in cases {
        let found = examine(&pod, events, Ok(log)).expect(id);
        assert_eq!((&*found.subject, found.severity), (&*format!("n3 {id}"), Severity::Warning));
        assert!(format!("{} | {}", found.title, found.evidence).contains(shown), "{found:?}");
        assert!(found.next_step().is_some(), "{found:?}");
    }
}

#[test]
fn a_pod_that_is_ready_starting_or_rolled_costs_no_request() {
    let mut deleted = crashing(1, "Error");
    deleted["metadata"]["deletionTimestamp"] = ago(1).into();
    let mut new = waiting("ContainerCreating");
    new["metadata"]["creationTimestamp"] = ago(90).into();
    let mut ready = running(30, 5);
    ready["status"]["containerStatuses"][0]["ready"] = true.into();
    let first_exit = pod(json!({"state": {"terminated": {"exitCode": 1}}}));
    for pod in [
        ready,
        deleted,
        new,
        first_exit,
        running(30, 1),
        unschedulable(10),
        initialising(running(30, 0)),
    ] {
        assert!(Trouble::of(&pod, "etcd", samples::moment()).is_none(), "{pod}");
    }
}

#[test]
fn a_slow_start_is_no_finding() {
    let pulls =
        [event("Warning", "FailedMount", 300, "not yet"), event("Normal", "Pulling", 200, "")];
    let routine = [event("Normal", "Waiting", 60, "the release is being scaled down")];
    let old_kill = [event("Normal", "Killing", 3000, "Container etcd failed liveness probe")];
    let lost_peer = r#"{"level":"warn","msg":"prober detected unhealthy status","error":"lookup n2: no such host"}"#;
    let cases: [(Value, &[Value], &str); 4] = [
        (waiting("ContainerCreating"), &pulls, ""),
        (initialising(running(300, 0)), &routine, ""),
        (running(5, 7), &old_kill, ""),
        (running(300, 0), &[], lost_peer),
    ];
    for (pod, events, log) in cases {
        assert_eq!(examine(&pod, events, Ok(log)), None, "{pod}");
    }
}

#[test]
fn the_log_of_the_run_that_ended_is_read() {
    let exited = pod(json!({"restartCount": 3, "state": {"terminated": {"exitCode": 1}}}));
    for (pod, run) in [
        (crashing(1, "Error"), Some(Run::Previous)),
        (running(30, 5), Some(Run::Previous)),
        (exited, Some(Run::Current)),
        (waiting("ErrImagePull"), None),
    ] {
        assert_eq!(Trouble::of(&pod, "etcd", samples::moment()).unwrap().log_to_read(), run);
    }
}

#[test]
fn a_pod_that_responds_again_is_not_reported() {
    let diagnosis = diagnose(&crashing(1, "Error"), &[], Ok(DAMAGED)).unwrap();
    assert_eq!(finding(samples::healthy(), down_pod(Joining::Chart, diagnosis)), None);
}

#[test]
fn a_missing_permission_is_named() {
    let found = examine(&crashing(1, "Error"), &[], Err("no permission to get pods/log")).unwrap();
    assert_eq!(found.title, "n3 is down, and its log cannot be read");
    assert_eq!(
        found.evidence,
        "It ended with exit status 1. Not checked: its log (no permission to get pods/log)"
    );
}

#[test]
fn a_log_or_an_event_brings_no_escape_sequence_or_secret() {
    let text = "\x1b[38;5;1mERROR\x1b[0m \x1b[2J\x1b]0;x\x07\u{202e} https://me:planted@host";
    let kill = [event("Normal", "Killing", 24, &format!("failed liveness probe {text}"))];
    let of_log = examine(&crashing(1, "Error"), &[], Ok(text)).unwrap();
    assert!(of_log.evidence.contains(": ERROR \\x1b[2J"), "{of_log:?}");
    for found in [of_log, examine(&crashing(137, "Error"), &kill, Ok("")).unwrap()] {
        assert!(found.evidence.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{found:?}");
        assert!(
            found.evidence.contains("@host") && !found.evidence.contains("planted"),
            "{found:?}"
        );
    }
}
