//! Connects to a cluster, and reads and writes its keys. Every failure panics.

use std::collections::BTreeMap;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, Credentials, prefix_end};

/// Each key's value and modification revision.
pub type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// The password of root, unless a test needs a particular one.
pub const PASSWORD: &str = "a word for tests";

/// A client of these endpoints.
pub async fn client(endpoints: &str) -> Client {
    Client::connect(Config::new(endpoints.split(','))).await.expect("a client")
}

pub async fn client_with(url: &str, credentials: Credentials) -> Client {
    let config = Config { credentials: Some(credentials), ..Config::new([url]) };
    Client::connect(config).await.expect("a client")
}

pub async fn root_client(url: &str, password: &str) -> Client {
    client_with(url, Credentials::Password { user: "root".into(), password: password.into() }).await
}

/// Returns the revision.
pub async fn put(client: &Client, key: &str, value: &str) -> i64 {
    put_leased(client, key, value, 0).await
}

pub async fn put_leased(client: &Client, key: &str, value: &str, lease: i64) -> i64 {
    let key = key.to_owned().into();
    let value = value.to_owned().into();
    let request = pb::PutRequest { key, value, lease, ..Default::default() };
    client.kv().put(request).await.expect("a put").header.expect("a header").revision
}

/// Writes `n` keys of about `size` bytes; returns the last revision.
pub async fn put_many(client: &Client, prefix: &str, n: usize, size: usize) -> i64 {
    let mut revision = 0;
    for index in 0..n {
        let value = format!("{index}-{}", "v".repeat(size));
        revision = put(client, &format!("{prefix}/{index:05}"), &value).await;
    }
    revision
}

/// Returns the revision.
pub async fn delete(client: &Client, key: &str) -> i64 {
    let request = pb::DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
    client.kv().delete(request).await.expect("deleted").header.expect("a header").revision
}

pub async fn delete_prefix(client: &Client, prefix: &str) {
    let key = prefix.to_owned().into();
    let range_end = prefix_end(prefix.as_bytes());
    let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
    client.kv().delete(request).await.expect("deleted");
}

pub async fn compact(client: &Client, revision: i64) {
    let request = pb::CompactionRequest { revision, physical: true };
    client.kv().compact(request).await.expect("compacted");
}

/// Compacts at the current revision.
pub async fn compact_all(client: &Client) {
    compact(client, get_all(client).await.1).await;
}

/// Every key, and the store's revision.
pub async fn get_all(client: &Client) -> (Keys, i64) {
    let request =
        pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let answer = client.kv().range(request).await.expect("a range");
    let keys = answer.kvs.iter().map(|kv| (kv.key.to_vec(), (kv.value.to_vec(), kv.mod_revision)));
    (keys.collect(), answer.header.expect("a header").revision)
}

/// Every key, as `key=value`.
pub async fn pairs(client: &Client) -> Vec<String> {
    let keys = get_all(client).await.0.into_iter();
    keys.map(|(key, (value, _))| format!("{}={}", key.escape_ascii(), value.escape_ascii()))
        .collect()
}

pub async fn n_keys(client: &Client, prefix: &str) -> usize {
    get_all(client).await.0.keys().filter(|key| key.starts_with(prefix.as_bytes())).count()
}
