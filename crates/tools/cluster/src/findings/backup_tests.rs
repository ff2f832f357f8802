//! Checks the rules about backups, and about a cluster that a recovery has replaced.

use std::time::Duration;

use quorate_host::examination::BackupService;

use super::tests::{backup_status, found, report};
use crate::audit::BackupStatus;
use quorate_observe::{ClusterId, ClusterSnapshot, OtherHost, Value, samples};

#[test]
fn age_of_the_last_backup() {
    let with = |hours: Option<u64>, is_agent_healthy| {
        let last_success = hours.map(|hours| samples::moment() - Duration::from_hours(hours));
        let status = BackupStatus {
            source: "a".into(),
            last_success,
            is_agent_healthy,
            ..BackupStatus::default()
        };
        found(|s| s.audit.backup.as_mut().unwrap().result = Ok(status))
    };
    assert!(with(Some(25), None).is_empty());
    assert_eq!(with(Some(27), Some(false)), ["warning backup"]);
    assert_eq!(with(None, None), ["warning backup"]);
    assert!(with(Some(100), Some(true)).is_empty(), "a weekly schedule");
    assert_eq!(with(Some(1), Some(false)), ["warning backup"]);
    let warned = found(|s| backup_status(s).warning = Some("a store".into()));
    assert_eq!(warned, ["warning backup"]);
}

#[test]
fn an_unhealthy_agent_may_not_know_the_newest_backup() {
    let report = report(|s| backup_status(s).is_agent_healthy = Some(false));
    let title = "the backup agent is unhealthy; the last backup that it knows of is 12m old";
    assert_eq!(report.findings[0].title, title);
}

#[test]
fn the_agents_report_of_two_clusters_is_one_critical_finding_on_either_side() {
    let own_id = samples::healthy().cluster_id.last().unwrap().to_string();
    let with = |old_id: &str, current_id: &str| {
        let two = quorate_observe::agent_json::TwoClusters {
            old_id: old_id.into(),
            current_id: current_id.into(),
            current_endpoint: Some("http://192.0.2.9:2379".into()),
        };
        report(|s| backup_status(s).two_clusters = Some(two))
    };
    for (report, evidence) in [
        (with(&own_id, "7"), "is the old one; the current one is 7 at http://192.0.2.9:2379"),
        (with("7", &own_id), "is the current one; the old one is 7"),
    ] {
        let [finding] = &report.findings[..] else { panic!("{report:#?}") };
        assert_eq!(finding.severity, super::Severity::Critical);
        assert!(format!("{finding:?}").contains(evidence), "{finding:?}");
        assert!(finding.next_step().unwrap().commands[0].contains(" rejoin"), "{finding:?}");
    }
    assert!(with("7", "8").findings.is_empty());
}

#[test]
fn both_sides_of_a_recovery_are_one_finding_over_ssh() {
    let mut current = samples::healthy();
    current.cluster_id = Value::Known(ClusterId(7));
    current.audit.former_members = vec!["http://192.0.2.1:2379".into()];
    let two = quorate_observe::agent_json::TwoClusters {
        old_id: samples::healthy().cluster_id.last().unwrap().to_string(),
        current_id: "7".into(),
        current_endpoint: Some("http://192.0.2.9:2379".into()),
    };
    for (reported, evidence) in
        [(Some(two), "the cluster shown is the old one"), (None, "cluster 7 is the current one")]
    {
        let view = Some(Box::new(current.clone()));
        let report = report(|s| {
            backup_status(s).two_clusters = reported;
            s.audit.other_hosts = vec![OtherHost { name: Some("new".into()), view, failure: None }];
        });
        let [finding] = &report.findings[..] else { panic!("{report:#?}") };
        assert!(finding.evidence.starts_with(evidence), "{finding:#?}");
        let [forward, back] = &finding.remedies[..] else { panic!("{finding:#?}") };
        assert!(forward.commands[0].contains(" rejoin"), "{finding:#?}");
        assert!(back.commands[0].contains(" recover --undo"), "{finding:#?}");
        assert!(forward.title.hosts.is_none() && back.title.hosts.is_none(), "{finding:#?}");
    }
}

#[test]
fn a_stopped_service_that_left_its_status_is_started() {
    let report = report(|s| {
        s.audit.host.get_or_insert_default().backup_service = BackupService::Down;
        backup_status(s).is_agent_healthy = Some(false);
    });
    assert_eq!(report.findings[0].next_step().unwrap().title.to_string(), "start it");
}

#[test]
fn a_host_without_an_agent_is_one_note_unless_it_is_down() {
    let lack = |s: &mut ClusterSnapshot| {
        backup_status(s).members_without_agent = vec!["n2".into(), "n3".into()];
    };
    let title = "no backup agent is known on the host of n2, n3";
    assert_eq!(found(lack), ["info backup"]);
    assert_eq!(report(lack).findings[0].title, title);

    let mut view = samples::healthy();
    lack(&mut view);
    let over_ssh = report(|s| {
        s.audit.backup = None;
        let view = Some(Box::new(view));
        s.audit.other_hosts = vec![OtherHost { name: Some("n1".into()), view, failure: None }];
    });
    assert_eq!(Vec::from_iter(over_ssh.findings.iter().map(|it| it.title.as_str())), [title]);

    let one_down = report(|s| {
        *s = samples::one_down();
        lack(s);
    });
    assert!(one_down.findings.iter().any(|it| it.title.ends_with("on the host of n2")));
}
