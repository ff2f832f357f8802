//! The export of an etcd survivor keeps its v2 keys.

use serde_json::Value;
use testbed::Member;

use crate::damaged_survivor::{ETCD_3_4, ETCD_3_5, export, restore};
use crate::import::shell;
use crate::support::{Agent, Cluster, Stage, client, put_many, server_binary, temp_dir, text};

/// Sends a request to the v2 API, and returns the node in the response.
async fn v2(url: &str, method: &str, path: &str) -> Value {
    let line = format!(
        "/usr/bin/curl -sS --noproxy '*' --retry 20 --retry-all-errors --retry-delay 1 -f -X {method} '{url}/v2/keys{path}'"
    );
    Agent::shell(&line).await.ok().json()["node"].take()
}

/// The keys come from a `.snap` file and from the log, and keep their indexes and expiry.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_keeps_v2_keys_for_the_restored_member_and_later_ones() {
    for (version, snapshot_count) in
        [(ETCD_3_4, "--snapshot-count=1000"), (ETCD_3_5, "--snapshot-count=7")]
    {
        let mut old = Cluster::start_with(version, 1, &["--enable-v2", snapshot_count]).await;
        let url = old.endpoints();
        for path in
            ["/net/config?value=1", "/empty?dir=true", "/ttl?value=2&ttl=900", "/gone?value=3"]
        {
            v2(&url, "PUT", path).await;
        }
        v2(&url, "POST", "/queue?value=4").await;
        v2(&url, "DELETE", "/gone").await;
        let index = v2(&url, "PUT", "/lock?value=5").await["modifiedIndex"].take();
        v2(&url, "PUT", &format!("/lock?value=6&prevIndex={index}")).await;
        let list = async |url: &str| {
            let mut root = v2(url, "GET", "/?recursive=true&sorted=true").await;
            let nodes = root["nodes"].as_array_mut().expect("keys");
            nodes.iter_mut().for_each(|node| node["ttl"] = node["ttl"].is_number().into());
            root
        };
        let expected = list(&url).await;
        old.kill(0);
        let dir = temp_dir();
        let file = dir.path().join("export.db");
        let exported = export(&old.members[0].data_dir, None, &file).expect("an export").findings;
        assert_eq!((exported.n_v2_keys, exported.missing), (4, Vec::new()));
        let member = |name| {
            Member::new(&server_binary(version), dir.path(), name).with_arguments(&["--enable-v2"])
        };
        let mut first = member("m1");
        restore(&file, &first.data_dir, &first.peer_url);
        first.start();
        assert_eq!(list(&first.client_url).await, expected, "{version}");
        let second = member("m2");
        let cluster = client(&first.client_url).await.cluster();
        cluster.member_add(vec![second.peer_url.clone()]).await.expect("added");
        let members = format!("m1={},m2={}", first.peer_url, second.peer_url);
        let mut second = second.joining(&members);
        second.start();
        v2(&second.client_url, "GET", "/lock?quorum=true").await;
        assert_eq!(list(&second.client_url).await, expected, "a new member of {version}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_backup_does_not_displace_the_v2_keys_unasked() {
    let Stage { cluster, store, dir, .. } =
        &mut Stage::start_with(ETCD_3_5, 1, &["--enable-v2"]).await;
    let url = cluster.endpoints();
    let backup = ["backup", "now", "--ignore-v2-keys", "--endpoints", url.as_str()];
    v2(&url, "PUT", "/net/config?value=1").await;
    put_many(&client(&url).await, "early", 3, 10).await;
    store.run(&backup).await.ok();
    cluster.kill(0);
    shell(dir.path(), &format!("cp -r {} behind", text(&cluster.members[0].data_dir)));
    cluster.restart_with(0, &["--enable-v2"]).await;
    put_many(&client(&url).await, "late", 30, 10).await;
    store.run(&backup).await.ok();
    cluster.kill(0);

    let agent = store.recovering_into(dir.path());
    let both = agent.with("--from-data-dir", text(&dir.path().join("behind")));
    let refused = both.run(&["recover", "--yes", "--start-hook", "false"]).await.fails(7).stderr;
    assert!(refused.contains("keys of the v2 API") && refused.contains("--no-store"), "{refused}");
    assert!(!dir.path().join("new").exists());
    let chosen = ["recover", "--yes", "--dry-run", "--from-backup", "latest"];
    agent.run(&chosen).await.ok().prints("all keys of the v2 API");
}
