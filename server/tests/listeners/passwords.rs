//! Expensive logins queue behind each other without delaying other requests.

use super::fixture::{SingleNode, etcdctl};
use crate::support::caller::Caller;
use std::time::Duration;
use testbed::{Version, programs};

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
    let anonymous = Caller::to(&url).await;
    let login = |name: &'static str, password: &'static str| {
        let caller = anonymous.clone();
        tokio::spawn(async move { caller.login(name, password).await })
    };
    let root = anonymous.as_user("root", "rootpw").await;
    // An unknown user costs as much as a wrong password.
    let mut logins: Vec<_> = (0..LOGINS).map(|_| login("nobody", "wrong")).collect();
    tokio::time::sleep(Duration::from_millis(100)).await;
    for n in 0..CALLS {
        root.put(&format!("k{n}"), "").await.unwrap();
    }
    let done = logins.iter().filter(|login| login.is_finished()).count();
    println!("{done} of {LOGINS} logins had finished after {CALLS} puts");
    assert!(done < LOGINS / 2, "{done} logins had already finished");
    assert!((&mut logins[0]).await.unwrap().is_err());
}
