//! The server's part of `cargo test`: real processes under faults. The `faults` suite has the details.

use std::time::Duration;

use testbed::{Cluster, programs};
use xtask_support::durability::{Fault, Injection, Soak};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_under_faults_loses_no_acknowledged_write() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let cluster = Cluster::launch(programs::server(), dir.path(), 3, &[]);
    // Every member is hit for longer than an election takes, so at least one is hit as the leader.
    let duration = Duration::from_secs(3);
    let faults = [(Fault::Kill, 0), (Fault::Pause, 1), (Fault::Stop, 2), (Fault::KillAll, 0)];
    let injections = faults.map(|(fault, victim)| Injection { fault, victim, duration });
    Soak::new(cluster, 8).run(injections.into_iter()).await
}
