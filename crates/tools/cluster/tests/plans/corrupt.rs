//! Recovery from a CORRUPT alarm, where one member's data differs from the rest.

use std::ops::ControlFlow;

use prost::Message as _;
use quorate_cluster::audit::{HASH_TIMEOUT, Method, compare_hashes};
use quorate_observe::{AlarmKind, Value};
use quorate_proto::mvccpb::KeyValue;
use quorate_storage::{Backend, BackendOptions, Batch, Keyspace};
use testbed::{free_url, programs};

use super::membership::run_with_start;
use super::*;

const INTACT_VALUE: &[u8] = b"a-sound-value-that-is-nowhere-else";

/// Changes only the marked value in a stopped member's data, in etcd's or Quorate's format.
fn damage(member: &Path, letter: u8) {
    let file = member.join("member/snap/db");
    if file.exists() {
        let mut bytes = std::fs::read(&file).expect("the database");
        let found: Vec<usize> = (0..bytes.len() - INTACT_VALUE.len())
            .filter(|at| bytes[*at..].starts_with(INTACT_VALUE))
            .collect();
        assert!(!found.is_empty(), "the value is in the file");
        found.iter().for_each(|at| bytes[*at] = letter);
        std::fs::write(&file, bytes).expect("the database");
        return;
    }
    let options = BackendOptions::default();
    let backend = Backend::open(&member.join("member/snap/state"), options).expect("the state");
    let mut rows = Vec::new();
    let visit = &mut |row: &[u8], value: &[u8]| {
        rows.push((bytes::Bytes::copy_from_slice(row), value.to_vec()));
        ControlFlow::Continue(())
    };
    backend.scan(Keyspace::Key, &[], None, visit).expect("rows");
    let mut batch = Batch::housekeeping();
    for (row, value) in rows {
        let mut pair = KeyValue::decode(&value[..]).expect("a row");
        if pair.value[..] == *INTACT_VALUE {
            pair.value = vec![letter].into();
            batch.put(Keyspace::Key, row, pair.encode_to_vec());
        }
    }
    backend.write(batch).expect("written");
    backend.close().expect("closed");
}

/// The corrupt member is identified and replaced, and the alarm is disarmed once all hashes agree. A member whose data
/// matches the others is not removed.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_member_is_replaced() {
    let checks = [
        ["--corrupt-check-time=1s"].as_slice(),
        &["--corrupt-check-time=500ms", "--feature-gates=InitialCorruptCheck=false"],
    ];
    for (server, flags) in both().iter().zip(checks) {
        let mut cluster = start(server, 3, flags);
        let client = client(&cluster).await;
        for n in 0..20 {
            put(&client, &format!("k{n}"), vec![n]).await.expect("a write");
        }
        put(&client, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
        let snapshot = settled(&client).await;
        let odd = snapshot.members.iter().find(|member| member.name == "n3").expect("n3").id;
        cluster.stop(2);
        damage(&cluster.dir().join("n3"), b'A');
        cluster.restart(2);
        let snapshot = until(&client, has_alarm).await;
        let alarms = snapshot.alarms.known().expect("alarms are known");
        assert!(alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt), "{snapshot:#?}");
        let innocent =
            snapshot.members.iter().find(|member| member.id != odd).expect("a healthy member").id;
        let peer = free_url();
        let cure = |member| Operation::RepairMember {
            member,
            name: Some("n4".into()),
            peer_urls: vec![peer.clone()],
        };
        let impact = plan(&snapshot, &cure(odd)).effects.concat();
        assert_eq!(
            impact.contains("pauses each etcd voter"),
            *server != programs::server(),
            "{impact}"
        );
        let (record, refused) = run(&client, &cure(innocent)).await;
        assert!(refused.is_err() && record.steps.len() == 1, "{record:#?}");
        // The step's `etcdctl` equivalent prints each voter's hash.
        assert_eq!(shell(&plan(&snapshot, &cure(odd)).steps[0].command).lines().count(), 3);
        run_with_start(&mut cluster, &client, server, &cure(odd)).await;
        // The disarm is the last step, and each member reports the alarm until it has applied that step.
        let snapshot =
            until(&client, |snapshot| snapshot.alarms.known().is_some_and(Vec::is_empty)).await;
        assert!(snapshot.member(odd).is_none());
        put(&client, "after", vec![1]).await.expect("writes succeed again");
    }
}

/// With three different versions of the data, no member is removed. Once two agree, the third is replaced, although it
/// is the leader and the operator's only endpoint.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn repair_needs_a_majority_and_handles_the_leader() {
    for (server, flags) in both().iter().zip(UNCHECKED) {
        let mut cluster = start(server, 3, flags);
        let all = client(&cluster).await;
        put(&all, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
        let odd = settled(&all).await.members[0].id;
        (0..3).for_each(|at| cluster.stop(at));
        let [n1, n2, saved] = ["n1", "n2", "saved"].map(|name| cluster.dir().join(name));
        shell(&format!("cp -a {} {}", n2.display(), saved.display()));
        let restart = |cluster: &mut Cluster| {
            (0..3).for_each(|at| cluster.start_member(at));
            (0..3).for_each(|at| cluster.wait_until_serving(at));
        };
        damage(&n1, b'A');
        damage(&n2, b'B');
        restart(&mut cluster);
        settled(&all).await;
        let peer_urls = vec![free_url()];
        let repair = Operation::RepairMember { member: odd, name: Some("n4".into()), peer_urls };
        let (record, result) = run(&all, &repair).await;
        let error = result.expect_err("no majority");
        assert!(
            error.to_string().contains("no majority") && error.changed_nothing(),
            "{record:#?}"
        );

        // Roll back only the database. The member replays its log on top of it.
        (0..3).for_each(|at| cluster.stop(at));
        shell(&format!(
            "rm -r {0}/member/snap && cp -a {1}/member/snap {0}/member",
            n2.display(),
            saved.display()
        ));
        restart(&mut cluster);
        if settled(&all).await.leader.known() != Some(&Some(odd)) {
            done(&all, &Operation::MoveLeader { to: odd }).await;
        }
        let only = Client::connect(Config::new([cluster.endpoint(0)])).await.expect("an endpoint");
        // The transfer can end before the third member knows the new leader.
        until_allowed(&only, &repair).await;
        let record = run_with_start(&mut cluster, &only, server, &repair).await;
        assert!(record.steps[1].what.starts_with("transfer leadership"), "{record:#?}");
        let replacement = all.at(&cluster.endpoint(3)).expect("an endpoint");
        assert_eq!(
            replacement.kv().get("marked").await.expect("a read").kvs[0].value,
            INTACT_VALUE
        );
    }
}

/// The repair was interrupted after it had added the learner.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn interrupted_repair_is_resumed() {
    for server in both() {
        let mut cluster = start(&server, 3, &[]);
        let client = client(&cluster).await;
        put(&client, "kept", vec![1]).await.expect("a write");
        let snapshot = settled(&client).await;
        let old = snapshot.members.iter().find(|member| member.name == "n3").expect("n3").id;
        let repair = |member, name: Option<&str>| Operation::RepairMember {
            member,
            name: name.map(str::to_owned),
            peer_urls: Vec::new(),
        };
        done(&client, &Operation::Remove { member: old }).await;
        let peer = free_url();
        add_learner(&cluster, &peer);
        let client = client.at(&cluster.endpoint(0)).expect("an endpoint");
        let snapshot = poll(&client).await;
        let learner = learner_of(&snapshot);
        let unnamed = plan(&snapshot, &repair(learner, None));
        assert!(unnamed.blocking().is_some_and(|check| check.found.contains("--name")));
        let resume = repair(learner, Some("n4"));
        run_with_start(&mut cluster, &client, &server, &resume).await;
        assert!(!settled(&client).await.member(learner).expect("the same member").is_learner);
    }
}

/// Adds the learner `n4` without starting it. Returns its `--initial-cluster`.
pub(super) fn add_learner(cluster: &Cluster, peer: &str) -> String {
    // etcd rejects a new member until the others have been connected for five seconds.
    let output = shell(&format!(
        "for _ in $(seq 30); do etcdctl --endpoints={} member add n4 --learner --peer-urls={peer} && exit; sleep 1; done; false",
        cluster.endpoint(0)
    ));
    let initial = output.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
    initial.expect("the settings are printed").trim_matches('"').to_owned()
}

/// The flags of each of [`both`] that let a damaged member start.
const UNCHECKED: [&[&str]; 2] = [&[], &["--feature-gates=InitialCorruptCheck=false"]];

fn repair(member: MemberId) -> Operation {
    let peer_urls = vec![free_url()];
    Operation::RepairMember { member, name: Some("n5".into()), peer_urls }
}

/// The learner has the voters' revision, so nothing shows that one of its values differs.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_started_learner_is_replaced_and_not_promoted() {
    for (server, flags) in both().iter().zip(UNCHECKED) {
        let mut cluster = start(server, 2, flags);
        let client = client(&cluster).await;
        put(&client, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
        let peer = free_url();
        let initial = add_learner(&cluster, &peer);
        let at = cluster.join(server, "n4", &peer, &initial);
        cluster.stop(at);
        damage(&cluster.dir().join("n4"), b'A');
        cluster.restart(at);
        let snapshot = settled(&client).await;
        let learner = learner_of(&snapshot);
        run_with_start(&mut cluster, &client, server, &repair(learner)).await;
        let after = settled(&client).await;
        assert!(
            after.member(learner).is_none()
                && after.members.iter().all(|member| !member.is_learner)
        );
        let new = client.at(&cluster.endpoint(at + 1)).expect("an endpoint");
        assert_eq!(new.kv().get("marked").await.expect("a read").kvs[0].value, INTACT_VALUE);
    }
}

/// The learner would copy the leader's data, which may be the wrong data.
#[tokio::test(flavor = "multi_thread")]
async fn a_repair_is_not_resumed_while_the_voters_differ() {
    let mut cluster = start(&reference(Version::V3_7_4, "etcd"), 3, &[]);
    let client = client(&cluster).await;
    put(&client, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
    settled(&client).await;
    cluster.stop(2);
    damage(&cluster.dir().join("n3"), b'A');
    cluster.restart(2);
    add_learner(&cluster, &free_url());
    let snapshot = poll(&client).await;
    let learner = learner_of(&snapshot);
    let error = run(&client, &repair(learner)).await.1.expect_err("the voters differ");
    assert!(error.changed_nothing() && error.to_string().contains("Repair n3"), "{error}");
}

/// Overwrites the marked value in place, as a failing disk would. etcd sees the change through its memory map.
fn damage_while_running(member: &Path) {
    use std::os::unix::fs::FileExt as _;
    let path = member.join("member/snap/db");
    // The value reaches the file with the member's next commit.
    let committed = (0..600).find_map(|_| {
        std::thread::sleep(Duration::from_millis(100));
        let bytes = std::fs::read(&path).expect("the database");
        bytes.windows(INTACT_VALUE.len()).any(|window| window == INTACT_VALUE).then_some(bytes)
    });
    let bytes = committed.expect("the value is in the file");
    let file = std::fs::OpenOptions::new().write(true).open(&path).expect("the database");
    for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(INTACT_VALUE)) {
        file.write_all_at(b"A", at as u64).expect("written");
    }
}

/// Every member has stored an equal hash for the current revision, before one of them was damaged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_hash_of_a_compaction_is_not_taken_for_the_current_data() {
    for version in [Version::V3_4_23, Version::V3_6_18, Version::V3_7_4] {
        let cluster = start(&reference(version, "etcd"), 3, &[]);
        let client = client(&cluster).await;
        let revision = put(&client, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
        shell(&format!(
            "etcdctl --endpoints={} compact {revision} --physical",
            cluster.endpoint(0)
        ));
        let mut snapshot = ClusterSnapshot::clone(&*settled(&client).await);
        damage_while_running(&cluster.dir().join("n3"));
        let error = refusal(&client, &repair(snapshot.members[0].id)).await;
        assert!(error.contains("Repair n3"), "{error}");

        // Without metrics, the audit does not know the revision of the compaction.
        snapshot
            .members
            .iter_mut()
            .for_each(|member| member.compact_revision = Value::unknown("404"));
        let found = compare_hashes(&client, &watch::channel(snapshot.into()).1, HASH_TIMEOUT).await;
        assert!(found.hashes.iter().any(|other| other.hash != found.hashes[0].hash), "{found:?}");
    }
}

#[tokio::test]
async fn a_periodic_comparison_spares_the_leader_until_the_followers_disagree() {
    let cluster = start(&reference(Version::V3_7_4, "etcd"), 3, &[]);
    let client = client(&cluster).await;
    put(&client, "marked", INTACT_VALUE.to_vec()).await.expect("a write");
    let snapshot = settled(&client).await;
    let leader = snapshot.leader.last().copied().flatten().expect("a leader");
    let snapshots = watch::channel(snapshot.clone()).1;
    let first = Method::Scan.compare_again(&client, &snapshots, None).await;
    let second = Method::Scan.compare_again(&client, &snapshots, Some(&first)).await;
    assert_eq!((first.hashes.len(), second.hashes.len(), &second.spared), (3, 2, &vec![leader]));

    // A defragmentation commits the write to the file.
    shell(&format!("etcdctl --endpoints={} defrag --cluster", cluster.endpoint(0)));
    let follower = snapshot.members.iter().find(|member| member.id != leader).expect("a follower");
    damage_while_running(&cluster.dir().join(&follower.name));
    let third = Method::Scan.compare_again(&client, &snapshots, Some(&second)).await;
    assert_eq!(third.hashes.len(), 3, "{third:?}");
}
