//! One member loses some or all of its files while clients write, and is then replaced.
//!
//! The member may refuse to start, exit later or recover. Whatever it does serve is checked with the rest of the history.

use anyhow::{Context, Result};
use quorate_proto::etcdserverpb::MemberRemoveRequest;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;

use super::new_member;
use super::sick_minority::keep_serving;
use crate::cluster::{Channel, Cluster, Machine, Settings, call};
use crate::faults::{ActiveFault, Fault};
use crate::scenario::{self, SHORT_TIMEOUT};
use crate::workload::{self, Clients};
use crate::world::random::{between, chance, pick};
use crate::world::{self, trace};

pub async fn run() -> Result<()> {
    let mut settings = Settings::steady();
    settings.is_restored = chance(50);
    let cluster = scenario::start(3, settings).await?;
    let clients = Clients::start();
    world::sleep(between(200..=2500)).await;

    let mut healthy = cluster.machines();
    let victim = healthy.remove(between(0..=2) as usize);
    let down = ActiveFault::inject(pick(&[Fault::Kill, Fault::PowerLoss]), victim);
    // Raft is not safe if a member that has forgotten its log takes part in an election, so wait for a leader first.
    for machine in &healthy {
        scenario::eventually("the majority did not serve", || async {
            Ok(workload::write_and_read(machine).await?)
        })
        .await?;
    }
    lose_files(cluster, victim)?;
    drop(down);
    tokio::select! {
        () = world::sleep(2500) => {}
        failed = keep_serving(&healthy, 0) => failed?,
    }

    trace::milestone(format!("operator: replace m{}", victim.number));
    victim.retire();
    let mut client = ClusterClient::new(Channel(pick(&healthy)));
    let remove = client.member_remove(MemberRemoveRequest { id: victim.member_id });
    call(SHORT_TIMEOUT, remove).await.context("cannot remove the member")?;
    new_member::add(cluster, &healthy).await?;
    scenario::recovered(cluster).await?;
    scenario::finish(cluster, clients).await
}

fn lose_files(cluster: &Cluster, victim: &Machine) -> Result<()> {
    let database = victim.disk.files_in(&cluster.config.state_path());
    let log = victim.disk.files_in(&cluster.config.wal_path());
    match between(0..=6) {
        0..=1 => victim.lose_files(&database),
        2 => victim.lose_files(&[pick(&database)]),
        3 => victim.lose_files(&log),
        4..=5 => victim.lose_files(&[pick(&log)]),
        _ => victim.lose_directory(),
    }
}
