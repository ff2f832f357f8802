//! The steps for each kind of workload, and when they must not delete data.

use std::time::Duration;

use quorate_cluster::findings::{Finding, Severity};
use quorate_host::examination::pod::{DataVolume, DownPod, InitialState, Joining};
use quorate_observe::{ClusterSnapshot, samples};

use crate::fixture::*;

const DISCARD: &str = "delete pvc/data-n3 pod/n3";
const ADD: &str = "member add n3 --peer-urls=http://n3.e:2380 --guarded";
const PAUSE: &str =
    r#"patch sts/e -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'"#;
const RESUME: &str = r#"patch sts/e -p '{"spec":{"updateStrategy":{"type":"RollingUpdate"}}}'"#;
const SET: &str = "set env sts/e -c etcd ETCD_INITIAL_CLUSTER_STATE=existing";

const KINDS: [Joining; 5] =
    [Joining::Chart, Joining::Bitnami, Joining::StatefulSet, Joining::OnNode, Joining::Unknown];

fn crashed(joining: Joining, log: &str) -> DownPod {
    down_pod(joining, diagnose(&crashing(1, "Error"), &[], Ok(log)).expect("a finding"))
}

/// Without the words that select the cluster.
fn commands(cluster: ClusterSnapshot, pod: DownPod) -> Vec<String> {
    let remedies = finding(cluster, pod).expect("a finding").remedies;
    let all = remedies.into_iter().flat_map(|remedy| remedy.commands);
    let words = |command: String| {
        let command =
            command.replace("kubectl -n db ", "").replace("kubectl quorate -n db sts/e ", "");
        Vec::from_iter(command.split(' ').filter(|word| !word.starts_with("--endpoints"))).join(" ")
    };
    all.map(words).collect()
}

#[test]
fn each_workload_has_its_replacement() {
    let remove = &*format!("member remove {} --guarded", samples::IDS[2]);
    let on_node = "sudo quorate doctor";
    let cases: [(Joining, &[&str], &[&str]); 5] = [
        (Joining::Chart, &[DISCARD], &["delete pod/n3"]),
        (Joining::Bitnami, &[remove, DISCARD], &[DISCARD]),
        (Joining::StatefulSet, &[remove, ADD, DISCARD], &[ADD, DISCARD]),
        (Joining::OnNode, &[on_node], &[on_node]),
        (Joining::Unknown, &[], &[]),
    ];
    for (joining, if_damaged, if_removed) in cases {
        assert_eq!(commands(samples::one_down(), crashed(joining, DAMAGED)), if_damaged);
        assert_eq!(commands(without_n3(), crashed(joining, REMOVED)), if_removed);
    }
}

#[test]
fn the_template_changes_only_while_updates_are_paused() {
    let pod = DownPod {
        initial_state: InitialState::NeedsVariable,
        ..crashed(Joining::StatefulSet, REMOVED)
    };
    let steps = |pod| commands(without_n3(), pod);
    assert_eq!(steps(pod.clone()), [PAUSE, SET, ADD, DISCARD, RESUME]);
    assert_eq!(
        steps(DownPod { joining: Joining::Bitnami, ..pod.clone() }),
        [PAUSE, SET, DISCARD, RESUME]
    );
    let edited = [PAUSE, "edit sts/e", ADD, DISCARD, RESUME];
    assert_eq!(steps(DownPod { initial_state: InitialState::NeedsEdit, ..pod.clone() }), edited);
    assert_eq!(steps(DownPod { initial_cluster: vec!["n1".into()], ..pod.clone() }), edited);
    // A rolling update would delete the data of every member.
    assert_eq!(
        steps(DownPod { volume: DataVolume::Ephemeral, ..pod.clone() }),
        [PAUSE, SET, ADD, "delete pod/n3"]
    );
    assert!(steps(DownPod { volume: DataVolume::Other, ..pod }).is_empty());
}

#[test]
fn no_data_is_deleted_unless_all_other_members_serve() {
    let mut nobody = samples::nobody();
    nobody.unmatched_endpoints = without_n3().unmatched_endpoints;
    let mut one_more_down = samples::one_down();
    let mut fourth = samples::member(1);
    fourth.id.0 += 1;
    fourth.name = "n4".into();
    fourth.is_learner = true;
    samples::mark_dead(&mut fourth, Duration::from_secs(60));
    one_more_down.members.push(fourth);
    for cluster in [without_quorum(), nobody, one_more_down] {
        for joining in KINDS {
            for log in [DAMAGED, REMOVED, UNKNOWN_FLAG, ""] {
                let ephemeral = DownPod { volume: DataVolume::Ephemeral, ..crashed(joining, log) };
                let steps = commands(cluster.clone(), ephemeral).join("\n");
                assert!(!steps.contains("delete"), "{joining:?} {log}: {steps}");
                let steps = commands(cluster.clone(), crashed(joining, log)).join("\n");
                assert!(
                    !steps.contains("pvc/") && !steps.contains("member "),
                    "{joining:?} {log}: {steps}"
                );
            }
        }
    }
    let outage = finding(without_quorum(), crashed(Joining::Chart, DAMAGED)).unwrap();
    assert_eq!(outage.severity, Severity::Critical);
    assert_eq!(outage.next_step().unwrap().commands, ["kubectl quorate -n db sts/e recover"]);
}

#[test]
fn the_cause_is_the_only_open_problem() {
    let is_open = |it: &Finding| it.severity < Severity::Info && it.explained_by.is_none();
    for (cluster, log, title) in [
        (samples::one_down(), DAMAGED, "n3 is down: its data is damaged"),
        (without_n3(), REMOVED, "n3 is down: it was removed from the cluster"),
        (
            without_n3(),
            "Error: etcdserver: member not found",
            "n3 is down: it is not in the member list",
        ),
    ] {
        let findings = report(cluster, crashed(Joining::Bitnami, log)).findings;
        assert_eq!(
            Vec::from_iter(findings.into_iter().filter(is_open).map(|it| it.title)),
            [title]
        );
    }
}
