//! A member joins over a slow link while clients write. The snapshot transfer outlasts the leader's normal log
//! retention, yet one snapshot must be enough.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result, ensure};
use quorate_proto::etcdserverpb::MemberAddRequest;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;

use super::sick_minority::keep_serving;
use crate::cluster::{Channel, Cluster, Machine, Settings, call};
use crate::scenario::{self, SHORT_TIMEOUT};
use crate::workload::{self, Clients};
use crate::world::net::{self, NetFault};
use crate::world::random::{between, chance, pick};
use crate::world::{self, now, trace};

/// Milliseconds allowed for catching up: several times what the snapshot and the entries after it take to send.
const CATCH_UP: u64 = 25_000;
/// A member has caught up when it is at most this far behind.
const LAG_MAX_MS: u64 = 300;

pub async fn run() -> Result<()> {
    let mut settings = Settings::steady().with_short_log();
    if chance(30) {
        // The member gets a few large entries instead of a snapshot, so it seems almost caught up.
        settings = settings.with(&["--snapshot-catchup-entries=5000"]);
    }
    let cluster = scenario::start(pick(&[1, 3]), settings).await?;
    let old = cluster.machines();
    for _ in 0..between(16..=24) {
        workload::put_bulk(pick(&old), 16 << 10).await?;
    }
    let mut clients = Clients::start();
    clients.add_bulk_writer(&old, 20 << 10);
    world::sleep(between(0..=1000)).await;
    let link =
        NetFault::Throttle { to: old.len() + 1, bytes_per_second: between(150_000..=300_000) };
    trace::milestone(format!("{link:?}"));
    net::inject(link);
    let new = add(cluster, &old).await?;
    let snapshots = new.snapshots_received.load(Relaxed);
    ensure!(snapshots <= 1, "m{} needed {snapshots} snapshots to catch up", new.number);
    net::repair(link);
    scenario::recovered(cluster).await?;
    scenario::finish(cluster, clients).await
}

/// Adds a member, and waits until it has caught up. The `healthy` members must serve meanwhile.
pub(super) async fn add(
    cluster: &Cluster,
    healthy: &[&'static Machine],
) -> Result<&'static Machine> {
    let request =
        MemberAddRequest { peer_ur_ls: vec!["http://new:2380".to_owned()], is_learner: chance(50) };
    trace::milestone(format!("operator: {request:?}"));
    let mut client = ClusterClient::new(Channel(pick(healthy)));
    let added =
        call(SHORT_TIMEOUT, client.member_add(request)).await.context("cannot add a member")?;
    let id = added.member.context("no member was added")?.id;
    let status = |machine: &Machine| machine.context().map(|context| context.raft.status());
    let catch_up = async {
        let deadline = now() + CATCH_UP;
        loop {
            let committed =
                cluster.leader().and_then(status).context("there is no leader")?.commit_index;
            world::sleep(LAG_MAX_MS).await;
            if cluster
                .machine(id)
                .and_then(status)
                .is_some_and(|new| new.applied_index >= committed)
            {
                return Ok(());
            }
            ensure!(now() < deadline, "a new member did not catch up within {CATCH_UP} ms");
        }
    };
    tokio::select! {
        result = catch_up => result?,
        failed = keep_serving(healthy, 0) => failed?,
    }
    cluster.machine(id).context("the new member has no machine")
}
