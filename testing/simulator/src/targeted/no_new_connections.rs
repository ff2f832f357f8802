//! Members that are connected must survive changes of leader while no new connection can be opened.

use anyhow::{Context, Result};
use futures::TryFutureExt;

use crate::cluster::{ELECTION, Settings};
use crate::faults::{ActiveFault, Fault};
use crate::scenario::{self, eventually};
use crate::workload::{self, Clients};
use crate::world::net::{self, NetFault};
use crate::world::random::{between, chance, pick};
use crate::world::{self, trace};

pub async fn run() -> Result<()> {
    let mut settings = Settings::steady();
    settings.uses_grpc = true;
    let size = pick(&[3, 3, 5]);
    let cluster = scenario::start(size, settings).await?;
    if chance(50) {
        // The connections to a member that has restarted must be reopened before they are needed.
        drop(ActiveFault::inject(Fault::Kill, cluster.any_machine()));
        scenario::recovered(cluster).await?;
    }
    world::sleep(6 * ELECTION).await;

    trace::milestone("new connections fail".to_owned());
    net::inject(NetFault::NoNewConnections);
    let pause = ActiveFault::inject(Fault::Pause, cluster.any_machine());
    world::sleep(between(0..=4 * ELECTION)).await;
    drop(pause);
    let (mut survivors, mut faults) = (scenario::recovered(cluster).await?, Vec::new());
    for _ in 0..size / 2 {
        let leader = cluster.leader().context("there is no leader")?;
        faults.push(ActiveFault::inject(pick(&[Fault::Kill, Fault::Isolate]), leader));
        survivors.retain(|machine| machine.number != leader.number);
        for &survivor in &survivors {
            let failure = format!("m{} did not serve after the leader's loss", survivor.number);
            eventually(&failure, || workload::write_and_read(survivor).err_into()).await?;
        }
    }
    trace::milestone("the survivors serve".to_owned());

    net::repair(NetFault::NoNewConnections);
    drop(faults);
    scenario::recovered(cluster).await?;
    scenario::finish(cluster, Clients::start()).await
}
