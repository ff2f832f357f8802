//! Tests against etcd 3.7.4: all services, failover, watch resumption and at-most-once writes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod changing_users;
mod frozen;
mod member;

use member::Member;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{
    Client, ClientError, Config, Credentials, EtcdError, Patience, Tls, WatchOptions, http_get,
};
use std::time::Duration;

fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    }
}

/// Kills and restarts a member off the runtime thread, so the client sees its connection close.
async fn restart(mut member: Member) -> Member {
    let restarted = tokio::task::spawn_blocking(move || {
        member.kill();
        member.run();
        member
    });
    restarted.await.unwrap()
}

async fn connect<S: Into<String>>(endpoints: impl IntoIterator<Item = S>) -> Client {
    Client::connect(Config::new(endpoints)).await.unwrap()
}

/// The first dozen connections through the balancer hang or lead to another member.
#[tokio::test]
async fn a_search_does_not_wait_for_a_hung_member() {
    let members = [Member::start(), Member::start()];
    let [other, wanted] = members.each_ref().map(Member::endpoint);
    let status = connect([&wanted]).await.maintenance().status().await.unwrap();
    let balancer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = balancer.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut hung = Vec::new();
        for n in 0..100 {
            let (mut incoming, _) = balancer.accept().await.unwrap();
            if n < 12 && n % 2 == 1 {
                hung.push(incoming);
                continue;
            }
            let address = if n < 12 { &other } else { &wanted };
            let mut member = tokio::net::TcpStream::connect(address).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut incoming, &mut member).await },
            );
        }
    });
    let hour = Duration::from_secs(3600);
    let config =
        Config { request_timeout: Some(hour), dial_timeout: hour, ..Config::new([&endpoint]) };
    let client = Client::connect(config).await.unwrap();
    let search = client.find_member(status.header.unwrap().member_id, &endpoint);
    assert!(matches!(tokio::time::timeout(Duration::from_secs(15), search).await, Ok(Ok(_))));
}

/// Every service client works, and errors keep the server's message.
#[tokio::test]
async fn all_services_work() {
    let member = Member::start();
    let client = connect([member.endpoint()]).await;
    client.kv().put(put("a", "1")).await.unwrap();
    assert_eq!(&client.kv().get("a").await.unwrap().kvs[0].value[..], b"1");
    assert_eq!(client.maintenance().status().await.unwrap().version, "3.7.4");
    assert_eq!(client.cluster().member_list().await.unwrap().members.len(), 1);
    let lease = client.lease().grant(60, 0).await.unwrap().id;
    assert_eq!(client.lease().keep_alive_once(lease).await.unwrap().ttl, 60);
    assert_eq!(client.lease().list().await.unwrap().leases.len(), 1);
    client.lease().revoke(lease).await.unwrap();
    let gone = client.lease().keep_alive_once(lease).await.unwrap_err();
    assert_eq!(gone.etcd(), Some(EtcdError::LeaseNotFound));
    assert!(!client.auth().status().await.unwrap().enabled);
    let lock = client.lock().lock("l", 0).await.unwrap();
    client.lock().unlock(lock.key).await.unwrap();
    let error = client.kv().put(put("", "")).await.unwrap_err();
    assert_eq!(error.etcd(), Some(EtcdError::EmptyKey));
    assert_eq!(error.message(), "etcdserver: key is not provided");
    assert!(!error.is_retryable() && !error.is_outcome_unknown());
}

#[tokio::test]
async fn fails_over_to_the_next_endpoint() {
    let (mut first, second) = (Member::start(), Member::start());
    let client = connect([first.endpoint(), second.endpoint()]).await;
    client.kv().put(put("who", "first")).await.unwrap();
    second_put(&second).await;
    tokio::task::spawn_blocking(move || first.kill()).await.unwrap();
    let response = client.kv().get("who").await.unwrap();
    assert_eq!(&response.kvs[0].value[..], b"second");
    client.kv().put(put("w", "1")).await.unwrap();
    assert_eq!(client.current_endpoint(), second.endpoint());
}

async fn second_put(member: &Member) {
    let client = connect([member.endpoint()]).await;
    client.kv().put(put("who", "second")).await.unwrap();
}

/// An unreachable cluster fails immediately by default, or at the timeout with `UntilTimeout`.
#[tokio::test]
async fn unreachable_cluster_is_reported() {
    let endpoint = format!("127.0.0.1:{}", testbed::free_port());
    let client = connect([&endpoint]).await;
    let error = client.kv().put(put("a", "")).await.unwrap_err();
    assert!(matches!(error, ClientError::Connect { .. }), "{error:?}");
    assert!(error.is_unavailable() && error.is_unsent() && !error.is_outcome_unknown());
    let config = Config {
        patience: Patience::UntilTimeout,
        request_timeout: Some(Duration::from_millis(300)),
        ..Config::new([&endpoint])
    };
    let error = Client::connect(config).await.unwrap().kv().get("a").await.unwrap_err();
    assert_eq!(error.message(), "context deadline exceeded");
    assert!(error.is_unavailable());
}

/// Every event arrives exactly once and in order.
#[tokio::test]
async fn watch_resumes_after_restart() {
    let member = Member::start();
    let client = connect([member.endpoint()]).await;
    let options = WatchOptions { key: "k".into(), ..Default::default() };
    let mut watcher = client.watch().start(options);
    assert!(watcher.next().await.unwrap().unwrap().created);
    for n in 0..5 {
        client.kv().put(put("k", &n.to_string())).await.unwrap();
    }
    let mut seen = Vec::new();
    collect(&mut watcher, &mut seen, 5).await;
    let _member = restart(member).await;
    for n in 5..10 {
        client.kv().put(put("k", &n.to_string())).await.unwrap();
    }
    collect(&mut watcher, &mut seen, 10).await;
    let expected: Vec<String> = (0..10).map(|n: u32| n.to_string()).collect();
    assert_eq!(seen, expected);
}

async fn collect(watcher: &mut quorate_client::Watcher, seen: &mut Vec<String>, count: usize) {
    while seen.len() < count {
        let message = tokio::time::timeout(Duration::from_secs(10), watcher.next());
        for event in message.await.unwrap().unwrap().unwrap().events {
            seen.push(String::from_utf8(event.kv.unwrap().value.to_vec()).unwrap());
        }
    }
}

/// The error carries the oldest revision that can still be watched.
#[tokio::test]
async fn compacted_watch_reports_the_compact_revision() {
    let member = Member::start();
    let client = connect([member.endpoint()]).await;
    for n in 0..5 {
        client.kv().put(put("k", &n.to_string())).await.unwrap();
    }
    let request = pb::CompactionRequest { revision: 4, physical: true };
    client.kv().compact(request).await.unwrap();
    let options = WatchOptions { key: "k".into(), start_revision: 2, ..Default::default() };
    let mut watcher = client.watch().start(options);
    assert!(watcher.next().await.unwrap().unwrap().created);
    let error = watcher.next().await.unwrap().unwrap_err();
    assert!(matches!(error, ClientError::Compacted { compact_revision: 4 }), "{error:?}");
    assert!(watcher.next().await.is_none());
}

/// Writes in flight when the member is killed are never applied twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_is_applied_twice() {
    let mut member = Member::start();
    let client = connect([member.endpoint()]).await;
    client.kv().put(put("warm", "")).await.unwrap();
    let writers: Vec<_> = (0..50)
        .map(|n| {
            let client = client.clone();
            tokio::spawn(async move {
                let mut results = Vec::new();
                for round in 0..200 {
                    let key = format!("w/{n}/{round}");
                    results.push((key.clone(), client.kv().put(put(&key, "x")).await));
                    if results.last().is_some_and(|(_, result)| result.is_err()) {
                        break;
                    }
                }
                results
            })
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(150)).await;
    member.kill();
    let mut results = Vec::new();
    for writer in writers {
        results.extend(writer.await.unwrap());
    }
    member.run();
    let mut failed = 0;
    for (key, result) in results {
        let response = client.kv().get(key.clone()).await.unwrap();
        match (&result, response.kvs.first()) {
            (_, Some(kv)) if kv.version > 1 => panic!("{key} was written {} times", kv.version),
            (Err(error), Some(_)) => {
                assert!(error.is_outcome_unknown(), "{key}: {error:?}");
                failed += 1;
            }
            (Err(_), None) => failed += 1,
            // `--unsafe-no-fsync` loses nothing when only the process dies.
            (Ok(_), None) => panic!("{key} was acknowledged and is gone"),
            (Ok(_), Some(_)) => {}
        }
    }
    assert!(failed > 0, "the member died too late to interrupt any write");
}

#[tokio::test]
async fn snapshot_is_verified() {
    let member = Member::start();
    let client = connect([member.endpoint()]).await;
    client.kv().put(put("a", "1")).await.unwrap();
    // The storage version is written after the cluster version, and each can wait for a 4 s timer.
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    loop {
        let mut snapshot = client.maintenance().snapshot().await.unwrap();
        let mut bytes = 0;
        while let Some(chunk) = snapshot.next().await.unwrap() {
            bytes += chunk.len() as u64;
        }
        assert_eq!(snapshot.received(), bytes);
        assert_eq!(snapshot.sha256().unwrap().len(), 64);
        if snapshot.version() == "3.7.0" {
            return;
        }
        assert!(std::time::Instant::now() < deadline, "version {:?}", snapshot.version());
    }
}

/// The client logs in automatically, and again after the server has forgotten its token.
#[tokio::test]
async fn token_is_fetched_and_renewed() {
    let member = Member::start();
    let open = connect([member.endpoint()]).await;
    open.auth().user_add("root", Some("pw")).await.unwrap();
    open.auth().role_add("root").await.unwrap();
    open.auth().user_grant_role("root", "root").await.unwrap();
    open.auth().enable().await.unwrap();
    let refused = open.kv().put(put("a", "1")).await.unwrap_err();
    assert_eq!(refused.etcd(), Some(EtcdError::UserNameIsEmpty));
    let password = Credentials::Password { user: "root".to_owned(), password: "pw".to_owned() };
    let config = Config { credentials: Some(password), ..Config::new([member.endpoint()]) };
    let client = Client::connect(config).await.unwrap();
    client.kv().put(put("a", "1")).await.unwrap();
    // Simple tokens live in memory only: after a restart the old one is unknown.
    let member = restart(member).await;
    client.kv().put(put("a", "2")).await.unwrap();
    let wrong = Credentials::Password { user: "root".to_owned(), password: "no".to_owned() };
    let config = Config { credentials: Some(wrong), ..Config::new([member.endpoint()]) };
    let error = Client::connect(config).await.unwrap().kv().get("a").await.unwrap_err();
    assert_eq!(error.etcd(), Some(EtcdError::AuthFailed));
}

/// An untrusted certificate is rejected before anything is sent, unless verification is disabled.
#[tokio::test]
async fn tls_checks_the_certificate() {
    let member = Member::start_with_tls();
    let endpoint = format!("https://{}", member.endpoint());
    let strict = connect([&endpoint]).await;
    let error = strict.kv().put(put("a", "1")).await.unwrap_err();
    assert!(matches!(error, ClientError::Connect { .. }), "{error:?}");
    assert!(error.message().contains("TLS handshake failed"), "{error}");
    let tls = Tls { skip_verify: true, ..Tls::default() };
    // With TLS configured, an endpoint without a scheme uses it.
    let config = Config { tls: Some(tls), ..Config::new([member.endpoint()]) };
    let version = http_get(&config, &endpoint, "/version", Duration::from_secs(5)).await.unwrap();
    assert_eq!(version.status, 200);
    let client = Client::connect(config).await.unwrap();
    client.kv().put(put("a", "1")).await.unwrap();
}

#[tokio::test]
async fn connects_over_a_unix_socket() {
    let member = Member::start();
    let client = connect([format!("unix://{}", member.socket().display())]).await;
    client.kv().put(put("a", "1")).await.unwrap();
    assert_eq!(&client.kv().get("a").await.unwrap().kvs[0].value[..], b"1");
}

#[tokio::test]
async fn http_helper_reads_metrics() {
    let member = Member::start();
    let config = Config::default();
    let second = Duration::from_secs(5);
    let version = http_get(&config, &member.endpoint(), "/version", second).await.unwrap();
    assert!(version.text().contains("\"etcdserver\":\"3.7.4\""));
    let metrics = http_get(&config, &member.endpoint(), "/metrics", second).await.unwrap();
    assert!(metrics.text().contains("etcd_server_has_leader 1"));
    assert_eq!(http_get(&config, &member.endpoint(), "/none", second).await.unwrap().status, 404);
}
