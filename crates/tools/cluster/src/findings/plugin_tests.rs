//! The advice for a user of `kubectl quorate`, who has no shell on a member's host.

use quorate_advice::{Via, Workload};

use super::tests::finding_in;
use super::{Finding, Thresholds, evaluate};
use crate::plan::{Operation, shrink_a_learner};
use quorate_observe::{ClusterSnapshot, samples};

fn of_a_chart(mut cluster: ClusterSnapshot) -> ClusterSnapshot {
    cluster.access.place.via = Via::Plugin(Workload::new(Vec::new(), "db", "sts", "a", true));
    cluster
}

fn first_finding(cluster: &ClusterSnapshot) -> Finding {
    evaluate(cluster, &Thresholds::default()).findings.remove(0)
}

#[test]
fn only_online_commands_use_the_plugin() {
    let mut cluster = of_a_chart(samples::healthy());
    (cluster.members[1].is_learner, cluster.members[2].is_learner) = (true, true);
    let report = serde_json::to_string(&evaluate(&cluster, &Thresholds::default())).unwrap();
    assert!(report.contains("`kubectl quorate -n db sts/a doctor`"), "{report}");
    assert!(!report.contains("quorate ctl"), "{report}");
    assert!(shrink_a_learner(cluster.place()).contains("`quorate ctl defrag --data-dir"));
}

#[test]
fn a_divergent_pod_is_removed_and_left_to_rejoin() {
    let mut cluster = of_a_chart(samples::healthy());
    cluster.audit.data.as_mut().unwrap().result.hashes[2].hash = 5;
    let fix = &first_finding(&cluster).remedies[0];
    assert_eq!(fix.act, Some(Operation::Remove { member: samples::IDS[2] }));
    assert!(!fix.commands.is_empty(), "{fix:?}");
}

#[test]
fn a_volume_is_discarded_only_while_the_pod_can_rejoin() {
    let last_command = |mut cluster: ClusterSnapshot| {
        for member in &mut cluster.members {
            member.peer_urls = vec![format!("https://{}.a:2380", member.name)];
        }
        finding_in(&cluster, "member-up").remedies.pop().unwrap().commands.concat()
    };
    assert_eq!(
        last_command(of_a_chart(samples::one_down())),
        "kubectl -n db delete pvc/data-n3 pod/n3"
    );
    assert_eq!(last_command(of_a_chart(samples::no_quorum())), "kubectl -n db logs n1 -c etcd");
    let outage = first_finding(&of_a_chart(samples::no_quorum()));
    assert_eq!(outage.next_step().unwrap().commands, ["kubectl quorate -n db sts/a recover"]);
}
