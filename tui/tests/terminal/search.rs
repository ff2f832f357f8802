//! Lists and searches so many keys that the dashboard counts each folder alone.

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, reference};
use tokio::runtime::Runtime;

use crate::actions::open;
use crate::scene::client;

const KEYS_PER_TXN: usize = 1000;
const N_TEAMS: usize = 30;

fn put(key: String) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: vec![b'v'; 100].into(), ..Default::default() }
}

async fn fill(client: &Client) {
    for team in 0..N_TEAMS {
        let pod = |number| {
            let app = if number == 0 && team < 25 { "Checkout" } else { "web" };
            let put = put(format!("/registry/pods/team-{team}/{app}-7c9d5f6b8-{number}"));
            pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
        };
        let txn =
            pb::TxnRequest { success: (0..KEYS_PER_TXN).map(pod).collect(), ..Default::default() };
        client.kv().txn(txn).await.expect("the keys are written");
    }
}

#[test]
#[ignore = "long"]
fn many_keys_are_listed_and_searched() {
    let server = reference(Version::V3_6_18, "etcd");
    let flags = vec![format!("--max-txn-ops={KEYS_PER_TXN}")];
    let cluster = Cluster::start_as(Setup { server, n_members: 3, flags });
    let runtime = Runtime::new().expect("a runtime");
    let home = tempfile::tempdir().expect("a directory");
    runtime.block_on(fill(&client(&runtime, &cluster)));
    let terminal = open(&cluster, home.path());
    terminal.wait_for_all(&["3 of 3 alive", "checks passed"]);

    terminal.enter(":keys /registry/pods/", "team-20/");
    let screen = terminal.screen();
    for team in [0, 1, 2].into_iter().chain(10..=20) {
        let is_row = |line: &str| line.contains(&format!("team-{team}/")) && line.contains("1,000");
        assert!(screen.lines().any(is_row), "team {team}:\n{screen}");
    }
    terminal.enter("/checkout", " 25 found among");
    terminal.wait_for_all(&["team-24/Checkout"]);
    terminal.enter("/web", "only the first 1,000");
}
