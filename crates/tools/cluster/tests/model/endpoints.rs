//! Requests and plans find a usable member even if the endpoints include a learner, a hung member or a removed one.

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, Config, WatchOptions};
use quorate_cluster::plan::{Operation, plan};
use quorate_observe::Collector;
use std::time::Duration;
use testbed::wait::until;
use testbed::{free_url, thorough};

use crate::liveness::servers;
use crate::{client_of, start, until_healthy, wait_for, watch};

/// Runs everyday requests, each with a new client that may start at any endpoint.
async fn everyday_requests(endpoints: &[String], times: usize) -> Result<(), ClientError> {
    for n in 0..times {
        let client = || Client::connect(Config::new(endpoints.to_vec()));
        client().await?.kv().get("k").await?;
        let put =
            pb::PutRequest { key: "k".into(), value: vec![n as u8].into(), ..Default::default() };
        client().await?.kv().put(put).await?;
        client().await?.cluster().member_list().await?;
        let lease = client().await?.lease().grant(60, 0).await?;
        client().await?.lease().revoke(lease.id).await?;
        let options = WatchOptions { key: "k".into(), ..Default::default() };
        let mut watch = client().await?.watch().start(options);
        let change = async {
            let put = pb::PutRequest { key: "k".into(), ..Default::default() };
            loop {
                client().await?.kv().put(put.clone()).await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let seen = async { watch.next().await.expect("the watch is open").map(|_| ()) };
        let both = async {
            tokio::select! { seen = seen => seen, failed = change => failed }
        };
        tokio::time::timeout(Duration::from_secs(20), both)
            .await
            .expect("the watch sees a change")?;
    }
    Ok(())
}

/// The endpoints include a learner, then also a hung member, then a removed one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn any_endpoint_subset_works() {
    let rounds = thorough(3, 8);
    for server in servers() {
        let mut cluster = start(&server, 3, &[]);
        let first = client_of(&cluster).await;
        let collector = watch(cluster.endpoints());
        until_healthy(&collector).await;
        let peer = free_url();
        let mut added = first.cluster().member_add_learner(vec![peer.clone()]).await;
        while matches!(&added, Err(error) if error.message().contains("unhealthy")) {
            tokio::time::sleep(Duration::from_millis(300)).await;
            added = first.cluster().member_add_learner(vec![peer.clone()]).await;
        }
        let added = added.expect("a learner");
        let id = added.member.expect("the new member").id;
        let others = added.members.iter().filter(|member| member.id != id);
        let mut initial: Vec<String> =
            others.map(|member| format!("{}={}", member.name, member.peer_ur_ls[0])).collect();
        initial.push(format!("n4={peer}"));
        cluster.join(&server, "n4", &peer, &initial.join(","));
        everyday_requests(&cluster.endpoints(), rounds).await.expect("a learner is skipped");
        let config = Config::new(cluster.endpoints());
        for _ in 0..4 {
            let snapshot = Collector::poll_once(config.clone(), Duration::from_secs(10)).await;
            let plan = plan(&snapshot, &Operation::Compact { revision: None });
            let client = Client::connect(config.clone()).await.expect("endpoints");
            let confirmed = plan.confirm().expect("the plan is not blocked");
            confirmed.run(&client, |_, _| {}).await.expect("compacted");
            let put = pb::PutRequest { key: "more".into(), ..Default::default() };
            client.kv().put(put).await.expect("a write");
        }
        let snapshot = wait_for(&collector, "a leader", |snapshot| {
            snapshot.leader_member().is_some() && snapshot.members.len() == 4
        })
        .await;
        let leader = snapshot.leader_member().expect("the leader is known").name.clone();
        let follower = (0..3).find(|at| format!("n{}", at + 1) != leader).expect("a follower");
        cluster.pause(follower);
        everyday_requests(&cluster.endpoints(), 2).await.expect("a hung member is skipped");
        cluster.resume(follower);
        until_healthy(&collector).await;
        let name = format!("n{}", follower + 1);
        let gone = snapshot.members.iter().find(|member| member.name == name).expect("a member").id;
        let act = Operation::Remove { member: gone };
        let snapshot = Collector::poll_once(config.clone(), Duration::from_secs(10)).await;
        let removal = plan(&snapshot, &act).confirm().expect("the removal is not blocked");
        removal.run(&first, |_, _| {}).await.expect("removed");
        // Wait for it to exit. Writes that it accepts while shutting down have an unknown outcome.
        let address = cluster.endpoint(follower);
        let has_exited = async || std::net::TcpStream::connect(&address).is_err();
        until("the removed member to exit", Duration::from_secs(30), has_exited).await;
        everyday_requests(&cluster.endpoints(), rounds).await.expect("a removed member is skipped");
    }
}
