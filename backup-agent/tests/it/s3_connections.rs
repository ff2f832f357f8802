//! How the agent connects to a store: certificates and proxies. `server/tests/listeners/certificates` has many more certificates.

use std::process::Command;

use quorate_backup::store::{S3Options, S3Store, SnapshotStore};
use testbed::{Leaf, Pki};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::support::{
    Agent, BUCKET, FaultyS3Proxy, StrictS3, credentials, s3_options, temp_dir, text,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_self_signed_certificate_is_trusted_once_it_is_named() {
    let dir = temp_dir();
    let line = "req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=store -addext subjectAltName=IP:127.0.0.1";
    let mut openssl = Command::new("openssl");
    testbed::output(openssl.args(line.split(' ')).current_dir(&dir)).expect("a certificate");
    let [cert, key] = ["cert", "key"].map(|name| dir.path().join(name));
    let server = StrictS3::start_with(Some((&cert, &key))).await;
    let agent = || Agent::with_s3_at(&server.url, "b");
    agent().backup(&["list"]).await.fails(6);
    agent().with("--s3-cacert", text(&cert)).backup(&["list"]).await.ok();
    agent().with_variable("AWS_CA_BUNDLE", text(&cert)).backup(&["list"]).await.ok();

    let unrelated = Pki::new(dir.path()).expect("a CA").ca();
    for bundle in [text(&unrelated), "/nonexistent"] {
        let agent = agent().with_variable("SSL_CERT_FILE", text(&cert));
        agent.with_variable("AWS_CA_BUNDLE", bundle).backup(&["list"]).await.ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_certificate_is_explained_and_not_retried() {
    let dir = temp_dir();
    let [ours, other] = ["a", "b"].map(|name| Pki::new(&dir.path().join(name)).expect("a CA"));
    let leaf = || Leaf { file: "store", names: &["store.test"], ..Leaf::default() };
    for (issuer, leaf, words) in [
        (&other, leaf(), ["unknown authority", "--s3-cacert FILE"]),
        (&ours, Leaf { is_expired: true, ..leaf() }, ["has expired", "renew"]),
        (&ours, Leaf { names: &["minio.test"], ..leaf() }, ["minio.test", "--s3-endpoint"]),
    ] {
        let pair = issuer.issue(&leaf).expect("a certificate");
        let server = StrictS3::start_with(Some((&pair.cert, &pair.key))).await;
        let proxy = FaultyS3Proxy::start(&server.url).await;
        let agent =
            Agent::with_s3_at("https://store.test", "b").with("--s3-cacert", text(&ours.ca()));
        let agent = agent.with("--s3-path-style", "true");
        let agent = agent.with("--s3-region", "us-east-1").with_variable("HTTPS_PROXY", &proxy.url);
        let error = agent.backup(&["list"]).await.fails(6).stderr;
        assert!(words.iter().all(|word| error.contains(word)), "{error}");
        // A listing sends two requests at once. With retries, each would need six tunnels.
        assert!((1..=2).contains(&proxy.n_tunnels()), "{} tunnels", proxy.n_tunnels());

        // A restore would skip an unreadable backup, and take an older one.
        let options = S3Options { ca_file: Some(ours.ca()), ..s3_options(&server.url, dir.path()) };
        let store = S3Store::open(BUCKET, "b", &options).await.expect("a store");
        assert!(!store.stat("a").await.expect_err("a rejection").is_unreadable_object());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_is_used_except_for_loopback_and_no_proxy() {
    let dir = temp_dir();
    let pki = Pki::new(dir.path()).expect("an authority");
    let leaf = Leaf { file: "store", names: &["store.test", "127.0.0.1"], ..Leaf::default() };
    let pair = pki.issue(&leaf).expect("a certificate");
    let server = StrictS3::start_with(Some((&pair.cert, &pair.key))).await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let agent = |url: &str| {
        let agent = Agent::with_s3_at(url, "b").with("--s3-cacert", text(&pki.ca()));
        agent.with_variable("HTTPS_PROXY", &proxy.url)
    };
    agent("https://store.test").backup(&["list"]).await.ok();
    assert!(proxy.n_tunnels() > 0);
    let n_before = proxy.n_tunnels();
    agent(&server.url).backup(&["list"]).await.ok();
    // Only the proxy knows the name.
    let direct = agent("https://store.test").with_variable("NO_PROXY", "*.test:443");
    direct.backup(&["list", "--store-timeout=1"]).await.fails(6);
    assert_eq!(proxy.n_tunnels(), n_before);
}

/// Only the proxy has to resolve the store's name.
#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_gets_the_stores_name_and_its_own_password() {
    for (scheme, start) in
        [("http", "get http://store.test/"), ("https", "connect store.test:443 ")]
    {
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://me:p%40ss@{}", proxy.local_addr().expect("its address"));
        let agent = Agent::with_s3_at(&format!("{scheme}://store.test"), "b");
        let agent = agent.with("--store-timeout", "6").with_variable("ALL_PROXY", &url);
        let first_request = tokio::spawn(async move {
            let (mut stream, mut head) = (BufReader::new(proxy.accept().await?.0), String::new());
            while stream.read_line(&mut head).await? > "\r\n".len() {}
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await.map(|()| head)
        });
        let error = agent.backup(&["list"]).await.fails(6).stderr;
        assert!(!error.contains("p%40ss") && first_request.is_finished(), "{error}");
        let head = first_request.await.expect("no panic").expect("a request");
        assert!(head.to_lowercase().starts_with(start), "{head}");
        assert!(head.contains("uthorization: Basic bWU6cEBzcw=="), "{head}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_in_variables_may_end_in_a_line_break() {
    let server = StrictS3::start().await;
    let mut list = Agent::with_s3_at(&server.url, "b").command(&["backup", "list"]);
    let keys = credentials().into_iter().filter(|(name, _)| name.contains("KEY"));
    testbed::output(list.envs(keys.map(|(name, key)| (name, key + "\n")))).expect("a listing");
}
