//! Browses the keys of a real etcd through a proxy that counts what the dashboard costs it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::scene::{Scene, behind_proxy, client, put};
use crate::tmux::Terminal;

const MB: usize = 1_000_000;

/// The prefix of all keys here. None of the dashboard's own checks names it.
const PREFIX: &str = "/browsed";

#[derive(Default)]
struct Traffic {
    /// The requests that contain [`PREFIX`].
    requests: AtomicUsize,
    response_bytes: AtomicUsize,
}

struct Fixture {
    scene: Scene,
    /// Bypasses the proxy.
    client: Client,
    traffic: Arc<Traffic>,
    url: String,
    runtime: Runtime,
}

impl Fixture {
    fn start() -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("a port"));
        let cluster = behind_proxy(&url);
        let traffic = Arc::new(Traffic::default());
        runtime.spawn(proxy(listener, cluster.endpoint(0), traffic.clone()));
        let client = client(&runtime, &cluster);
        Self { scene: Scene::new(cluster, 160, 45), client, traffic, url, runtime }
    }

    fn open(&self, arguments: &str) -> &Terminal {
        self.scene.start(&format!("--endpoints {} {arguments}", self.url));
        self.scene.wait_for("1 of 1 alive");
        self.scene.type_line(&format!(":keys {PREFIX}/"));
        &self.scene
    }

    fn put(&self, name: &str, value: &str) {
        self.runtime.block_on(put(&self.client, format!("{PREFIX}/{name}"), value));
    }

    /// Since the last call.
    fn megabytes_sent(&self) -> usize {
        self.traffic.response_bytes.swap(0, Ordering::Relaxed) / MB
    }
}

async fn proxy(listener: TcpListener, member: String, traffic: Arc<Traffic>) {
    while let Ok((client, _)) = listener.accept().await {
        let Ok(server) = TcpStream::connect(&member).await else { return };
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = server.into_split();
        let counts = traffic.clone();
        tokio::spawn(async move {
            let mut chunk = vec![0; 1 << 16];
            while let Ok(n @ 1..) = from_client.read(&mut chunk).await {
                let is_ours =
                    chunk[..n].windows(PREFIX.len()).any(|part| part == PREFIX.as_bytes());
                counts.requests.fetch_add(usize::from(is_ours), Ordering::Relaxed);
                drop(to_server.write_all(&chunk[..n]).await);
            }
        });
        let counts = traffic.clone();
        tokio::spawn(async move {
            let mut chunk = vec![0; 1 << 16];
            while let Ok(n @ 1..) = from_server.read(&mut chunk).await {
                counts.response_bytes.fetch_add(n, Ordering::Relaxed);
                drop(to_client.write_all(&chunk[..n]).await);
            }
        });
    }
}

#[test]
#[ignore = "long"]
fn holding_down_reads_only_the_value_where_it_stops() {
    const N_KEYS: usize = 60;
    let fixture = Fixture::start();
    for number in 0..N_KEYS {
        fixture.put(&format!("big/{number:02}"), &format!("value-{number:02}\n{}", "x".repeat(MB)));
    }
    let terminal = fixture.open("");
    terminal.wait_for("in the first 6 of 60 keys");
    assert!(fixture.megabytes_sent() <= 8);
    terminal.press_for("Enter", "   19   ");
    // A busy host delays key presses, and the dashboard rightly reads a value in such a pause.
    let mut n_pauses = 0;
    for _ in 0..N_KEYS {
        let pressed = Instant::now();
        terminal.press("Down");
        std::thread::sleep(Duration::from_millis(25));
        n_pauses += usize::from(pressed.elapsed() > Duration::from_millis(90));
    }
    terminal.wait_for("value-59");
    let sent = fixture.megabytes_sent();
    println!("{sent} MB for {N_KEYS} rows, with {n_pauses} pauses");
    assert!(sent <= n_pauses + 8, "{sent} MB with {n_pauses} pauses");
}

#[test]
fn rows_follow_the_cluster_and_cost_nothing_while_it_is_quiet() {
    let fixture = Fixture::start();
    fixture.put("limit", "first-value");
    let terminal = fixture.open("");
    terminal.wait_for("first-value");
    fixture.put("dir/a", "12345");
    fixture.put("limit", "second-value");
    terminal.wait_for_all(&["second-value", "dir/", "2 keys"]);
    terminal.press_for("Up", "19 B in 1 key");
    // Eight polls in a row.
    let requests = &fixture.traffic.requests;
    testbed::wait::block_until("no more requests", testbed::wait::Polling::secs(30), || {
        requests.store(0, Ordering::Relaxed);
        std::thread::sleep(Duration::from_secs(2));
        requests.load(Ordering::Relaxed) == 0
    });
}

#[test]
fn a_search_includes_values_but_no_secrets() {
    let fixture = Fixture::start();
    fixture.put("db/url", "postgres://Needle.internal");
    fixture.put("needle-name", "other");
    fixture.put("plain", "other");
    fixture.put("secret", r#"{"apiVersion":"v1","kind":"Secret","data":{"a":"needle"}}"#);
    fixture.put("tokens/a", "needle");
    let scene = &fixture.scene;
    scene.write("config", format!("hide: [{PREFIX}/tokens/]"));
    let search = |terminal: &Terminal| {
        terminal.wait_for("5 keys");
        terminal.type_line("/needle");
        terminal.wait_for_all(&["1 found among 5 keys", "V values"]);
        terminal.press("V");
        terminal.wait_for_all(&["2 found among 5", "2 hidden", "postgres://Needle.internal"]);
        terminal.press_for("V", "1 found among 5 keys");
        terminal.press_for("q", "ended-with=0");
    };
    search(fixture.open("--config config --record recording.gz"));
    let gzip =
        std::process::Command::new("gzip").arg("-dc").arg(scene.path("recording.gz")).output();
    let recording = String::from_utf8(gzip.expect("gzip runs").stdout).expect("JSON");
    assert!(recording.contains("\"Search\"") && !recording.contains("SearchValues"));

    let saved = scene.etcdctl(&format!("snapshot save {}", scene.path("snapshot.db").display()));
    assert!(saved.contains("Snapshot saved"), "{saved}");
    let program = testbed::programs::quorate().display();
    scene.type_line(&format!(
        "clear; {program} --config config --open snapshot.db; echo ended-with=$?"
    ));
    scene.wait_for_all(&["SPACE /browsed/", " B in 5 keys"]);
    search(scene);
}

/// etcd 3.7 lists keys without their leases.
#[test]
fn a_real_lock_shows_its_holder_and_its_lease() {
    const HOLDER: i64 = 0x7bbb_0000_0000;
    const WAITER: i64 = 0x7aaa_0000_0000;
    let fixture = Fixture::start();
    let put = |name: String, lease: i64| {
        let key = format!("{PREFIX}/{name}").into();
        let request = pb::PutRequest { key, lease, ..Default::default() };
        fixture.runtime.block_on(fixture.client.kv().put(request)).expect("a put");
    };
    for lease in [HOLDER, WAITER] {
        fixture.runtime.block_on(fixture.client.lease().grant(600, lease)).expect("a lease");
        put(format!("lock/{lease:x}"), lease);
    }
    put(format!("not-a-lock/{HOLDER:x}"), 0);
    put("session".into(), WAITER);
    let terminal = fixture.open("");
    terminal.wait_for("session");
    for key in ["Down", "Enter", "Up", "Enter"] {
        terminal.press(key);
    }
    let screen = terminal.wait_until("both folders", |screen| {
        let tree = screen.lines().filter_map(|row| row.split("││").next());
        tree.filter(|row| row.contains("7bbb00000000")).count() == 2
    });
    assert!(screen.contains("7aaa00000000   waiting"), "{screen}");
    assert_eq!(screen.matches("7bbb00000000   holder").count(), 1, "{screen}");
    terminal.press("G");
    terminal.wait_for_all(&["VALUE /browsed/session", "L lease"]);
    terminal.press("L");
    terminal.wait_for_all(&["left of 10m", "/browsed/lock/7aaa00000000"]);
    terminal.press("Escape");
    fixture.runtime.block_on(fixture.client.lease().revoke(HOLDER)).expect("a revocation");
    terminal.wait_for("7aaa00000000   holder");
}
