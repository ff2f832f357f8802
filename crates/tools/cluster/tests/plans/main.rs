//! Runs every plan on real members of etcd 3.4.23, 3.5.1, 3.7.4 and Quorate: to completion, blocked, and stopped
//! between steps. Also checks that the printed commands have the same effect in a shell.

mod advice;
mod balancer;
mod corrupt;
mod data;
mod inactive_peer;
mod lost_response;
mod membership;
mod reconcile;
mod space;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use quorate_cluster::findings::{Finding, Thresholds, evaluate};
use quorate_cluster::plan::{AuditRecord, Operation, PlanError, Progress, Runner, plan};
use quorate_observe::{ClusterSnapshot, Collector, MemberId, MemberSnapshot, MemberState};
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, programs, reference};
use tokio::sync::{mpsc, watch};

/// The snapshot timeout, allowing for a busy host.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(20);

/// The newest etcd, and Quorate.
fn both() -> [PathBuf; 2] {
    [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()]
}

/// Every server that the plans must support.
fn all() -> [PathBuf; 4] {
    let etcd = [Version::V3_4_23, Version::V3_5_1, Version::V3_7_4];
    let [a, b, c] = etcd.map(|version| reference(version, "etcd"));
    [a, b, c, programs::server().to_owned()]
}

fn start(server: &Path, n_members: usize, flags: &[&str]) -> Cluster {
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    Cluster::start_as(Setup { server: server.to_owned(), n_members, flags })
}

async fn client(cluster: &Cluster) -> Client {
    Client::connect(Config::new(cluster.endpoints())).await.expect("endpoints")
}

/// Waits until every member is healthy, and returns that snapshot.
async fn settled(client: &Client) -> Arc<ClusterSnapshot> {
    let is_up = |member: &MemberSnapshot| member.state == MemberState::Healthy;
    until(client, |snapshot| !snapshot.members.is_empty() && snapshot.members.iter().all(is_up))
        .await
}

async fn poll(client: &Client) -> Arc<ClusterSnapshot> {
    Collector::poll_once(client.config().clone(), SNAPSHOT_TIMEOUT).await
}

async fn until(client: &Client, holds: impl Fn(&ClusterSnapshot) -> bool) -> Arc<ClusterSnapshot> {
    for _ in 0..600 {
        let snapshot = poll(client).await;
        if holds(&snapshot) {
            return snapshot;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the condition never holds: {:#?}", poll(client).await);
}

/// Waits until every responding member has applied all that is committed now, and returns that snapshot.
async fn caught_up(client: &Client) -> Arc<ClusterSnapshot> {
    let now = poll(client).await;
    let committed = now.members.iter().filter_map(|member| member.commit_index.known()).max();
    let committed = *committed.expect("a member responds");
    until(client, |snapshot| {
        let mut applied = snapshot.members.iter().filter_map(|member| member.applied_index.known());
        !snapshot.members.is_empty() && applied.all(|index| *index >= committed)
    })
    .await
}

fn has_alarm(snapshot: &ClusterSnapshot) -> bool {
    snapshot.alarms.known().is_some_and(|alarms| !alarms.is_empty())
}

fn learner_of(snapshot: &ClusterSnapshot) -> MemberId {
    snapshot.members.iter().find(|member| member.is_learner).expect("a learner").id
}

fn finding(snapshot: &ClusterSnapshot, rule: &str) -> Finding {
    let report = evaluate(snapshot, &Thresholds::default());
    let found = report.findings.iter().find(|finding| finding.rule.name() == rule);
    found.unwrap_or_else(|| panic!("no {rule} finding: {report:#?}")).clone()
}

async fn until_allowed(client: &Client, act: &Operation) -> Arc<ClusterSnapshot> {
    until(client, |snapshot| !plan(snapshot, act).is_blocked()).await
}

/// Plans the action on a fresh snapshot and runs it.
async fn run(client: &Client, act: &Operation) -> (AuditRecord, Result<(), PlanError>) {
    run_on(client, &*poll(client).await, act).await
}

async fn run_on(
    client: &Client,
    cluster: &ClusterSnapshot,
    act: &Operation,
) -> (AuditRecord, Result<(), PlanError>) {
    let plan = plan(cluster, act);
    let confirmed = plan.clone().confirm().unwrap_or_else(|error| panic!("{error}: {plan:#?}"));
    let (progress, mut progress_rx) = mpsc::channel(1_000);
    let (_keep, stop) = watch::channel(false);
    let result = Runner::new(client).run(confirmed, progress, stop).await;
    let mut begun = 0;
    while let Ok(progress) = progress_rx.try_recv() {
        begun += usize::from(matches!(progress, Progress::Begun { .. }));
    }
    if result.1.is_ok() {
        assert_eq!(begun, plan.steps.len(), "each step is reported once");
        assert_eq!(result.0.steps.len(), plan.steps.len());
    }
    result
}

async fn done(client: &Client, act: &Operation) -> AuditRecord {
    let (record, result) = run(client, act).await;
    if let Err(error) = result {
        panic!("{error}\n{record:#?}");
    }
    record
}

/// The error of a plan that passes its checks, and then fails.
async fn refusal(client: &Client, act: &Operation) -> String {
    run(client, act).await.1.expect_err("the plan fails").to_string()
}

/// Runs a command as an operator would after pasting it.
fn shell(line: &str) -> String {
    let etcdctl = reference(Version::V3_7_4, "etcdctl");
    let dir = etcdctl.parent().expect("a directory").display().to_string();
    let path = format!("{dir}:{}", programs::path());
    testbed::output(Command::new("bash").args(["-c", line]).env("PATH", path)).expect(line)
}

async fn put(
    client: &Client,
    key: &str,
    value: Vec<u8>,
) -> Result<i64, quorate_client::ClientError> {
    let request =
        pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    Ok(client.kv().put(request).await?.header.unwrap_or_default().revision)
}
