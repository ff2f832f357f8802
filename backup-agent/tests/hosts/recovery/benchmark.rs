//! Measures the time from `recover` to the first write, on kubeadm with two of three hosts lost. See `docs/development.md`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_client::proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use quorate_client::{Client, Config, Tls};
use testbed::Version;
use testbed::hosts::{Lab, Layout, Plan};

use super::operator::{STORE, etcd, power_off, run, wait_for_no_quorum};

/// Typical of a Kubernetes object.
const VALUE_BYTES: usize = 6 << 10;
/// etcd's limit on the operations of one transaction.
const BATCH: usize = 128;

/// `QUORATE_TEST_BENCH_MIB` sets the size, and `--programs` selects an optimised agent. With
/// `QUORATE_TEST_BENCH_STORE`, there is a store with a backup, which the rescued data is compared with.
#[test]
#[ignore = "long"]
fn first_write() -> Result<()> {
    let mib: usize = std::env::var("QUORATE_TEST_BENCH_MIB").map_or(Ok(16), |text| text.parse())?;
    let mut lab = Lab::start(Plan::new(Layout::Kubeadm, etcd(Version::V3_6_18)))?;
    let [ca, cert, key] = lab.credentials().map(Some);
    let tls = Some(Tls { ca, cert, key, ..Tls::default() });
    let config = Config { tls, ..Config::new([lab.hosts[0].client_url()]) };
    let runtime = tokio::runtime::Runtime::new()?;
    let connect = |timeout| {
        runtime
            .block_on(Client::connect(Config { request_timeout: Some(timeout), ..config.clone() }))
    };
    let put = |client: &Client, key: String, value: Vec<u8>| {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        runtime.block_on(client.kv().put(request))
    };
    let (client, mut value) = (connect(Duration::from_secs(30))?, vec![0; VALUE_BYTES]);
    rand::fill(&mut value[..]);
    for batch in 0..(mib << 20) / (VALUE_BYTES * BATCH) {
        let puts = (0..BATCH).map(|number| {
            // Rotating is much cheaper than generating new random bytes.
            value.rotate_left(1);
            let (key, value) = (format!("/bulk/{batch}/{number}").into(), value.clone().into());
            let put = PutRequest { key, value, ..PutRequest::default() };
            RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        });
        let txn = TxnRequest { success: puts.collect(), ..TxnRequest::default() };
        testbed::wait_for("a write", || Ok(runtime.block_on(client.kv().txn(txn.clone()))?))?;
    }
    let store = std::env::var_os("QUORATE_TEST_BENCH_STORE").map_or("", |_| STORE);
    if !store.is_empty() {
        run(&lab.hosts[0], &format!("backup now {store}"))?;
    }
    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;

    let (host, began) = (&lab.hosts[0], Instant::now());
    std::thread::scope(|scope| {
        let recovery = scope.spawn(|| run(host, &format!("recover --yes -v {store}")));
        // A new client for each attempt, so that no reconnection backoff is measured.
        while let Err(error) =
            put(&connect(Duration::from_millis(500))?, "first".into(), Vec::new())
        {
            ensure!(!recovery.is_finished(), "no write succeeded: {error}: {:?}", recovery.join());
            std::thread::sleep(Duration::from_millis(100));
        }
        let took = began.elapsed();
        ensure!(recovery.join().expect("the recovery has not panicked")?.contains("Recovered in"));
        println!("first write after {:.1} s at {mib} MiB", took.as_secs_f64());
        Ok(())
    })
}
