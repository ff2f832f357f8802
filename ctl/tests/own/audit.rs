//! The limits of what `doctor` and the dashboard can know about a real cluster, and how they report them.

use super::divergence::damage_m3;
use super::doctor::{doctor_until, doctor_with_tls, entry, fill, filled, has_finding, scans};
use crate::lab::{Lab, command, ctl_ok, wait_until_caught_up};
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use quorate_cluster::audit::{AuditOptions, Auditor, Comparison};
use quorate_cluster::findings::{Thresholds, evaluate};
use quorate_observe::{ClusterSnapshot, Collector, CollectorOptions};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;
use testbed::wait::block_until;
use testbed::{Leaf, Process, Version, free_port, programs, reference};

/// Whether the report lists `text` for the `consistency` rule in `list`.
pub(super) fn says(list: &'static str, text: &'static str) -> impl Fn(&Value) -> bool {
    move |report| {
        let mut entries = report[list].as_array().unwrap().iter();
        entries.any(|listed| listed["rule"] == "consistency" && listed.to_string().contains(text))
    }
}

#[test]
fn a_failed_comparison_of_revisions_is_reported() {
    let lab = Lab::etcd(Version::V3_5_1, 3);
    let endpoint = lab.endpoint();
    lab.run_all(&["user add root:secret", "user add app:secret", "auth enable"]);
    let is_reported = says("not_checked", "revisions were not compared");
    let report = doctor_until(&[&endpoint, "--user=app:secret"], is_reported);
    assert!(entry(&report, "passed", "consistency").is_none());
}

/// The first comparison of hashes that an open dashboard makes.
pub(super) async fn dashboard_comparison(client: &Client) -> Comparison {
    let second = Duration::from_secs(1);
    let options = CollectorOptions::new(client.config().clone(), second, second * 5);
    let auditor = Auditor::start(options, &AuditOptions::default());
    let collector = auditor.collector();
    let cluster = collector.wait_until(second * 60, |cluster| cluster.audit.data.is_some()).await;
    cluster.audit.data.clone().unwrap().result
}

/// No member stores the hash of a compaction that overlaps the previous one, and the metrics do not show that.
#[tokio::test]
#[ignore = "long"]
async fn only_one_member_scans_if_the_stored_hashes_are_missing() {
    let (lab, client) = filled(&reference(Version::V3_7_4, "etcd"), 66 << 20).await;
    let now = client.kv().get("any").await.unwrap().header.unwrap().revision;
    for revision in [now - 1, now] {
        client.kv().compact(pb::CompactionRequest { revision, physical: false }).await.unwrap();
    }
    let endpoint = lab.endpoint();
    // Until both compactions have finished, `doctor` expects no stored hash.
    for _ in 0..10 {
        doctor_until(&[&endpoint], says("passed", "3 voters had the same data"));
        if scans(&lab).await > 0 {
            break;
        }
    }
    assert_eq!(scans(&lab).await, 1);
    // Monitoring would repeat that pause on every run.
    check_until(&endpoint, |_, line| line.contains("consistency"));
    assert_eq!(scans(&lab).await, 1);
}

#[tokio::test]
#[ignore = "long"]
async fn a_leaders_wrong_value_is_found_without_a_compaction_and_monitoring_keeps_it() {
    for version in [Version::V3_4_23, Version::V3_7_4] {
        let (mut lab, client) = filled(&reference(version, "etcd"), 86 << 20).await;
        damage_m3(&mut lab);
        let members = client.cluster().member_list().await.unwrap().members;
        let m3 = members.iter().find(|member| member.name == "m3").unwrap().id;
        ctl_ok(&[&lab.all_endpoints(), "move-leader", &format!("{m3:x}")]);
        let endpoint = lab.endpoint();
        for arguments in [&["doctor", &endpoint][..], &["--check", &endpoint, "--timeout=30s"]] {
            block_until("the finding", Duration::from_secs(60), || {
                let output = command(arguments).env("XDG_STATE_HOME", lab.dir()).output().unwrap();
                let text = String::from_utf8(output.stdout).unwrap();
                if text.contains("m3 holds different data") { Ok(()) } else { Err(text) }
            });
        }
        assert_eq!(scans(&lab).await, 0);
    }
}

/// Repeats `quorate --check` until its exit code and its line satisfy `fits`.
fn check_until(endpoint: &str, fits: impl Fn(i32, &str) -> bool) {
    let mut check = Command::new(programs::quorate());
    check.args(["--check", endpoint, "--timeout=30s"]);
    let mut lines = Vec::new();
    for _ in 0..10 {
        // A run that was too slow to compare must not be remembered.
        let state = tempfile::tempdir().unwrap();
        let output = check.env("XDG_STATE_HOME", state.path()).output().unwrap();
        let line = String::from_utf8(output.stdout).unwrap();
        if fits(output.status.code().unwrap(), &line) {
            return;
        }
        lines.push(line);
    }
    panic!("{lines:#?}");
}

#[tokio::test]
#[ignore = "long"]
async fn check_finds_different_data_in_a_large_quorate_cluster() {
    // Quorate would detect damage to its own files, so the members are migrated with the difference.
    let (mut lab, client) = filled(&reference(Version::V3_7_4, "etcd"), 8 << 20).await;
    // The migration compares the last 1,000 revisions with the WAL, and would reject a difference among them.
    let kv = client.kv();
    for _ in 0..11 {
        let put = pb::PutRequest { key: "later".into(), ..Default::default() };
        futures::future::try_join_all((0..100).map(|_| kv.put(put.clone()))).await.unwrap();
    }
    wait_until_caught_up(&lab.cluster.client_urls());
    damage_m3(&mut lab);
    lab.cluster.kill(&[0, 1, 2]);
    for member in &mut lab.cluster.members {
        member.process.set_program(programs::server());
        member.process.add_argument("--feature-gates=InitialCorruptCheck=false");
    }
    lab.cluster.start_again(&[0, 1, 2]);
    let endpoint = lab.endpoint();
    // The same data is smaller in Quorate than in etcd, so it is written after the migration.
    fill(&client, 72 << 20).await;
    check_until(&endpoint, |code, line| code == 2 && line.contains("m3 holds different data"));
    assert!(client.maintenance().status().await.unwrap().db_size_in_use > 64 << 20);
}

/// Until the next log entry, the member reports the applied index from before the snapshot. `doctor` adds an entry
/// at once, but an open dashboard only after a minute.
#[tokio::test]
#[ignore = "long"]
async fn a_member_that_installed_a_snapshot_is_not_stalled() {
    let program = reference(Version::V3_6_18, "etcd");
    let extra = ["--snapshot-count=20", "--snapshot-catchup-entries=5"];
    let lab = Lab::start(&program, 3, &extra);
    let urls = lab.cluster.client_urls();
    let connect = |at: usize| Client::connect(Config::new([urls[at].clone()]));
    let (first, third) = (connect(0).await.unwrap(), connect(2).await.unwrap());
    let status = first.maintenance().status().await.unwrap();
    let id = format!("{:x}", status.header.unwrap().member_id);
    ctl_ok(&["--endpoints", &urls.join(","), "move-leader", &id]);
    let second = Duration::from_secs(1);
    let dashboard =
        Collector::start(CollectorOptions::new(first.config().clone(), second, second * 5));
    dashboard.wait_until(second * 60, |cluster| cluster.is_committing.known().is_some()).await;
    lab.cluster.members[2].pause();
    // More than the messages that can be in flight, so that the member cannot catch up from the log.
    for _ in 0..70 {
        let put = pb::PutRequest { key: "key".into(), ..Default::default() };
        let kv = first.kv();
        futures::future::try_join_all((0..100).map(|_| kv.put(put.clone()))).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(6)).await;
    lab.cluster.members[2].resume();
    let rules = ["stall", "member-lag"];
    let has_caught_up = |cluster: &ClusterSnapshot| {
        let passed = evaluate(cluster, &Thresholds::default()).passed;
        cluster.members.iter().all(|member| member.applied_index.known() > Some(&7000))
            && rules.iter().all(|rule| passed.iter().any(|passed| passed.rule.name() == *rule))
    };
    let seen = dashboard.wait_until(second * 45, has_caught_up).await;
    assert!(has_caught_up(&seen), "{:#?}", evaluate(&seen, &Thresholds::default()));
    let status = third.maintenance().status().await.unwrap();
    assert!(status.raft_applied_index + 1000 < status.raft_index, "not staged: {status:?}");
    doctor_until(&[&lab.endpoint()], |report| {
        rules.iter().all(|rule| entry(report, "passed", rule).is_some())
    });
}

#[test]
fn certificates_are_not_read_through_a_local_gateway() {
    let etcd = reference(Version::V3_7_4, "etcd");
    let (lab, pki) = Lab::with_tls(&etcd);
    let address = format!("127.0.0.1:{}", free_port());
    let endpoints = lab.all_endpoints();
    let arguments =
        ["gateway".into(), "start".into(), endpoints, format!("--listen-addr={address}")];
    let mut gateway = Process::new("gateway", lab.dir(), &etcd, &arguments);
    gateway.start().unwrap();
    let url = format!("https://{address}");
    let report =
        doctor_with_tls(&url, &pki, |report| entry(report, "passed", "certificate").is_some());
    let found = report["audit"]["certificates"]["result"]["found"].as_array().unwrap();
    for member in report["members"].as_array().unwrap() {
        let own = found.iter().find(|certificate| {
            certificate["role"] == "server" && certificate["member"] == member["id"]
        });
        assert_eq!(own.unwrap()["source"], member["client_urls"][0]);
    }
}

#[test]
#[ignore = "long"]
fn missing_key_usages_are_reported() {
    let (mut lab, pki) = Lab::with_tls(&reference(Version::V3_7_4, "etcd"));
    let issue =
        |file, serves, calls| pki.issue(&Leaf { file, serves, calls, ..Leaf::default() }).unwrap();
    let (only_client, only_server) =
        (issue("only-client", false, true), issue("only-server", true, false));
    let changes = [only_client.server_flags(&pki, ""), only_server.server_flags(&pki, "peer-")];
    for (member, change) in lab.cluster.members[1..].iter_mut().zip(changes) {
        member.kill();
        change.iter().for_each(|flag| member.process.add_argument(flag));
        member.start();
    }
    let report = doctor_with_tls(&lab.url, &pki, |report| {
        has_finding(report, "certificate", "server certificate of m2 lacks a key usage")
            && has_finding(report, "certificate", "peer certificate of m3 lacks a key usage")
    });
    let findings = report["findings"].to_string();
    assert!(findings.contains("not allow serverAuth") && findings.contains("not allow clientAuth"));
}

#[test]
#[ignore = "long"]
fn both_tools_take_the_raft_timeouts() {
    let lab = Lab::etcd(Version::V3_7_4, 3);
    let endpoint = lab.endpoint();
    let url = &lab.url;
    let flags = [&*endpoint, "--heartbeat-interval=250", "--election-timeout=2500"];
    let is_tuned =
        |report: &Value| report.to_string().contains("is 250 ms and the election timeout 2500 ms");
    doctor_until(&flags, is_tuned);
    let config = lab.dir().join("dashboard.yaml");
    let profile =
        format!("{{endpoints: '{url}', heartbeat-interval: 250, election-timeout: 2500}}");
    std::fs::write(&config, format!("profiles: {{tuned: {profile}}}")).unwrap();
    for flags in [&flags[..], &["--profile=tuned"]] {
        let mut dashboard = Command::new(programs::quorate());
        dashboard.args(flags).arg("--output=json").arg("--config").arg(&config);
        let mut report = || serde_json::from_slice(&dashboard.output().unwrap().stdout).unwrap();
        assert!((0..5).any(|_| is_tuned(&report())), "{flags:?}");
    }
}
