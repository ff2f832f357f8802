//! Membership changes while the leader wrongly marks a healthy peer inactive (etcd-io/etcd#14523).
//!
//! It happens when a pod returns under a new address: a message to the old address times out after the new connection
//! was made.

use std::io::{ErrorKind, Result};

use quorate_client::EtcdError;
use quorate_cluster::membership::Membership;
use quorate_cluster::plan::{StepOutput, member_add};
use testbed::{Member, free_url, initial_cluster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::ReadHalf;
use tokio::net::{TcpListener, TcpStream};

use super::reconcile::finish;
use super::*;

/// The start of a Raft message that etcd sends while it has no stream to the peer.
const SINGLE_MESSAGE: &[u8] = b"POST /raft ";

/// Starts a proxy for a peer URL, and returns its own URL. It forwards everything but single messages. They hang until
/// `fail` is set, and then fail.
async fn start_proxy(peer_url: String, fail: watch::Receiver<bool>) -> String {
    let url = free_url();
    let listener = TcpListener::bind(url.trim_start_matches("http://")).await.expect("a port");
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(forward(connection, peer_url.clone(), fail.clone()));
        }
    });
    url
}

async fn forward(mut from: TcpStream, peer_url: String, fail: watch::Receiver<bool>) -> Result<()> {
    let (mut requests, mut client) = from.split();
    let mut request = read_request(&mut requests, &fail).await?;
    let mut to = TcpStream::connect(peer_url.trim_start_matches("http://")).await?;
    let (mut responses, mut server) = to.split();
    let forward_requests = async {
        loop {
            server.write_all(&request).await?;
            request = read_request(&mut requests, &fail).await?;
        }
    };
    tokio::select! {
        ended = forward_requests => ended,
        copied = tokio::io::copy(&mut responses, &mut client) => copied.map(drop),
    }
}

async fn read_request(from: &mut ReadHalf<'_>, fail: &watch::Receiver<bool>) -> Result<Vec<u8>> {
    let mut request = Vec::with_capacity(4096);
    if from.read_buf(&mut request).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    if request.starts_with(SINGLE_MESSAGE) {
        let _ = fail.clone().wait_for(|fail| *fail).await;
        return Err(ErrorKind::TimedOut.into());
    }
    Ok(request)
}

/// Starts three healthy members. The first is the leader, and marks the third inactive. The client knows only the leader.
async fn stage(server: &Path, dir: &Path) -> ([Member; 3], Client) {
    let mut members = ["n1", "n2", "n3"].map(|name| Member::new(server, dir, name));
    let (fail, fail_rx) = watch::channel(false);
    let proxy = start_proxy(members[2].peer_url.clone(), fail_rx).await;
    members[2].set("initial-advertise-peer-urls", &proxy);
    members[2].peer_url = proxy;
    let initial = initial_cluster(&members);
    for member in &mut members {
        member.set("initial-cluster", &initial);
        member.start();
    }
    let client = Client::connect(Config::new([&members[0].client_url])).await.expect("an endpoint");
    let snapshot = settled(&client).await;
    let (leader, peer) = (snapshot.members[0].id, snapshot.members[2].id);
    if snapshot.leader_member().is_none_or(|member| member.id != leader) {
        done(&client, &Operation::MoveLeader { to: leader }).await;
    }
    let is_marked = |snapshot: &ClusterSnapshot| {
        let inactive = snapshot.member(leader).and_then(|member| member.inactive_peers.known());
        inactive.is_some_and(|inactive| inactive.iter().any(|inactive| inactive.peer == peer))
    };
    members[2].kill();
    until(&client, is_marked).await;
    members[2].start();
    until(&client, |snapshot| !is_marked(snapshot)).await;
    settled(&client).await;
    fail.send_replace(true);
    until(&client, is_marked).await;
    (members, client)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn another_voter_accepts_the_changes_that_the_leader_rejects() {
    for version in [Version::V3_4_23, Version::V3_5_1, Version::V3_7_4] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (_members, client) = stage(&reference(version, "etcd"), dir.path()).await;
        let membership = Membership::new(client.clone());
        let urls = [free_url()];
        let learner = finish(async || membership.ensure_learner(&urls).await).await;
        client.cluster().member_remove(learner.0).await.expect("no check applies to a learner");

        let add = member_add(&*settled(&client).await, "n4", vec![free_url()], true);
        let mut added = None;
        let keep_id = |_: &_, output| {
            if let StepOutput::Added(response) = output {
                added = response.member.map(|member| member.id);
            }
        };
        add.confirm().expect("no check blocks").run(&client, keep_id).await.expect("a learner");
        client.cluster().member_remove(added.expect("its ID")).await.expect("a removal");

        let member = settled(&client).await.members[1].id;
        let rejected = client.cluster().member_remove(member.0).await.expect_err("a rejection");
        assert_eq!(rejected.etcd(), Some(EtcdError::UnhealthyCluster));
        done(&client, &Operation::Remove { member }).await;
        assert_eq!(settled(&client).await.members.len(), 2);
        put(&client, "key", Vec::new()).await.expect("a write");
    }
}
