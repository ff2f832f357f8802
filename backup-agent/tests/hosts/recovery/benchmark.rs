//! Measures the time from `recover` to the first write, on kubeadm with two of three hosts lost. See `docs/development.md`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_client::proto::etcdserverpb::PutRequest;
use quorate_client::{Client, Config, Tls};
use testbed::Version;
use testbed::hosts::{Lab, Layout, Plan};

use super::operator::{STORE, etcd, power_off, run};

const VALUE_BYTES: usize = 256 << 10;

/// `QUORATE_BENCH_MIB` sets the size, and `QUORATE_BENCH_AGENT` names an optimised binary. With `QUORATE_BENCH_STORE`, the rescued data is first stored as a backup.
#[test]
#[ignore = "a benchmark"]
fn first_write() -> Result<()> {
    let mib: usize = std::env::var("QUORATE_BENCH_MIB").map_or(Ok(16), |text| text.parse())?;
    let mut lab = Lab::start(Plan::new(Layout::Kubeadm, etcd(Version::V3_6_18)))?;
    let [ca, cert, key] = lab.credentials().map(Some);
    let tls = Some(Tls { ca, cert, key, ..Tls::default() });
    let config = Config { tls, ..Config::new([lab.hosts[0].client_url()]) };
    let runtime = tokio::runtime::Runtime::new()?;
    let put = |key: String, value: Vec<u8>, timeout| {
        runtime.block_on(async {
            let client =
                Client::connect(Config { request_timeout: Some(timeout), ..config.clone() })
                    .await?;
            client
                .kv()
                .put(PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() })
                .await
        })
    };
    let mut value = vec![0; VALUE_BYTES];
    for number in 0..(mib << 20) / VALUE_BYTES {
        rand::fill(&mut value[..]);
        testbed::wait_for("a write", || {
            Ok(put(format!("/bulk/{number}"), value.clone(), Duration::from_secs(30))?)
        })?;
    }
    if let Some(agent) = std::env::var_os("QUORATE_BENCH_AGENT") {
        lab.hosts[0].remove_agent()?;
        std::fs::copy(agent, lab.hosts[0].path("/usr/bin/quorate-backup-agent"))?;
    }
    let store = std::env::var_os("QUORATE_BENCH_STORE").map_or("", |_| STORE);
    power_off(&mut lab, &[1, 2])?;

    let (host, began) = (&lab.hosts[0], Instant::now());
    std::thread::scope(|scope| {
        let recovery = scope.spawn(|| run(host, &format!("recover --yes {store}")));
        while put("first".into(), Vec::new(), Duration::from_millis(500)).is_err()
            && !recovery.is_finished()
        {
            std::thread::sleep(Duration::from_millis(100));
        }
        let took = began.elapsed();
        ensure!(
            recovery.join().expect("the recovery has not panicked")?.contains("Recovered from")
        );
        println!("first write after {:.1} s at {mib} MiB", took.as_secs_f64());
        Ok(())
    })
}
