//! The agent's part of `cargo test`: a backup and a recovery, with Quorate's server and an S3 server in this process. The `it`
//! suite has the details, and needs etcd.

#[expect(dead_code, unused_imports, reason = "the `it` suite uses the rest")]
#[path = "it/support/mod.rs"]
mod support;

use support::{Agent, Cluster, Hook, QUORATE, S3Server, client, get_all, put_many, temp_dir, text};
use testbed::{Member, programs};

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_in_s3_restores_every_key() {
    let (cluster, s3) = (Cluster::start(QUORATE, 1).await, S3Server::start().await);
    let (original, agent) = (cluster.client().await, Agent::with_s3(&s3, "scenario"));
    put_many(&original, "before", 100, 2_000).await;
    agent.at(&cluster).backup(&["now"]).await.ok();
    let (expected, _) = get_all(&original).await;
    put_many(&original, "after", 1, 1).await;
    drop(cluster);

    let dir = temp_dir();
    let member = Member::new(programs::server(), dir.path(), "restored").single_node();
    let agent = agent
        .with("--name", &member.name)
        .with("--data-dir", text(&member.data_dir))
        .with("--initial-cluster", &format!("restored={}", member.peer_url))
        .with("--initial-advertise-peer-urls", &member.peer_url);
    agent.backup(&["restore", "latest"]).await.ok();
    let member = member.started();
    assert_eq!(get_all(&client(&member.client_url).await).await.0, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_brings_back_three_members_with_every_key() {
    let mut cluster = Cluster::start(QUORATE, 3).await;
    let original = client(&cluster.members[0].client_url).await;
    put_many(&original, "before", 100, 20).await;
    let (expected, _) = get_all(&original).await;
    cluster.kill_all();
    for lost in &cluster.members[1..] {
        std::fs::remove_dir_all(&lost.data_dir).unwrap();
    }

    let (dir, hook) = (temp_dir(), Hook::new(QUORATE));
    let agent = Agent::default()
        .with_survivor(&cluster.members[0])
        .recovering_into(dir.path())
        .with("--server-binary", text(programs::server()))
        .with_hook(&hook);
    agent.run(&["recover", "--yes"]).await.ok();
    for member in &cluster.members {
        assert_eq!(get_all(&client(&member.client_url).await).await.0, expected, "{}", member.name);
    }
    put_many(&cluster.client().await, "after", 1, 1).await;
}
