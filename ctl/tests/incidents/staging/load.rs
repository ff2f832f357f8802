//! Clients that overload a cluster, and ones that do not.

use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, WatchOptions, prefix_end};
use rustix::process::Signal;

use testbed::programs;

use crate::lab::{Lab, Server, put_request};

/// Sends requests through the member at this index until the clients are stopped.
fn repeat<F: Future<Output = ()> + Send>(
    lab: &mut Lab,
    at: usize,
    pause: Duration,
    request: impl Fn(Client) -> F + Send + 'static,
) {
    let client = lab.client(at);
    let task = async move {
        loop {
            request(client.clone()).await;
            tokio::time::sleep(pause).await;
        }
    };
    lab.clients.spawn_on(task, lab.runtime.handle());
}

fn list(prefix: &'static str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.into(),
        range_end: prefix_end(prefix.as_bytes()),
        ..Default::default()
    }
}

pub fn stop_clients(lab: &mut Lab) {
    lab.clients.abort_all();
    lab.culprit = None;
}

/// Small writes, lists and short leases, with a watcher that keeps up.
pub fn ordinary_traffic(lab: &mut Lab, pause: Duration) {
    repeat(lab, 0, pause, |client| async move {
        client.kv().put(put_request("/registry/leases/node", vec![7; 500])).await.ok();
    });
    repeat(lab, 1, pause * 4, |client| async move {
        client.kv().range(list("/registry/")).await.ok();
        client.lease().grant(5, 0).await.ok();
    });
    repeat(lab, 0, pause, |client| async move {
        let options = WatchOptions { key: "/registry/leases/node".into(), ..Default::default() };
        let mut watcher = client.watch().start(options);
        while watcher.next().await.is_some() {}
    });
}

/// Small writes that are repeated whatever their outcome, as an API server does.
pub fn retry_on_every_member(lab: &mut Lab) {
    for at in 0..lab.members.len() {
        repeat(lab, at, Duration::from_millis(100), |client| async move {
            client.kv().put(put_request("/lease", vec![7; 300])).await.ok();
        });
    }
}

/// Lists 12 MB again and again through the member at this index.
fn list_repeatedly(lab: &mut Lab, at: usize) {
    for n in 0..15 {
        lab.put(&format!("/registry/configmaps/shop/big{n}"), vec![7; 800_000]).unwrap();
    }
    repeat(lab, at, Duration::from_millis(200), |client| async move {
        client.kv().range(list("/registry/configmaps/")).await.ok();
    });
}

pub fn large_reads(lab: &mut Lab) {
    lab.cluster(3, &[]);
    list_repeatedly(lab, 2);
}

/// Lowers the server's threshold for a slow apply, so that the test does not have to read gigabytes.
pub fn slow_applies(lab: &mut Lab) {
    let prefix = if lab.server == Server::Etcd35 { "experimental-" } else { "" };
    lab.cluster(1, &[&format!("--{prefix}warning-apply-duration=1ms")]);
    list_repeatedly(lab, 0);
}

pub fn write_storm(lab: &mut Lab) {
    lab.cluster(1, &["--quota-backend-bytes=536870912"]);
    repeat(lab, 0, Duration::from_millis(50), |client| async move {
        client.kv().put(put_request("/registry/events/storm", vec![7; 250_000])).await.ok();
    });
}

/// A client grants a new lease for every key that it writes, and never renews or revokes one.
pub fn lease_leak(lab: &mut Lab) {
    async fn leak(client: Client) {
        let id = client.lease().grant(3600, 0).await.unwrap().id;
        let put =
            pb::PutRequest { lease: id, ..put_request(&format!("/sessions/{id}"), Vec::new()) };
        client.kv().put(put).await.unwrap();
    }
    lab.cluster(1, &[]);
    let client = lab.client(0);
    lab.runtime.block_on(futures::future::join_all((0..1010).map(|_| leak(client.clone()))));
    repeat(lab, 0, Duration::from_millis(50), leak);
}

pub fn abandoned_leases(lab: &mut Lab) {
    lab.cluster(1, &[]);
    let lease = lab.client(0).lease();
    // In batches, so that no grant times out on a busy host.
    for _ in 0..21 {
        let grants = (0..50).map(|_| lease.grant(3600, 0));
        lab.runtime.block_on(futures::future::try_join_all(grants)).unwrap();
    }
}

/// The restart resets the member's counters, but the leases persist.
pub fn abandoned_leases_before_a_restart(lab: &mut Lab) {
    abandoned_leases(lab);
    lab.member("m1").restart();
}

/// A suspended client watches a key that keeps changing.
pub fn slow_watcher(lab: &mut Lab) {
    lab.cluster(1, &[]);
    let url = lab.members[0].client_url.clone();
    let watcher =
        lab.spawn("watcher", programs::quorate(), &["ctl", "--endpoints", &url, "watch", "/hot"]);
    while !watcher.log_text().contains("PUT") {
        lab.put("/hot", Vec::new()).unwrap();
    }
    watcher.signal(Signal::STOP).unwrap();
    lab.culprit = Some(watcher);
    for _ in 0..40 {
        lab.put_many(50, "/hot", &[7; 10_000]);
    }
}

pub fn failing_requests(lab: &mut Lab) {
    lab.cluster(1, &[]);
    repeat(lab, 0, Duration::from_millis(20), |client| async move {
        let put = pb::PutRequest { lease: 404, ..put_request("/lock", Vec::new()) };
        client.kv().put(put).await.ok();
    });
}
