//! Expensive logins queue behind each other without delaying other requests.

use super::fixture::{SingleNode, etcdctl};
use crate::common::requests::put;
use quorate_proto::etcdserverpb::AuthenticateRequest;
use quorate_proto::etcdserverpb::auth_client::AuthClient;
use std::time::Duration;
use testbed::{Version, programs};
use tonic::transport::Endpoint;

/// Concurrent logins, each of which takes at least a second.
const LOGINS: usize = 24;
/// Requests by a user who is already logged in.
const CALLS: usize = 5;

/// While dozens of passwords are verified at a high bcrypt cost, other reads and writes finish long before the last login.
#[tokio::test(flavor = "multi_thread")]
async fn logins_do_not_delay_other_requests() {
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &["--bcrypt-cost=13"]);
    let url = format!("http://127.0.0.1:{}", member.client);
    let flags = vec![format!("--endpoints={url}"), "--command-timeout=60s".to_owned()];
    etcdctl(Version::V3_7_4, &flags, "user add root:rootpw").assert_success();
    etcdctl(Version::V3_7_4, &flags, "auth enable").assert_success();
    let channel = Endpoint::new(url).unwrap().connect().await.unwrap();
    let login = |name: &str, password: &str| {
        let (mut client, name) = (AuthClient::new(channel.clone()), name.to_owned());
        let password = password.to_owned();
        tokio::spawn(
            async move { client.authenticate(AuthenticateRequest { name, password }).await },
        )
    };
    let token = login("root", "rootpw").await.unwrap().unwrap().into_inner().token;
    // An unknown user costs as much as a wrong password.
    let mut logins: Vec<_> = (0..LOGINS).map(|_| login("nobody", "wrong")).collect();
    tokio::time::sleep(Duration::from_millis(100)).await;
    let mut kv = quorate_proto::etcdserverpb::kv_client::KvClient::new(channel.clone());
    for n in 0..CALLS {
        let mut request = tonic::Request::new(put(&format!("k{n}"), ""));
        request.metadata_mut().insert("token", token.parse().unwrap());
        kv.put(request).await.unwrap();
    }
    let done = logins.iter().filter(|login| login.is_finished()).count();
    println!("{done} of {LOGINS} logins had finished after {CALLS} puts");
    assert!(done < LOGINS / 2, "{done} logins had already finished");
    assert!((&mut logins[0]).await.unwrap().is_err());
}
