//! Upgrades a cluster of an earlier release one member at a time, under load.

use super::fixture::{Caller, POLLING, TIMEOUT};
use crate::support::requests::{create, range, watch_of};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use testbed::wait::until;
use testbed::{Cluster, programs};
use tonic::transport::Channel;

/// A member that misses a few dozen entries needs a snapshot.
const FLAGS: [&str; 3] = ["--snapshot-count=20", "--snapshot-catchup-entries=5", "--enable-v2"];
/// Long enough for the leader to stop keeping its log for a stopped member.
const DOWN: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(10);

/// Keys by the revision that wrote them.
type Writes = Arc<Mutex<BTreeMap<i64, Bytes>>>;

/// Connects on first use, and reconnects after a restart.
fn lazy(url: &str) -> Caller {
    let endpoint = Channel::from_shared(url.to_owned()).unwrap();
    Caller::over(endpoint.timeout(Duration::from_secs(10)).connect_lazy())
}

/// Writes new keys through one member, and records those that are acknowledged.
async fn write(caller: Caller, writer: usize, acknowledged: Writes) {
    for n in 0.. {
        let key = Bytes::from(format!("k/{writer}/{n}"));
        let put = pb::PutRequest { key: key.clone(), value: key.clone(), ..Default::default() };
        if let Ok(response) = caller.kv().put(put).await {
            let revision = response.into_inner().header.unwrap().revision;
            assert_eq!(acknowledged.lock().insert(revision, key), None, "revision {revision}");
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Watches all writes, and resumes on the next member whenever the stream ends.
async fn watch(callers: Vec<Caller>, seen: Writes) {
    let mut next = 2;
    for caller in callers.iter().cycle() {
        tokio::time::sleep(RETRY).await;
        let request =
            create(pb::WatchCreateRequest { start_revision: next, ..watch_of("k/", "k0") });
        let requests =
            futures::StreamExt::chain(futures::stream::iter([request]), futures::stream::pending());
        let Ok(stream) = caller.watch().watch(requests).await else { continue };
        let mut stream = stream.into_inner();
        while let Ok(Some(response)) = stream.message().await {
            for kv in response.events.into_iter().filter_map(|event| event.kv) {
                assert_eq!(kv.mod_revision, next, "the watch skipped or repeated a revision");
                seen.lock().insert(next, kv.key);
                next += 1;
            }
            if response.canceled {
                break;
            }
        }
    }
}

async fn write_v2(url: &str) {
    let arguments = ["-sf", "-XPUT", "-dvalue=1", &format!("{url}/v2/keys/a")];
    until("a v2 write", POLLING, async || {
        Command::new("curl").args(arguments).output().unwrap().status.success()
    })
    .await;
}

async fn make_leader(callers: &[Caller], n: usize) {
    let target_id = callers[n].status().await.header.unwrap().member_id;
    until("the leadership transfer", POLLING, async || {
        for caller in callers {
            // Only the leader accepts this.
            let _ = caller.maintenance().move_leader(pb::MoveLeaderRequest { target_id }).await;
        }
        callers[n].status().await.leader == target_id
    })
    .await;
}

/// Stops member `n` while the others acknowledge more writes, and starts it as `program`. Returns whether it installed a
/// snapshot.
async fn restart(cluster: &mut Cluster, n: usize, program: &Path, acknowledged: &Writes) -> bool {
    let process = &mut cluster.members[n].process;
    process.stop(TIMEOUT).unwrap();
    tokio::time::sleep(DOWN).await;
    let enough = acknowledged.lock().len() + 100;
    until("writes with a member down", POLLING, async || acknowledged.lock().len() > enough).await;
    process.set_program(program);
    process.start_and_wait(TIMEOUT).unwrap();
    process.log_text().contains("applying snapshot")
}

/// Restarts member `n` as `program` until it has received a snapshot from `leader` and no other member.
async fn restart_with_snapshot(
    cluster: &mut Cluster,
    (leader, n): (usize, usize),
    program: &Path,
    acknowledged: &Writes,
) {
    let callers: Vec<_> = cluster.client_urls().iter().map(|url| lazy(url)).collect();
    // On a loaded host, an election can intervene.
    for _ in 0..5 {
        make_leader(&callers, leader).await;
        let term = callers[leader].status().await.raft_term;
        let has_installed = restart(cluster, n, program, acknowledged).await;
        if has_installed && callers[n].status().await.raft_term == term {
            return;
        }
    }
    panic!("member {n} received no snapshot from member {leader}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_cluster_upgrades_one_member_at_a_time_under_load() {
    let latest = || testbed::released_dir("quorate-server").join("quorate-server").into();
    let old = std::env::var_os("QUORATE_TEST_OLD_SERVER").unwrap_or_else(latest);
    let (old, new, dir) = (Path::new(&old), programs::server(), tempfile::tempdir().unwrap());
    let mut cluster = Cluster::launch(old, dir.path(), 3, &FLAGS);
    let callers: Vec<_> = cluster.client_urls().iter().map(|url| lazy(url)).collect();
    let (acknowledged, seen) = (Writes::default(), Writes::default());
    let watcher = tokio::spawn(watch(callers.clone(), seen.clone()));
    let writers = callers.iter().enumerate();
    let writers: Vec<_> =
        writers.map(|(n, to)| tokio::spawn(write(to.clone(), n, acknowledged.clone()))).collect();

    // From an old leader to a new follower, and then the other way.
    restart_with_snapshot(&mut cluster, (2, 0), new, &acknowledged).await;
    // 0.4.0 accepts the first v2 write only once the new member has confirmed that it knows the API.
    write_v2(&cluster.client_urls()[2]).await;
    restart_with_snapshot(&mut cluster, (0, 1), old, &acknowledged).await;
    restart(&mut cluster, 1, new, &acknowledged).await;
    // The last old member hands over its leadership as it stops.
    make_leader(&callers, 2).await;
    restart(&mut cluster, 2, new, &acknowledged).await;

    for writer in writers {
        writer.abort();
        assert!(writer.await.unwrap_err().is_cancelled());
    }
    let acknowledged = acknowledged.lock().clone();
    let last = *acknowledged.keys().next_back().unwrap();
    until("the watcher", POLLING, async || {
        assert!(!watcher.is_finished());
        seen.lock().contains_key(&last)
    })
    .await;
    assert_contains(&seen.lock(), &acknowledged);
    let mut hashes = Vec::new();
    for caller in &callers {
        let all = range("k/", "k0");
        let found = until("a read", POLLING, async || caller.kv().range(all.clone()).await).await;
        let found = found.into_inner().kvs.into_iter().map(|kv| (kv.mod_revision, kv.value));
        assert_contains(&found.collect(), &acknowledged);
        let hash = caller.maintenance().hash_kv(pb::HashKvRequest { revision: last }).await;
        hashes.push(hash.unwrap().into_inner().hash);
        assert!(caller.alarms().await.is_empty());
    }
    assert_eq!(hashes, [hashes[0]; 3]);
    println!("{} acknowledged writes", acknowledged.len());
}

fn assert_contains(found: &BTreeMap<i64, Bytes>, expected: &BTreeMap<i64, Bytes>) {
    for (revision, key) in expected {
        assert_eq!(found.get(revision), Some(key), "revision {revision}");
    }
}
