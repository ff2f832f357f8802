//! On an etcd that takes almost a second per request, every scan finishes, and leaves the cluster idle half of the time.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::scene::{Scene, behind_proxy, client, put};

/// Longer than the dashboard waits before it tries another member, and than it spends on one page of the key tree.
const DELAY: Duration = Duration::from_millis(800);

/// The end of the prefix `/slow/`. Only a request for all the remaining keys of that prefix contains it.
const RANGE_END: &[u8] = b"/slow0";

/// The tags of `limit` and `revision`. One of them follows the range in every request of a scan, but not in a watch.
const RANGE_FIELDS: [u8; 2] = [0x18, 0x20];

/// When each request that contains [`RANGE_END`] arrived.
type Scans = Arc<Mutex<Vec<Instant>>>;

/// A dashboard that reaches one etcd member through two slow proxies, as if they were two members.
struct Fixture {
    /// Bypasses the proxies.
    client: Client,
    scans: Scans,
    runtime: Runtime,
    scene: Scene,
}

impl Fixture {
    fn start(keys: &[&str]) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let listen = || runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let proxies = [listen(), listen()];
        let url = |proxy: &TcpListener| format!("http://{}", proxy.local_addr().expect("a port"));
        let urls = proxies.each_ref().map(url);
        let cluster = behind_proxy(&urls[0]);
        let scans = Scans::default();
        for listener in proxies {
            runtime.spawn(proxy(listener, cluster.endpoint(0), scans.clone()));
        }
        let client = client(&runtime, &cluster);
        let scene = Scene::new(cluster, 100, 30);
        scene.put_all(keys.iter().map(|key| (*key, "")));
        scene.start(&format!("--endpoints {}", urls.join(",")));
        scene.wait_for("1 of 1 alive");
        Self { scene, client, scans, runtime }
    }

    /// A busy host can only lengthen these intervals.
    fn assert_scans_were_paced(&self) {
        let scans = self.scans.lock().expect("no panic");
        let intervals = Vec::from_iter(scans.windows(2).map(|pair| pair[1] - pair[0]));
        assert!(intervals.len() >= 2, "{intervals:?}");
        assert!(intervals.iter().all(|interval| *interval >= 2 * DELAY), "{intervals:?}");
    }
}

/// Delivers every response [`DELAY`] late.
async fn proxy(listener: TcpListener, member: String, scans: Scans) {
    while let Ok((client, _)) = listener.accept().await {
        let Ok(server) = TcpStream::connect(&member).await else { return };
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = server.into_split();
        let (sender, mut delayed) = tokio::sync::mpsc::channel(1024);
        let scans = scans.clone();
        tokio::spawn(async move {
            let mut chunk = vec![0; 1 << 16];
            while let Ok(n @ 1..) = from_client.read(&mut chunk).await {
                let is_scan = chunk[..n].windows(RANGE_END.len() + 1).any(|bytes| {
                    bytes.starts_with(RANGE_END) && RANGE_FIELDS.contains(&bytes[RANGE_END.len()])
                });
                scans.lock().expect("no panic").extend(is_scan.then(Instant::now));
                drop(to_server.write_all(&chunk[..n]).await);
            }
        });
        tokio::spawn(async move {
            let mut chunk = vec![0; 1 << 16];
            while let Ok(n @ 1..) = from_server.read(&mut chunk).await {
                drop(sender.send((Instant::now() + DELAY, chunk[..n].to_vec())).await);
            }
        });
        tokio::spawn(async move {
            while let Some((due, chunk)) = delayed.recv().await {
                tokio::time::sleep_until(due.into()).await;
                drop(to_client.write_all(&chunk).await);
            }
        });
    }
}

#[test]
#[ignore = "long"]
fn the_key_tree_loads() {
    let fixture = Fixture::start(&["/slow/alpha/1", "/slow/beta/1", "/slow/beta/2", "/slow/gamma"]);
    let terminal = &fixture.scene;
    terminal.type_line(":keys /slow/");
    terminal.wait_for_all(&["alpha/", "beta/", "gamma", "4 keys"]);
    fixture.assert_scans_were_paced();

    // The reply to a screen that was left is dropped, so the screen must ask again.
    terminal.type_line(":keys /slow/beta/");
    terminal.enter(":leases", "no leases");
    terminal.enter(":keys /slow/beta/", "/slow/beta/   2 keys");
}

/// No revision lasts as long as a request takes.
#[test]
#[ignore = "long"]
fn space_is_measured_despite_compactions() {
    let fixture = Fixture::start(&["/slow/1", "/slow/2", "/slow/3", "/slow/4", "/slow/5"]);
    let (terminal, client) = (&fixture.scene, fixture.client.clone());
    terminal.enter(":keys /slow/", "/slow/   5 keys");
    fixture.scans.lock().expect("no panic").clear();
    fixture.runtime.spawn(async move {
        loop {
            let revision = put(&client, "/other", "").await;
            let request = pb::CompactionRequest { revision, physical: false };
            client.kv().compact(request).await.expect("a compaction");
            tokio::time::sleep(DELAY / 8).await;
        }
    });
    terminal.press_for("Tab Enter", "was compacted during the scan");
    fixture.assert_scans_were_paced();
}

/// Reading them all would take minutes, and the leader serves every one of those requests.
#[test]
#[ignore = "long"]
fn some_of_many_leases_are_shown() {
    let fixture = Fixture::start(&[]);
    let leases = fixture.client.lease();
    let grants = futures::future::try_join_all((1..=500).map(|id| leases.grant(3600, id)));
    fixture.runtime.block_on(grants).expect("leases");
    fixture.scene.type_line(":leases");
    let screen = fixture.scene.wait_for("500 leases, ");
    let n_loaded = screen.split("500 leases, ").nth(1).and_then(|rest| rest.split(' ').next());
    let n_loaded: usize = n_loaded.and_then(|n| n.parse().ok()).expect(&screen);
    // Eight leases per request and pause, for ten seconds.
    assert!((1..=56).contains(&n_loaded), "{screen}");
}
