//! Tests `quorate-client` with a password against three members.

use crate::support::requests::put;
use crate::support::servers::ours;
use quorate_client::{Client, Config, Credentials, EtcdError, WatchOptions};
use quorate_proto::authpb::{Permission, permission::Type};
use std::time::Duration;
use testbed::{Cluster, Version, programs, reference};

async fn client(cluster: &Cluster, user: Option<(&str, &str)>) -> Client {
    let credentials = user.map(|(user, password)| Credentials::Password {
        user: user.to_owned(),
        password: password.to_owned(),
    });
    Client::connect(Config { credentials, ..Config::new(cluster.client_urls()) }).await.unwrap()
}

/// The client logs in automatically, logs in again when its token expires, and reports permission errors.
#[tokio::test]
async fn our_client_logs_in() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 3, &["--bcrypt-cost=4", "--auth-token-ttl=1"]);
    let open = client(&cluster, None).await;
    open.auth().user_add("root", Some("rootpw")).await.unwrap();
    open.auth().user_add("u", Some("pw")).await.unwrap();
    open.auth().role_add("r").await.unwrap();
    let perm =
        Permission { perm_type: Type::Readwrite as i32, key: "k".into(), range_end: "l".into() };
    open.auth().role_grant_permission("r", perm).await.unwrap();
    open.auth().user_grant_role("u", "r").await.unwrap();
    open.auth().user_grant_role("root", "root").await.unwrap();
    open.auth().enable().await.unwrap();
    let refused = open.kv().put(put("k", "0")).await.unwrap_err();
    assert_eq!(refused.etcd(), Some(EtcdError::UserNameIsEmpty));

    let user = client(&cluster, Some(("u", "pw"))).await;
    user.kv().put(put("k", "1")).await.unwrap();
    // Longer than the token's idle lifetime.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    user.kv().put(put("k", "2")).await.unwrap();
    assert_eq!(&user.kv().get("k").await.unwrap().kvs[0].value[..], b"2");
    let refused = user.kv().put(put("z", "1")).await.unwrap_err();
    assert_eq!(refused.etcd(), Some(EtcdError::PermissionDenied));
    let refused = user.auth().user_list().await.unwrap_err();
    assert_eq!(refused.etcd(), Some(EtcdError::PermissionDenied));

    let root = client(&cluster, Some(("root", "rootpw"))).await;
    assert_eq!(root.auth().user_list().await.unwrap().users, ["root", "u"]);
    let wrong = client(&cluster, Some(("u", "no"))).await;
    let refused = wrong.kv().get("k").await.unwrap_err();
    assert_eq!(refused.etcd(), Some(EtcdError::AuthFailed));
}

/// A watch outlives its token, so it needs a new one after a failover. A key that is not permitted is still an error.
#[tokio::test]
#[ignore = "long"]
async fn a_watch_reconnects_after_its_token_has_expired() {
    let (oldest, newest) = (Version::V3_4_23, Version::V3_7_4);
    let quorate = programs::server().into();
    for program in [quorate, reference(oldest, "etcd"), reference(newest, "etcd")] {
        let dir = tempfile::tempdir().unwrap();
        let flags = ["--bcrypt-cost=4", "--auth-token-ttl=2"];
        let cluster = Cluster::launch(&program, dir.path(), 1, &flags);
        let open = client(&cluster, None).await;
        open.auth().user_add("root", Some("pw")).await.unwrap();
        open.auth().user_add("nobody", Some("pw")).await.unwrap();
        open.auth().user_grant_role("root", "root").await.unwrap();
        open.auth().enable().await.unwrap();
        let options = WatchOptions { key: "k".into(), ..Default::default() };
        let mut watcher =
            client(&cluster, Some(("root", "pw"))).await.watch().start(options.clone());
        assert!(watcher.next().await.unwrap().unwrap().created);
        // etcd removes expired tokens once a second.
        tokio::time::sleep(Duration::from_secs(4)).await;
        watcher.move_on();
        assert!(watcher.next().await.unwrap().unwrap().created, "{program:?}");
        let mut denied = client(&cluster, Some(("nobody", "pw"))).await.watch().start(options);
        let error = denied.next().await.unwrap().unwrap_err();
        assert_eq!(error.etcd(), Some(EtcdError::PermissionDenied), "{program:?}");
    }
}
