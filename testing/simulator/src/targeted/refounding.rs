//! A majority loses its data directories, and bootstraps a second cluster with the same IDs. Then the
//! surviving member of the first cluster returns. Neither side may disturb the other, because the survivor has the
//! only copy of the old data.

use anyhow::{Context, Result, ensure};

use crate::cluster::{ELECTION, Machine, Settings};
use crate::faults::{ActiveFault, Fault};
use crate::world::random::{between, pick};
use crate::{scenario, workload, world};

/// After this long, an idle member has flushed what it applied.
const FLUSH_WAIT_MS: u64 = 1000;

pub async fn run() -> Result<()> {
    let cluster = scenario::start(3, Settings::steady()).await?;
    let mut wiped = cluster.machines();
    write(&wiped, between(0..=40)).await?;
    world::sleep(FLUSH_WAIT_MS).await;
    let survivor = wiped.remove(between(0..=2) as usize);
    let before = last_index_and_revision(survivor)?;
    let survivor_down = ActiveFault::inject(Fault::Kill, survivor);
    for machine in &wiped {
        let _down = ActiveFault::inject(Fault::Kill, machine);
        machine.refound()?;
    }
    for machine in &wiped {
        scenario::eventually("the second cluster did not start", || {
            write(std::slice::from_ref(machine), 1)
        })
        .await?;
    }
    // The second cluster's log may be shorter or longer than the survivor's.
    write(&wiped, pick(&[0, 80])).await?;
    world::sleep(FLUSH_WAIT_MS).await;

    drop(survivor_down);
    for _ in 0..8 {
        world::sleep(ELECTION).await;
        write(&wiped, 1).await.context("the survivor disturbs the second cluster")?;
    }
    let after = last_index_and_revision(survivor)?;
    ensure!(
        after == before,
        "the survivor's last index and revision went from {before:?} to {after:?}"
    );
    Ok(())
}

/// These writes are not checked against the history, which describes only the first cluster.
async fn write(machines: &[&'static Machine], count: u64) -> Result<()> {
    for _ in 0..count {
        workload::put_bulk(pick(machines), 100).await?;
    }
    Ok(())
}

fn last_index_and_revision(machine: &Machine) -> Result<(u64, i64)> {
    let context = machine.context().context("the survivor is down")?;
    Ok((context.raft.status().last_index, context.state.store().revision()))
}
