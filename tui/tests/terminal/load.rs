//! The load screen and `--check` under real load.

use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, prefix_end};
use testbed::programs;

use crate::scene::{Scene, one_member, put};
use crate::servers;

/// Stores 24 MB of values, then lists them repeatedly, with a few writes in between.
async fn list_repeatedly(endpoints: Vec<String>, stored: std::sync::mpsc::SyncSender<()>) {
    let config = Config { request_timeout: None, ..Config::new(endpoints) };
    let client = Client::connect(config).await.expect("an endpoint");
    for n in 0..24 {
        put(&client, format!("/big/{n}"), vec![b'v'; 1_000_000]).await;
    }
    stored.send(()).expect("the test waits");
    let all = pb::RangeRequest {
        key: "/big/".into(),
        range_end: prefix_end(b"/big/"),
        ..Default::default()
    };
    while client.kv().range(all.clone()).await.is_ok() {
        put(&client, "/hot/1", vec![b'v'; 10]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Both `--check` and the load screen report the large reads. The prefixes are shown live and in the replay.
#[test]
#[ignore = "long"]
fn large_reads_are_shown() {
    for server in servers() {
        let is_quorate = server == programs::server();
        let scene = Scene::new(one_member(&server), 160, 45);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let (stored, is_stored) = std::sync::mpsc::sync_channel(1);
        runtime.spawn(list_repeatedly(scene.cluster.endpoints(), stored));
        is_stored.recv().expect("the data is stored");
        let endpoints = format!("--endpoints {}", scene.cluster.endpoint(0));
        scene.start(&format!("{endpoints} --check"));
        let screen = scene.wait_until("the exit code", |screen| screen.contains("\nended-with="));
        assert!(screen.contains("large range reads on n1"), "{screen}");
        scene.start(&format!("{endpoints} --record load.gz"));
        scene.wait_for("? help");
        let source = if is_quorate { "SLOWEST" } else { "writes only; a sample of" };
        let shows_the_load = |screen: &str| {
            ["large range reads on n1", "/hot/", source].iter().all(|text| screen.contains(text))
        };
        scene.press("0");
        scene.wait_until("the load", shows_the_load);
        // The recording must end with a snapshot that is newer than the sample.
        scene.wait_until("a later snapshot", |screen| {
            is_quorate || (2..60).any(|age| screen.contains(&format!("{age}s ago")))
        });
        scene.press_for("q", "ended-with=0");
        drop(runtime);
        scene.start("--replay load.gz");
        scene.wait_for("REPLAY");
        scene.press("0");
        scene.wait_until("the recorded load", shows_the_load);
    }
}
