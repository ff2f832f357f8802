//! Requests beside a frozen member. The client's timeouts are an hour, so a request that waits for one fails its test.

use super::{Member, connect, put};
use quorate_client::{Client, Config, Credentials, WatchOptions, http_get};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const LIMIT: Duration = Duration::from_secs(60);

/// A client whose first request goes to the first endpoint.
async fn starting_at(endpoints: &[String], credentials: Option<Credentials>) -> Client {
    let config = Config {
        request_timeout: Some(HOUR),
        dial_timeout: HOUR,
        keepalive_time: HOUR,
        credentials,
        ..Config::new(endpoints)
    };
    loop {
        let client = Client::connect(config.clone()).await.unwrap();
        if client.current_endpoint() == endpoints[0] {
            return client;
        }
    }
}

async fn write_read_and_watch(endpoints: &[String], credentials: Option<Credentials>) {
    let client = async || starting_at(endpoints, credentials.clone()).await;
    let requests = async {
        client().await.kv().put(put("a", "1")).await.unwrap();
        assert_eq!(client().await.kv().get("a").await.unwrap().kvs[0].version, 1);
        let options = WatchOptions { key: "a".into(), ..Default::default() };
        assert!(client().await.watch().start(options).next().await.unwrap().unwrap().created);
    };
    tokio::time::timeout(LIMIT, requests).await.unwrap();
}

#[tokio::test]
async fn a_frozen_member_is_passed_and_gets_no_write() {
    let [frozen, healthy] = [Member::start(), Member::start()];
    frozen.pause();
    let refused = format!("127.0.0.1:{}", testbed::free_port());
    write_read_and_watch(&[frozen.endpoint(), refused, healthy.endpoint()], None).await;
    frozen.resume();
    // It is a separate cluster, and now handles the requests that it has received.
    let resumed = connect([frozen.endpoint()]).await;
    resumed.kv().put(put("b", "1")).await.unwrap();
    assert_eq!(resumed.kv().get("a").await.unwrap().count, 0);
}

#[tokio::test]
async fn a_frozen_member_is_passed_for_one_that_denies_its_status() {
    let [frozen, healthy] = [Member::start(), Member::start()];
    let auth = connect([healthy.endpoint()]).await.auth();
    auth.user_add("root", Some("pw")).await.unwrap();
    auth.role_add("root").await.unwrap();
    auth.user_grant_role("root", "root").await.unwrap();
    auth.enable().await.unwrap();
    frozen.pause();
    let password = Credentials::Password { user: "root".to_owned(), password: "pw".to_owned() };
    write_read_and_watch(&[frozen.endpoint(), healthy.endpoint()], Some(password)).await;
}

/// Being overtaken needs a member that responds, so a slow one is still awaited if there is no other.
#[tokio::test]
async fn a_slow_member_is_awaited_beside_a_dead_one() {
    let slow = Member::start();
    let endpoints = [slow.endpoint(), format!("127.0.0.1:{}", testbed::free_port())];
    let [writer, reader] =
        [starting_at(&endpoints, None).await, starting_at(&endpoints, None).await]
            .map(|client| client.kv());
    slow.pause();
    let (written, read, ()) = tokio::join!(writer.put(put("a", "1")), reader.get("a"), async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        slow.resume();
    });
    written.unwrap();
    read.unwrap();
    let page = http_get(&Config::default(), &endpoints[0], "/metrics", LIMIT).await.unwrap();
    assert!(page.text().contains("\netcd_mvcc_put_total 1\n"));
}
