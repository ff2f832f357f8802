//! Searches many keys on etcd beside a writer, and prints what that costs. `QUORATE_TEST_BENCH_KEYS` sets their number.

use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use testbed::temporary::{Cluster, Setup};
use testbed::wait::{Polling, block_until};
use testbed::{Version, reference};
use tokio::runtime::Runtime;

use crate::actions::open;
use crate::scene::client;

const KEYS_PER_TXN: usize = 1000;
const PUT_EVERY: Duration = Duration::from_millis(10);

fn put(key: String) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: vec![b'v'; 100].into(), ..Default::default() }
}

async fn fill(client: &Client, n_keys: usize) {
    for team in 0..n_keys / KEYS_PER_TXN {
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

/// The p99 of a writer's puts while `work` runs, counted from when each was due.
fn p99_during(runtime: &Runtime, client: Client, work: impl FnOnce()) -> Duration {
    let (running, guard) = tokio::sync::oneshot::channel::<()>();
    let writer = runtime.spawn(async move {
        let (mut ticks, mut latencies) = (tokio::time::interval(PUT_EVERY), Vec::new());
        while !running.is_closed() {
            let due = ticks.tick().await;
            client.kv().put(put("/writer".into())).await.expect("a put");
            latencies.push(due.elapsed());
        }
        latencies.sort();
        latencies[latencies.len() * 99 / 100]
    });
    work();
    drop(guard);
    runtime.block_on(writer).expect("the writer ends")
}

#[test]
#[ignore = "long"]
fn benchmark_of_a_search() {
    let n_keys =
        std::env::var("QUORATE_TEST_BENCH_KEYS").map_or(25_000, |n| n.parse().expect("a number"));
    let (server, flags) =
        (reference(Version::V3_6_18, "etcd"), vec![format!("--max-txn-ops={KEYS_PER_TXN}")]);
    let cluster = Cluster::start_as(Setup { server, n_members: 3, flags });
    let (runtime, home) =
        (Runtime::new().expect("a runtime"), tempfile::tempdir().expect("a directory"));
    let client = client(&runtime, &cluster);
    runtime.block_on(fill(&client, n_keys));
    let terminal = open(&cluster, home.path());
    terminal.wait_for_all(&["3 of 3 alive", "checks passed"]);
    terminal.press_for("4", "/registry/");
    // The dashboard starts with a comparison of the members' data.
    std::thread::sleep(Duration::from_micros(20 * n_keys as u64));

    let (memory, began, mut slowest_key) = (terminal.peak_kib(), Instant::now(), Duration::ZERO);
    let with_search = p99_during(&runtime, client.clone(), || {
        terminal.type_line("/checkout");
        block_until("the end of the search", Polling::secs(300).every_ms(500), || {
            for panel in ["─ SPACE", "─ SEARCH"] {
                let pressed = Instant::now();
                terminal.press_for("Tab", panel);
                slowest_key = slowest_key.max(pressed.elapsed());
            }
            terminal.screen().contains("found among")
        });
    });
    let took = began.elapsed();
    terminal.wait_for_all(&[" 25 found among", "/registry/pods/team-24/Checkout"]);
    let without = p99_during(&runtime, client, || std::thread::sleep(took));
    terminal.enter("/web", "only the first 1,000");
    println!("{n_keys} keys in {took:.1?}; the slowest key press took {slowest_key:.0?}");
    println!("p99 of the puts: {with_search:.1?} with the search, {without:.1?} without");
    println!("peak memory: {memory} KiB before, {} KiB after", terminal.peak_kib());
}
