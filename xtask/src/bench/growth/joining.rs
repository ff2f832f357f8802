//! Measures how long a second member takes to join. It joins as a voter, because an etcd 3.7.4 learner that starts from a
//! snapshot does not catch up.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{MemberAddRequest, StatusRequest};
use testbed::{Member, Plan, free_ports};

use crate::bench::operation::connect;

const JOIN_MAX: Duration = Duration::from_secs(600);

/// The time from the new member's start until it has applied every entry that the leader had when the member started.
/// The member is then killed.
pub async fn join(plan: &Plan<'_>, leader: &str) -> Result<Duration> {
    let ports = free_ports(2)?;
    let [client, peer] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
    let channel = connect(&[leader.to_owned()], 1).await?.remove(0);
    let add = MemberAddRequest { peer_ur_ls: vec![peer.clone()], is_learner: false };
    let members = ClusterClient::new(channel.clone()).member_add(add).await?.into_inner().members;
    let first = members.iter().find(|member| !member.name.is_empty());
    let first = first.context("the existing member has no name")?;
    let first_peer = first.peer_ur_ls.first().context("the existing member has no peer URL")?;
    let mut process = Member::at(plan.program, plan.dir, "joining", &client, &peer)
        .joining(&format!("{}={first_peer},joining={peer}", first.name))
        .with_arguments(plan.extra)
        .process;
    let mut maintenance = MaintenanceClient::new(channel);
    let leader_index = maintenance.status(StatusRequest::default()).await?.into_inner().raft_index;
    let start = Instant::now();
    process.start()?;
    loop {
        if applied_index(&client).await.is_ok_and(|index| index >= leader_index) {
            return Ok(start.elapsed());
        }
        ensure!(process.is_running(), "the new member exited\n{}", process.log_end());
        ensure!(
            start.elapsed() < JOIN_MAX,
            "the new member did not catch up\n{}",
            process.log_end()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn applied_index(url: &str) -> Result<u64> {
    let channel = connect(&[url.to_owned()], 1).await?.remove(0);
    let status = MaintenanceClient::new(channel).status(StatusRequest::default()).await?;
    Ok(status.into_inner().raft_applied_index)
}
