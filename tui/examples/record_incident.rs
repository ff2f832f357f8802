//! Records the incident that the manual's picture shows, on a real etcd cluster. It takes three minutes.
//!
//! ```sh
//! cargo build --workspace --bins --example record_incident
//! target/debug/examples/record_incident tui/tests/screens/manual_recording.gz
//! ```
//!
//! Three members serve traffic like that of Kubernetes, and the backup agent runs beside them. Leadership moves once.
//! Then a client starts to list all ConfigMaps again and again.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, WatchOptions, prefix_end};
use quorate_cluster::audit::{AuditOptions, Auditor, BackupSource};
use quorate_observe::CollectorOptions;
use testbed::{Cluster, Plan, Process, Version, reference};
use tokio::time::sleep;

const CONFIG_MAPS: &str = "/registry/configmaps/";

#[tokio::main]
async fn main() -> Result<()> {
    let output = std::env::args_os().nth(1).context("usage: record_incident FILE")?;
    let (dir, program) = (tempfile::tempdir()?, reference(Version::V3_7_4, "etcd"));
    let extra = [format!("--quota-backend-bytes={}", 256 << 20)];
    let cluster =
        Cluster::start(&Plan { program: &program, members: 3, dir: dir.path(), extra: &extra })?;
    let urls = cluster.client_urls();
    let mut clients = Vec::new();
    for url in &urls {
        clients.push(Client::connect(Config::new([url])).await?);
    }
    for n in 0..120 {
        put(&clients[0], format!("{CONFIG_MAPS}shop/catalog-{n}"), 100_000).await?;
    }
    let status = dir.path().join("backup-status.json");
    let _agent = backup_agent(&urls[0], dir.path(), &status)?;
    for client in &clients {
        tokio::spawn(traffic(client.clone()));
    }
    sleep(Duration::from_secs(10)).await;

    let (interval, timeout) = (Duration::from_secs(1), Duration::from_secs(2));
    let audit = AuditOptions { backup: Some(BackupSource::File(status)), ..Default::default() };
    let options = CollectorOptions::new(Config::new(&urls), interval, timeout);
    let auditor = Auditor::start(options, &audit);
    sleep(Duration::from_secs(50)).await;
    transfer_leadership(&clients).await?;
    sleep(Duration::from_secs(35)).await;
    let end = Instant::now() + Duration::from_secs(33);
    while Instant::now() < end {
        let range_end = prefix_end(CONFIG_MAPS.as_bytes());
        let list = pb::RangeRequest { key: CONFIG_MAPS.into(), range_end, ..Default::default() };
        clients[2].kv().range(list).await?;
        sleep(Duration::from_millis(300)).await;
    }
    Ok(std::fs::write(output, auditor.collector().recorder().last_hour()?)?)
}

async fn put(client: &Client, key: String, bytes: usize) -> Result<()> {
    let put =
        pb::PutRequest { key: key.into(), value: vec![7; bytes].into(), ..Default::default() };
    client.kv().put(put).await?;
    Ok(())
}

/// Reads and writes at a rate that rises and falls, with a watcher.
async fn traffic(client: Client) {
    let (key, range_end) = ("/registry/pods/".into(), prefix_end(b"/registry/pods/"));
    let mut watcher = client.watch().start(WatchOptions { key, range_end, ..Default::default() });
    tokio::spawn(async move { while watcher.next().await.is_some() {} });
    let start = Instant::now();
    for n in 0_u64.. {
        let key = format!("/registry/pods/shop/web-{}", n % 500);
        // A request can fail while leadership moves.
        let _ = tokio::join!(put(&client, key.clone(), 1800), async {
            client.kv().get(key.clone()).await
        });
        let seconds = start.elapsed().as_secs_f64();
        let wave = (seconds / 11.0).sin() + (seconds / 4.0).sin() / 2.0;
        sleep(Duration::from_secs_f64(1.0 / (55.0 + 18.0 * wave))).await;
    }
}

async fn transfer_leadership(clients: &[Client]) -> Result<()> {
    let mut ids = Vec::new();
    for client in clients {
        ids.push(client.maintenance().status().await?.header.unwrap_or_default().member_id);
    }
    let leader = clients[0].maintenance().status().await?.leader;
    let leader_index = ids.iter().position(|id| *id == leader).context("there is no leader")?;
    let first_follower = ids[usize::from(leader_index == 0)];
    clients[leader_index].maintenance().move_leader(first_follower).await?;
    Ok(())
}

fn backup_agent(url: &str, dir: &Path, status: &Path) -> Result<Process> {
    let program = std::env::current_exe()?.with_file_name("../quorate");
    let arguments = [
        "backup".to_owned(),
        "run".to_owned(),
        format!("--endpoints={url}"),
        format!("--store=file://{}/backups", dir.display()),
        format!("--status-file={}", status.display()),
    ];
    let mut agent = Process::new("agent", dir, &program, &arguments);
    agent.start()?;
    Ok(agent)
}
