//! Replaces members one at a time, as when moving to new hosts.

use super::fixture::{Caller, POLLING, configure_member_on, until_logged};
use crate::support::servers::ours;
use quorate_proto::etcdserverpb as pb;
use std::time::Duration;
use testbed::wait::until;
use testbed::{free_ports, programs};

/// How long members must have been connected before etcd allows a membership change (`HealthInterval`).
const CONNECTED: Duration = Duration::from_secs(5);

/// Timings as for geographically distant members. They make the periodic peer checks infrequent.
const SLOW: [&str; 2] = ["--heartbeat-interval=500", "--election-timeout=5000"];

/// Five seconds after a new member is ready for clients, the next member may be replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_replaced_one_after_the_other() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 3, &SLOW);
    let urls = cluster.client_urls();
    let mut added = Vec::new();
    // At bootstrap, two followers can be ready before they have connected to each other.
    until_logged(&cluster.members[1].process, "peer became active", 2).await;
    for (old, asked) in [(0, 1), (1, 2)] {
        let caller = Caller::to(&urls[asked]).await;
        // A new member can become ready while this one is stalled, so let it catch up before the time starts.
        caller.members(true).await;
        tokio::time::sleep(CONNECTED).await;
        let leaving = Caller::to(&urls[old]).await.status().await.header.unwrap().member_id;
        let remove = pb::MemberRemoveRequest { id: leaving };
        caller.cluster().member_remove(remove).await.unwrap_or_else(|e| panic!("{old}: {e}"));
        cluster.members[old].process.stop(Duration::from_secs(30)).unwrap();
        // A removed leader is still reported until the election timeout has passed.
        until("a leader among the remaining members", POLLING, async || {
            let leader = caller.status().await.leader;
            leader != 0 && leader != leaving
        })
        .await;
        let (name, ports) = (format!("n{old}"), free_ports(2).unwrap());
        let peer_ur_ls = vec![format!("http://127.0.0.1:{}", ports[1])];
        let add = pb::MemberAddRequest { peer_ur_ls, is_learner: false };
        let members = caller.cluster().member_add(add).await;
        let members = members.unwrap_or_else(|e| panic!("{old}: {e}")).into_inner().members;
        let initial: Vec<String> = members
            .iter()
            .map(|member| {
                let name = if member.name.is_empty() { &name } else { &member.name };
                format!("{name}={}", member.peer_ur_ls[0])
            })
            .collect();
        let initial = format!("--initial-cluster={}", initial.join(","));
        let flags = [initial.as_str(), "--initial-cluster-state=existing", SLOW[0], SLOW[1]];
        let flags = flags.map(str::to_owned);
        let mut member = configure_member_on(programs::server(), dir.path(), &name, &ports, &flags);
        member.process.start_and_wait(Duration::from_secs(60)).unwrap();
        added.push(member);
    }
    let last = Caller::to(&added[1].client_url).await;
    last.put("served", "yes").await.unwrap();
    assert_eq!(last.members(true).await.len(), 3);
}
