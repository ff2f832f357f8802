//! Checks the advice for alarms and for diverged data, which operators follow literally.

use std::time::Duration;

use super::tests::{add_learner, finding, finding_in, found};
use super::*;
use crate::plan::{self, Operation};
use quorate_observe::samples::{self, IDS};
use quorate_observe::{
    Alarm, AlarmKind, ClusterSnapshot, Dated, Fault, KeyUsage, MemberId, MemberState, PrefixSize,
    Value,
};

const DISARM: &str = "alarm disarm --guarded";
const REMOVE_4: &str = "member remove 4 --guarded";

/// Each remedy's commands without the program and its endpoints, or `blocked`.
fn offered(finding: &Finding) -> Vec<&str> {
    let first = finding.remedies.iter().map(|remedy| remedy.commands.first());
    first
        .map(|line| line.map_or("blocked", |command| command.splitn(4, ' ').last().unwrap()))
        .collect()
}

/// Raises CORRUPT in a cluster whose voters were just compared.
fn corrupt(cluster: &mut ClusterSnapshot, member: MemberId) {
    cluster.alarms = Value::Known(vec![Alarm { member, kind: AlarmKind::Corrupt }]);
    cluster.audit.data.as_mut().unwrap().at = cluster.at;
}

#[test]
fn every_learner_is_removed_before_voters_that_differ() {
    for (hashes, then) in [([1, 1, 2], "blocked"), ([1, 2, 3], "snapshot save")] {
        for rule in ["consistency", "alarm"] {
            let finding = finding(rule, |s| {
                corrupt(s, IDS[0]);
                let found = &mut s.audit.data.as_mut().unwrap().result.hashes;
                found.iter_mut().zip(hashes).for_each(|(entry, hash)| entry.hash = hash);
                (4..=5).for_each(|n| add_learner(s, n));
            });
            let offered = offered(&finding);
            assert_eq!(offered[..2], [REMOVE_4, "member remove 5 --guarded"], "{finding:#?}");
            assert!(offered[2].starts_with(then), "{finding:#?}");
        }
    }
}

#[test]
fn a_learner_is_not_kept_for_promotion_while_the_voters_differ() {
    let finding = finding("learner", |s| {
        s.audit.data.as_mut().unwrap().result.hashes[0].hash = 5;
        add_learner(s, 4);
    });
    assert_eq!(offered(&finding), [REMOVE_4]);
}

#[test]
fn a_blocked_repair_is_not_offered_for_resuming() {
    let finding = finding("member-started", |s| {
        *s = samples::one_down();
        add_learner(s, 4);
        s.members[3].state = MemberState::NeverStarted;
    });
    let resume = &finding.remedies[1];
    assert!(resume.commands.is_empty() && resume.title.to_string().contains("n3"), "{resume:?}");
}

#[test]
fn a_corrupt_alarm_is_only_disarmed_if_no_voter_differs() {
    for named in [IDS[0], MemberId(0), MemberId(9)] {
        for n_voters in 1..=3 {
            let finding = finding("alarm", |s| {
                corrupt(s, named);
                s.members.truncate(n_voters);
            });
            assert_eq!(offered(&finding), [DISARM], "{finding:#?}");
            let (fact, doubt) = match n_voters {
                1 => ("only one voter", "not verified"),
                _ => ("had the same data", "do not prove"),
            };
            assert!(finding.evidence.contains(fact) && finding.advice.contains(doubt));
        }
    }
}

#[test]
fn old_or_partial_agreement_does_not_explain_a_corrupt_alarm() {
    let with = |change: fn(&mut ClusterSnapshot)| {
        let finding = finding("alarm", |s| {
            corrupt(s, IDS[0]);
            change(s);
        });
        assert!(finding.advice.contains("--force-hashes"), "{finding:#?}");
        offered(&finding).join("; ")
    };
    let both = format!("repair {} --guarded; {DISARM}", IDS[0]);
    assert_eq!(with(|s| s.audit.data = None), both);
    assert_eq!(with(|s| s.at += Duration::from_secs(600)), both);
    assert_eq!(with(|s| s.audit.data.as_mut().unwrap().result.stored_at = Some(s.at)), both);
    let down = with(|s| samples::mark_dead(&mut s.members[2], Duration::from_secs(9)));
    assert_eq!(down, "blocked; blocked");
}

#[test]
fn a_learner_may_be_the_cause_of_a_corrupt_alarm() {
    use plan::Verdict::{Blocks, Warns};
    for (named, disarm, verdict) in [(MemberId(4), "blocked", Blocks), (IDS[0], DISARM, Warns)] {
        let mut cluster = samples::healthy();
        corrupt(&mut cluster, named);
        add_learner(&mut cluster, 4);
        assert_eq!(offered(&finding_in(&cluster, "alarm")), [REMOVE_4, disarm]);
        assert_eq!(offered(&finding_in(&cluster, "learner")), [REMOVE_4]);
        assert!(plan::member_promote(&cluster, MemberId(4)).is_blocked());
        let disarm = plan::plan(&cluster, &Operation::Disarm { member: None });
        let check = disarm.checks.iter().find(|check| check.found.contains("member remove 4"));
        assert_eq!(check.unwrap().verdict, verdict);
        assert!(disarm.effects[0].contains("compared only when the plan runs"));
    }
}

#[test]
fn an_alarm_says_that_its_member_was_removed() {
    let mut cluster = samples::healthy();
    corrupt(&mut cluster, MemberId(9));
    assert_eq!(finding_in(&cluster, "alarm").title, "alarm CORRUPT on removed member 9");
    let steps = plan::plan(&cluster, &Operation::Disarm { member: None }).steps;
    assert_eq!(steps[1].what, "disarm CORRUPT on removed member 9");
}

/// The findings about the dead voter and about the learner must not contradict each other.
#[test]
fn only_a_learner_with_room_is_promoted() {
    let mut cluster = samples::one_down();
    add_learner(&mut cluster, 4);
    let replace = |cluster: &_| finding_in(cluster, "member-up").remedies[1].title.to_string();
    assert_eq!(offered(&finding_in(&cluster, "learner")), ["member promote 4 --guarded"]);
    assert!(replace(&cluster).contains("learner: promote or remove it first"));
    cluster.members[3].db_size = cluster.members[3].db_quota.clone();
    let learner = finding_in(&cluster, "learner");
    assert!(learner.remedies.is_empty() && learner.advice.contains("--data-dir"), "{learner:#?}");
    assert!(replace(&cluster).contains("learner: remove it first"));
}

#[test]
fn without_quorum_nospace_waits_for_a_restart() {
    let finding = finding("alarm", |s| {
        *s = samples::nospace();
        for at in [0, 2] {
            samples::mark_dead(&mut s.members[at], Duration::from_secs(9));
        }
        s.is_serving = Value::Known(false);
    });
    assert!(finding.advice.starts_with("Restart n1, n3 "), "{finding:#?}");
    assert_eq!(offered(&finding), ["blocked"]);
}

/// NOSPACE with a quota of 8 MiB and no history.
fn no_space(size: u64, in_use: u64) -> Finding {
    finding("alarm", |s| {
        *s = samples::nospace();
        for member in &mut s.members {
            (member.db_size, member.db_in_use) = (Value::Known(size), Value::Known(in_use));
            member.db_quota = Value::Known(8 << 20);
            member.compact_revision = s.revision.clone();
        }
    })
}

/// The limit of 7,549,747 bytes lies between the size in use and the size of the file.
#[test]
fn a_defragmented_file_at_the_limit_is_not_defragmented_again() {
    let finding = no_space(7_557_120, 7_540_736);
    assert!(finding.advice.contains("Delete keys or raise the quota"), "{finding:#?}");
    assert!(finding.remedies.iter().all(|remedy| remedy.act.is_none()));
    assert_eq!(offered(&no_space(8_400_000, 7_540_736))[0], "alarm disarm --reclaim --guarded");
    let doubtful = format!("{:?}", no_space(8_400_000, 7_900_000));
    assert_eq!(doubtful.matches("frees too little").count(), 1, "{doubtful}");
}

#[test]
fn a_database_that_has_room_again_is_not_defragmented() {
    let finding = no_space(568 << 10, 489 << 10);
    assert!(finding.evidence.contains("has room again (database 568 KiB"), "{finding:#?}");
    assert_eq!(offered(&finding), [DISARM]);
}

#[test]
fn a_full_learner_is_not_said_to_have_room() {
    let finding = finding("alarm", |s| {
        add_learner(s, 4);
        s.members[3].db_quota = s.members[3].db_size.clone();
        s.alarms = Value::Known(vec![Alarm { member: MemberId(4), kind: AlarmKind::Nospace }]);
    });
    assert!(finding.evidence.starts_with("the serving voters have room"), "{finding:#?}");
}

#[test]
fn nospace_can_be_recovered_without_a_partitioned_voter() {
    let mut cluster = samples::nospace();
    cluster.members[2].state = MemberState::Impaired { fault: Fault::NoLeader };
    let alarm = finding_in(&cluster, "alarm");
    assert!(alarm.advice.starts_with("Reconnect n3 "), "{alarm:#?}");
    let reclaim = alarm.remedies.last().expect("a remedy");
    let n_defragmented =
        reclaim.commands.iter().filter(|command| command.ends_with(" defrag")).count();
    assert_eq!(n_defragmented, 2, "{reclaim:#?}");
    cluster.members[..2].iter_mut().for_each(|voter| voter.db_size = Value::Known(1 << 20));
    assert_eq!(offered(&finding_in(&cluster, "alarm")), [DISARM]);
}

#[test]
fn a_cluster_without_a_leader_is_not_said_to_have_quorum() {
    let mut cluster = samples::one_down();
    (cluster.leader, cluster.is_serving) = (Value::Known(None), Value::Known(false));
    assert_eq!(found(|s| *s = cluster.clone()), ["critical leader", "warning member-up"]);
    assert_eq!(cluster.reachability().headline().unwrap(), "2 of 3 alive, 2 needed");
}

#[test]
fn the_alarm_of_a_replaced_cluster_is_explained_once_and_not_as_corruption() {
    let mut cluster = samples::healthy();
    corrupt(&mut cluster, MemberId(Alarm::REPLACED.member_id));
    let report = super::tests::report(|s| s.clone_from(&cluster));
    let [finding] = &report.findings[..] else { panic!("{report:#?}") };
    assert_eq!((finding.rule, finding.severity), (Rule::OneCluster, Severity::Critical));
    let commands = Vec::from_iter(finding.remedies.iter().flat_map(|remedy| &remedy.commands));
    let [forward, back, by_hand] = commands[..] else { panic!("{finding:#?}") };
    assert!(forward.contains("rejoin") && back.contains("recover --undo"), "{finding:#?}");
    assert!(by_hand.contains("alarm disarm"), "{finding:#?}");
}

#[test]
fn a_guarded_disarm_does_not_revive_a_replaced_cluster() {
    let mut cluster = samples::healthy();
    corrupt(&mut cluster, MemberId(Alarm::REPLACED.member_id));
    let disarm = plan::plan(&cluster, &Operation::Disarm { member: None });
    let check = disarm.blocking().expect("a blocked plan");
    assert!(check.found.contains("a recovery has replaced this cluster"), "{check:#?}");
}

#[test]
fn keys_are_read_only_when_space_is_short() {
    assert!(is_short_of_space(&samples::nospace()));
    let mut cluster = samples::healthy();
    cluster.members[0].db_size = Value::Known(1900 << 20);
    assert!(!is_short_of_space(&cluster));
    cluster.members[0].db_in_use = Value::Known(1900 << 20);
    assert!(is_short_of_space(&cluster));
}

#[test]
fn a_full_database_names_what_fills_it() {
    let usage = |bytes| KeyUsage {
        bytes,
        prefixes: vec![PrefixSize { prefix: "/events/".into(), bytes }],
        most_written: Some(("/lock".into(), 9000)),
    };
    let mut nearly_full = samples::healthy();
    nearly_full.members[0].db_size = Value::Known(1900 << 20);
    for (rule, mut cluster) in [("alarm", samples::nospace()), ("quota", nearly_full)] {
        for (result, expected) in [
            (Ok(usage(800 << 20)), "; /events/ holds 800 MiB of the 800 MiB of current keys"),
            (Ok(usage(20 << 10)), "only 20 KiB, and /lock was written most often (9000 times)"),
            (
                Err("permission denied".to_owned()),
                "; the keys were not measured: permission denied",
            ),
        ] {
            cluster.audit.key_usage = Some(Dated { at: cluster.at, result });
            let found = finding_in(&cluster, rule);
            assert!(found.evidence.ends_with(expected), "{found:#?}");
        }
        let found = finding_in(&cluster, rule);
        let n_offers = offered(&found).into_iter().filter(|it| it.ends_with("du")).count();
        assert_eq!(n_offers, 1, "{found:#?}");
    }
}
