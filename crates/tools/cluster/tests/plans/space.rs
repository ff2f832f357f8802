//! Plans for defragmentation, compaction, NOSPACE recovery and leadership transfer.

use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_cluster::plan::Outcome;
use quorate_observe::Role;
use quorate_proto::etcdserverpb::CompactionRequest;
use testbed::{free_url, programs, thorough};

use super::*;

/// All members are defragmented, the leader last. An etcd leader transfers leadership first. No write fails outside that transfer.
#[tokio::test(flavor = "multi_thread")]
async fn rolling_defragmentation_under_load() {
    for server in both() {
        // An unplanned election would fail writes and change the order of the steps.
        let cluster = start(&server, 3, &["--election-timeout=3000"]);
        let client = client(&cluster).await;
        let snapshot = settled(&client).await;
        let leader = snapshot.leader_member().expect("a leader").name.clone();
        let is_over = Arc::new(AtomicBool::new(false));
        let n_written = Arc::new(AtomicUsize::new(0));
        let writing = tokio::spawn({
            let (client, is_over, n_written) = (client.clone(), is_over.clone(), n_written.clone());
            async move {
                let mut errors = Vec::new();
                while !is_over.load(Ordering::Relaxed) {
                    match put(&client, "load", vec![7; 1000]).await {
                        Ok(_) => _ = n_written.fetch_add(1, Ordering::Relaxed),
                        Err(error) => {
                            errors.push(error);
                            tokio::time::sleep(Duration::from_millis(100)).await;
                        }
                    }
                }
                errors
            }
        });
        while n_written.load(Ordering::Relaxed) <= 10 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let n_before = n_written.load(Ordering::Relaxed);
        let record = done(&client, &Operation::Defragment { members: vec![] }).await;
        let n_meanwhile = n_written.load(Ordering::Relaxed) - n_before;
        is_over.store(true, Ordering::Relaxed);
        let (mut errors, is_etcd) =
            (writing.await.expect("the load ends"), server != programs::server());
        // During a leadership transfer, etcd rejects proposals, and silently drops the one that a follower has just forwarded.
        errors.retain(|error| !(is_etcd && error.to_string().contains("proposal dropped")));
        assert!(errors.len() <= usize::from(is_etcd), "{errors:?}");
        // One write may already have been in flight.
        assert!(n_meanwhile > 1, "{n_meanwhile} writes");
        assert_eq!(record.steps.len(), 3 + usize::from(is_etcd));
        assert!(record.steps.last().expect("steps").what.contains(&leader), "{record:#?}");
        let now = settled(&client).await.leader_member().expect("a leader").name.clone();
        assert_eq!(now != leader, is_etcd);
    }
}

/// A plan does not start when it is stopped, in read-only mode, or with a member down.
#[tokio::test(flavor = "multi_thread")]
async fn refused_and_stopped() {
    let server = programs::server().to_owned();
    let mut cluster = start(&server, 3, &[]);
    let client = client(&cluster).await;
    let snapshot = settled(&client).await;
    let act = Operation::Defragment { members: vec![] };
    let confirmed = plan(&snapshot, &act).confirm().expect("the plan is not blocked");
    let (progress, _progress_rx) = mpsc::channel(100);
    let (_keep, stop) = watch::channel(true);
    let (record, result) = Runner::new(&client).run(confirmed, progress.clone(), stop).await;
    assert!(matches!(result, Err(PlanError::Stopped { number: 1, .. })), "{result:?}");
    assert_eq!(record.steps[0].outcome, Outcome::NotDone);
    let confirmed = plan(&snapshot, &act).confirm().expect("the plan is not blocked");
    let (_keep, stop) = watch::channel(false);
    let read_only = Runner::new(&client).read_only();
    let (record, result) = read_only.run(confirmed, progress, stop).await;
    assert!(matches!(result, Err(PlanError::Blocked { .. })) && record.steps.is_empty());
    cluster.kill(2);
    assert!(plan(&*poll(&client).await, &act).is_blocked());
}

/// Compaction discards the history and keeps the current values.
#[tokio::test(flavor = "multi_thread")]
async fn compaction() {
    for server in both() {
        let cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        for n in 0..5 {
            put(&client, "k", vec![n]).await.expect("a write");
        }
        done(&client, &Operation::Compact { revision: None }).await;
        let old = pb::RangeRequest { key: "k".into(), revision: 2, ..Default::default() };
        let error = client.kv().range(old).await.expect_err("the revision is compacted");
        assert_eq!(error.etcd(), Some(quorate_client::EtcdError::Compacted));
        assert_eq!(client.kv().get("k").await.expect("a read").kvs[0].value[..], [4]);
        let again = plan(&*poll(&client).await, &Operation::Compact { revision: None });
        assert!(again.is_blocked(), "there is no history left to compact");
    }
}

/// With the quota filled by history, the finding's remedy makes writes work again.
#[tokio::test(flavor = "multi_thread")]
async fn nospace_alarm_is_recovered() {
    for server in thorough(both().to_vec(), all().to_vec()) {
        let cluster = start(&server, 3, &["--quota-backend-bytes=16777216"]);
        let client = client(&cluster).await;
        let mut refused = None;
        for _ in 0..400 {
            if let Err(error) = put(&client, "same", vec![7; 100_000]).await {
                refused = Some(error);
                break;
            }
        }
        let refused = refused.unwrap_or_else(|| panic!("{} has no quota", server.display()));
        assert!(refused.message().contains("space"), "{refused}");
        let alarm = finding(&*until(&client, has_alarm).await, "alarm");
        let act = alarm.remedies[0].act.clone().expect("a plan");
        assert_eq!(act, Operation::RecoverNospace, "{}: {alarm:#?}", server.display());
        done(&client, &act).await;
        put(&client, "after", vec![7; 1000]).await.expect("writes succeed again");
        assert_eq!(caught_up(&client).await.alarms.known(), Some(&Vec::new()));
    }
}

/// No client has this request, so it goes to the JSON gateway.
fn raise_nospace(member: &MemberSnapshot) {
    let body = format!(r#"{{"action":"ACTIVATE","alarm":"NOSPACE","memberID":"{}"}}"#, member.id.0);
    let mut gateway =
        std::net::TcpStream::connect(member.client_urls[0].trim_start_matches("http://"))
            .expect("the cluster serves");
    let head = "POST /v3/maintenance/alarm HTTP/1.1\r\nHost: localhost\r\nConnection: close";
    gateway
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .expect("the cluster serves");
    let mut response = String::new();
    gateway.read_to_string(&mut response).expect("the cluster serves");
    assert!(response.contains("NOSPACE"), "{response}");
}

/// Between the plan and its run, another member raises the alarm, and a client compacts.
#[tokio::test(flavor = "multi_thread")]
async fn nospace_that_is_raised_after_the_planning_is_disarmed_too() {
    for server in both() {
        let cluster = start(&server, 3, &[]);
        let client = client(&cluster).await;
        let members = &settled(&client).await.members;
        for act in [Operation::RecoverNospace, Operation::Disarm { member: None }] {
            put(&client, "key", vec![7]).await.unwrap();
            raise_nospace(&members[0]);
            let snapshot = until_allowed(&client, &act).await;
            let confirmed = plan(&snapshot, &act).confirm().unwrap();
            raise_nospace(&members[1]);
            let revision = *snapshot.revision.last().unwrap();
            client.kv().compact(CompactionRequest { revision, physical: true }).await.unwrap();
            confirmed.run(&client, |_, _| ()).await.unwrap();
            put(&client, "key", vec![8]).await.expect("writes succeed again");
        }
    }
}

/// Starts a voter and a learner, and fills the quota of both with history. The snapshot shows the learner as full.
async fn full_voter_and_learner(server: &Path) -> (Cluster, Client, Arc<ClusterSnapshot>) {
    const QUOTA: u64 = 16 << 20;
    let mut cluster = start(server, 1, &[&format!("--quota-backend-bytes={QUOTA}")]);
    let client = client(&cluster).await;
    let voter = settled(&client).await.members[0].peer_urls[0].clone();
    let peer = free_url();
    client.cluster().member_add_learner(vec![peer.clone()]).await.expect("a learner");
    cluster.join(server, "n2", &peer, &format!("n1={voter},n2={peer}"));
    while put(&client, "same", vec![7; 400_000]).await.is_ok() {}
    // The learner applies the writes later than the voter, and reports its new size only after a commit.
    let is_full =
        |member: &MemberSnapshot| member.db_size.known().is_some_and(|&size| size > QUOTA / 10 * 9);
    let is_staged =
        |snapshot: &ClusterSnapshot| has_alarm(snapshot) && snapshot.members.iter().all(is_full);
    let snapshot = until(&client, is_staged).await;
    (cluster, client, snapshot)
}

/// A learner cannot be defragmented. Writes resume anyway, the full learner is reported, and the operator is not
/// advised to delete keys.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nospace_with_a_full_learner() {
    for server in thorough(both().to_vec(), all().to_vec()) {
        let (_cluster, client, _) = full_voter_and_learner(&server).await;
        let record = done(&client, &Operation::RecoverNospace).await;
        let record = format!("{record:#?}");
        assert!(record.contains("learner n2 is close to its quota"), "{record}");
        assert!(!record.to_lowercase().contains("delete keys"), "{record}");
        for _ in 0..10 {
            put(&client, "same", vec![7; 400_000]).await.expect("writes succeed again");
        }
        let snapshot = caught_up(&client).await;
        assert_eq!(snapshot.alarms.known(), Some(&Vec::new()));
        assert_eq!(snapshot.members.len(), if server == programs::server() { 2 } else { 1 });
    }
}

/// The learner still lagged when the plan was made, so the plan does not remove it. It must stop rather than report a
/// recovery that the next write would undo.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nospace_with_a_learner_that_fills_up_after_planning() {
    let server = reference(Version::V3_7_4, "etcd");
    let (_cluster, client, snapshot) = full_voter_and_learner(&server).await;
    let mut lagging = ClusterSnapshot::clone(&snapshot);
    let learner = lagging.members.iter_mut().find(|member| member.is_learner).expect("a learner");
    learner.db_size = quorate_observe::Value::Known(1 << 20);
    let (_, result) = run_on(&client, &lagging, &Operation::RecoverNospace).await;
    let error = result.expect_err("the learner would raise the alarm again").to_string();
    assert!(error.contains("learner n2") && error.contains("member remove"), "{error}");
    done(&client, &Operation::RecoverNospace).await;
    put(&client, "same", vec![7; 400_000]).await.expect("writes succeed again");
}

/// After a compaction, etcd 3.5 still reports the freed pages as in use. The plan must not mistake them for live data.
#[tokio::test(flavor = "multi_thread")]
async fn nospace_after_a_manual_compaction() {
    let cluster =
        start(&reference(Version::V3_5_1, "etcd"), 1, &["--quota-backend-bytes=16777216"]);
    let client = client(&cluster).await;
    while put(&client, "same", vec![7; 100_000]).await.is_ok() {}
    done(&client, &Operation::Compact { revision: None }).await;
    done(&client, &Operation::RecoverNospace).await;
    put(&client, "after", vec![7]).await.expect("writes succeed again");
}

/// The same recovery works when its commands are pasted into a shell in order.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nospace_recovery_from_printed_commands() {
    for server in both() {
        let cluster = start(&server, 1, &["--quota-backend-bytes=16777216"]);
        let client = client(&cluster).await;
        while put(&client, "same", vec![7; 100_000]).await.is_ok() {}
        let recipe = plan(&*poll(&client).await, &Operation::RecoverNospace);
        for step in &recipe.steps {
            shell(&step.command);
        }
        put(&client, "after", vec![7]).await.expect("writes succeed again");
    }
}

/// A transaction of 100 one-kilobyte keys, which pack pages densely.
fn many(n: usize) -> pb::TxnRequest {
    let put = |at: usize| {
        let key = format!("live-{n}-{at}").into();
        let put = pb::PutRequest { key, value: vec![7; 1000].into(), ..Default::default() };
        pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
    };
    pb::TxnRequest { success: (0..100).map(put).collect(), ..Default::default() }
}

/// The quota is refilled with live data until no space can be reclaimed. The recovery plan then stops before it disarms
/// the alarm. After that, the finding no longer proposes the plan, and a new plan is blocked with advice. Once keys are
/// deleted, the recovery succeeds.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_space_to_reclaim() {
    for version in [Version::V3_5_1, Version::V3_7_4] {
        let server = reference(version, "etcd");
        let cluster = start(&server, 1, &["--quota-backend-bytes=16777216"]);
        let client = client(&cluster).await;
        let mut n = 0;
        let alarm = loop {
            while client.kv().txn(many(n)).await.is_ok() {
                n += 1;
            }
            let snapshot = poll(&client).await;
            let report = evaluate(&snapshot, &Thresholds::default());
            let alarm = report.findings.into_iter().find(|finding| finding.rule.name() == "alarm");
            let Some(alarm) = alarm else { continue };
            if alarm.remedies.iter().all(|remedy| remedy.act.is_none()) {
                let refused = plan(&snapshot, &Operation::RecoverNospace)
                    .confirm()
                    .expect_err("no space to reclaim");
                assert!(refused.to_string().contains("no space to reclaim"), "{refused}");
                break alarm;
            }
            if let (_, Err(error)) = run_on(&client, &snapshot, &Operation::RecoverNospace).await {
                assert!(error.to_string().contains("delete keys or raise the quota"), "{error}");
            }
        };
        assert!(alarm.advice.contains("Delete keys or raise the quota"), "{alarm:#?}");
        let half = Operation::Delete {
            key: b"live-1".to_vec(),
            reach: quorate_cluster::plan::KeyScope::One,
            read_at: 0,
            n_keys: 1,
        };
        assert!(!plan(&*poll(&client).await, &half).is_blocked(), "deletes are still allowed");
        for first in 0..=9 {
            let key = format!("live-{first}");
            let range_end = quorate_client::prefix_end(key.as_bytes());
            let request =
                pb::DeleteRangeRequest { key: key.into(), range_end, ..Default::default() };
            client.kv().delete(request).await.expect("deleting is allowed");
        }
        done(&client, &Operation::RecoverNospace).await;
        client.kv().txn(many(0)).await.expect("writes succeed again");
    }
}

/// Leadership moves to the chosen voter.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn leadership() {
    for server in thorough(both().to_vec(), all().to_vec()) {
        let cluster = start(&server, 3, &[]);
        let client = client(&cluster).await;
        let snapshot = settled(&client).await;
        let is_follower = |m: &&MemberSnapshot| m.role.known() == Some(&Role::Follower);
        let to = snapshot.members.iter().find(is_follower).expect("a follower").id;
        done(&client, &Operation::MoveLeader { to }).await;
        assert_eq!(poll(&client).await.leader.known(), Some(&Some(to)));
        let back = snapshot.leader.known().copied().flatten().expect("a leader");
        shell(
            &plan(&*settled(&client).await, &Operation::MoveLeader { to: back }).steps[0].command,
        );
        assert_eq!(settled(&client).await.leader.known(), Some(&Some(back)));
    }
}
