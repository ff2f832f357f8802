//! The export of an etcd survivor keeps its v2 keys.

use std::path::Path;

use serde_json::Value;

use crate::damaged_survivor::{ETCD_3_4, ETCD_3_5, export, restore};
use crate::support::{Agent, Cluster, client, free_ports, server_binary, text};

/// Sends a request to the v2 API, and returns the node in the response.
async fn v2(url: &str, method: &str, path: &str) -> Value {
    let line = format!(
        "/usr/bin/curl -sS --noproxy '*' --retry 20 --retry-all-errors --retry-delay 1 -f -X {method} '{url}/v2/keys{path}'"
    );
    Agent::shell(&line).await.ok().json()["node"].take()
}

/// Starts a server with the v2 API that is killed on drop.
fn serve_v2(
    version: &str,
    data_dir: &Path,
    [client, peer]: &[String; 2],
    flags: &[&str],
) -> tokio::process::Child {
    let mut server = tokio::process::Command::new(server_binary(version));
    server.args(["--enable-v2", "--data-dir", text(data_dir)]).args(flags);
    server.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
    server.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
    server.stderr(std::process::Stdio::null()).kill_on_drop(true).spawn().expect("a server")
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
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("export.db");
        let exported = export(&old.members[0].data_dir, None, &file).expect("an export").findings;
        assert_eq!((exported.n_v2_keys, exported.missing), (4, Vec::new()));
        let [first, second] =
            [(); 2].map(|()| free_ports().map(|port| format!("http://127.0.0.1:{port}")));
        let data_dir = dir.path().join("new");
        restore(&file, &data_dir.join("m1"), &first[1]);
        let _first = serve_v2(version, &data_dir.join("m1"), &first, &["--name=m1"]);
        assert_eq!(list(&first[0]).await, expected, "{version}");
        client(&first[0]).await.cluster().member_add(vec![second[1].clone()]).await.expect("added");
        let members = format!("--initial-cluster=m1={},m2={}", first[1], second[1]);
        let flags = ["--name=m2", "--initial-cluster-state=existing", &members];
        let _second = serve_v2(version, &data_dir.join("m2"), &second, &flags);
        v2(&second[0], "GET", "/lock?quorum=true").await;
        assert_eq!(list(&second[0]).await, expected, "a new member of {version}");
    }
}
