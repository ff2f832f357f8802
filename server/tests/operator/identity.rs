//! Member and cluster IDs compared with etcd 3.7.4: how they derive from the flags, and `--force-new-cluster`.

use super::fixture::{Caller, POLLING, TIMEOUT};
use quorate_proto::etcdserverpb as pb;
use std::path::Path;
use testbed::wait::until;
use testbed::{Cluster, Member, both_servers, free_url};

/// As in etcd, the IDs derive from the peer URLs and the token. Recreating a member gives the same IDs, and a different token
/// gives a different cluster.
#[tokio::test]
#[ignore = "long"]
async fn ids_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let (client, peer) = (free_url(), free_url());
    let mut ids = Vec::new();
    for token in ["etcd-cluster", "another"] {
        for (kind, program) in both_servers() {
            let dir = dir.path().join(token).join(kind);
            std::fs::create_dir_all(&dir).unwrap();
            let member = Member::at(&program, &dir, "m1", &client, &peer).single_node();
            let mut process = member.with_flag("initial-cluster-token", token).started().process;
            let header = Caller::to(&client).await.status().await.header.unwrap();
            ids.push((header.cluster_id, header.member_id));
            process.stop(TIMEOUT).unwrap();
        }
    }
    let [one, etcds_one, other, etcds_other] = ids[..] else { unreachable!() };
    assert_eq!((one, other), (etcds_one, etcds_other));
    assert_ne!(one.0, other.0);
}

async fn value_of(on: &Caller, key: &'static str) -> Option<Vec<u8>> {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    let answer = on.kv().range(request).await.ok()?.into_inner();
    answer.kvs.first().map(|pair| pair.value.to_vec())
}

/// `--force-new-cluster` on the only survivor of three makes it the leader, with its data and its member and cluster IDs. The
/// cluster can grow again, and stays intact after a restart without the flag.
#[tokio::test]
#[ignore = "long"]
async fn force_new_cluster_keeps_data_and_ids() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let mut cluster = Cluster::launch(Path::new(&program), &dir.path().join(kind), 3, &[]);
        let url = cluster.members[0].client_url.clone();
        let before = {
            let caller = Caller::to(&url).await;
            caller.put("kept", "yes").await.unwrap();
            caller.status().await.header.unwrap()
        };
        cluster.stop().unwrap();
        let survivor = &mut cluster.members[0].process;
        survivor.add_argument("--force-new-cluster");
        survivor.start_and_wait(TIMEOUT).unwrap();
        let caller = Caller::to(&url).await;
        let members = caller.members(true).await;
        assert!(members.len() == 1 && members[0].id == before.member_id, "{kind}: {members:?}");
        let status = caller.status().await;
        let header = status.header.unwrap();
        assert_eq!(
            (header.cluster_id, status.leader, header.revision),
            (before.cluster_id, before.member_id, before.revision),
            "{kind}"
        );
        assert_eq!(value_of(&caller, "kept").await.as_deref(), Some(&b"yes"[..]), "{kind}");
        caller.put("new", "too").await.unwrap();
        caller.add_learner("http://127.0.0.1:1").await;
        survivor.stop(TIMEOUT).unwrap();
        survivor.add_argument("--force-new-cluster=false");
        survivor.start_and_wait(TIMEOUT).unwrap();
        let caller = Caller::to(&url).await;
        until("the member to serve its data", POLLING, async || {
            value_of(&caller, "new").await.filter(|v| v == b"too")
        })
        .await;
        assert_eq!(caller.members(false).await.len(), 2, "{kind}");
    }
}
