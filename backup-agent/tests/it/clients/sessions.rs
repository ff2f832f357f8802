//! What a client holds from before the outage: a token, a lease and a watch.

use std::time::Duration;

use quorate_client::{Credentials, EtcdError, WatchOptions};
use testbed::wait::until;

use super::outage::Outage;
use crate::support::{PASSWORD, QUORATE, client_with, put_leased, put_many, root_client};

const LEASE: i64 = 7;

#[tokio::test(flavor = "multi_thread")]
async fn a_session_continues_after_a_recovery_of_etcd() {
    for version in testbed::thorough(&["3.7.4"][..], &["3.4.23", "3.5.37", "3.7.4"]) {
        session_continues(version, async |outage| outage.recover().await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_session_continues_after_a_recovery_of_quorate() {
    session_continues(QUORATE, async |outage| outage.recover().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_session_continues_after_a_restore() {
    for version in ["3.4.23", "3.7.4", QUORATE] {
        session_continues(version, async |outage| outage.restore().await).await;
    }
}

async fn session_continues(version: &str, bring_back: impl AsyncFnOnce(&mut Outage)) {
    let mut outage = Outage::prepare(version).await;
    outage.cluster.enable_auth(PASSWORD).await;
    let root = root_client(outage.url(), PASSWORD).await;
    root.lease().grant(600, LEASE).await.expect("a lease");
    put_leased(&root, "lock", "", LEASE).await;
    outage.back_up().await;
    // The token is issued at a higher Raft index than the backup has.
    let revision = put_many(&root, "later", 50, 10).await;
    let token = root.auth().authenticate("root", PASSWORD).await.expect("a login").token;
    outage.lose_quorum();
    bring_back(&mut outage).await;

    let root = root_client(outage.url(), PASSWORD).await;
    until("a read", Duration::from_secs(60), async || root.kv().get("lock").await).await;
    let rejected =
        client_with(outage.url(), Credentials::Token(token)).await.kv().get("lock").await;
    let rejected = rejected.expect_err("the old token is unknown");
    assert_eq!(rejected.etcd(), Some(EtcdError::InvalidAuthToken), "{version}: {rejected}");

    root.lease().keep_alive_once(LEASE).await.expect("the lease lives on");
    assert_eq!(root.kv().get("lock").await.expect("a read").kvs[0].lease, LEASE);

    let resumed =
        WatchOptions { key: "lock".into(), start_revision: revision + 1, ..Default::default() };
    let mut watcher = root.watch().start(resumed);
    let ended = until("the watch to end", Duration::from_secs(60), async || {
        watcher.next().await.expect("a response").err()
    });
    assert_eq!(ended.await.etcd(), Some(EtcdError::Compacted), "{version}");
}
