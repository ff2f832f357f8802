//! Authentication across three members: tokens and revocations apply everywhere, and users survive SIGKILL.

use super::pair::{accounts, grant, revoke};
use crate::support::servers::ours;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::Enable;
use quorate_proto::authpb::permission::Type::Readwrite;
use quorate_proto::etcdserverpb as pb;
use testbed::Cluster;
use testbed::wait::{Polling, until};

struct Members {
    cluster: Cluster,
    _dir: tempfile::TempDir,
}

impl Members {
    fn start(extra: &[&str]) -> Members {
        let dir = tempfile::tempdir().unwrap();
        let extra = [&["--bcrypt-cost=4"], extra].concat();
        Members { cluster: ours(dir.path(), 3, &extra), _dir: dir }
    }

    async fn wire(&self, n: usize) -> Caller {
        Caller::to(&self.cluster.client_urls()[n]).await
    }

    /// Kills all members at once and restarts them.
    fn crash(&mut self) {
        self.cluster.members.iter_mut().for_each(|member| member.process.kill().unwrap());
        self.cluster.members.iter_mut().for_each(|member| member.process.start().unwrap());
        self.cluster.wait_ready().unwrap();
    }
}

async fn set_up(wire: &Caller) {
    let mut calls = accounts("rootpw", "pw", vec![grant("r", Readwrite, "k", "")]);
    calls.push(Call::Auth(Enable));
    for call in calls {
        wire.ok(call).await;
    }
}

async fn auth_revision(wire: &Caller) -> u64 {
    let status = wire.auth().auth_status(pb::AuthStatusRequest {}).await.unwrap().into_inner();
    assert!(status.enabled);
    status.auth_revision
}

/// Logs in at each member in turn and immediately uses the token at all of them. A member that has not applied the login waits.
#[tokio::test]
async fn a_token_is_valid_on_all_members() {
    let mut members = Members::start(&[]);
    set_up(&members.wire(0).await).await;
    for round in 0..10 {
        let token = members.wire(round % 3).await.login("u", "pw").await.unwrap();
        for n in 0..3 {
            let wire = members.wire((round + 1 + n) % 3).await.with_token(&token);
            wire.ok(Call::put("k", "")).await;
        }
    }
    // A revocation at one member takes effect at all.
    let (first, last) = (members.wire(0).await, members.wire(2).await);
    let root = first.as_user("root", "rootpw").await;
    let user = last.as_user("u", "pw").await;
    user.ok(Call::put("k", "")).await;
    root.ok(revoke("r", "k", "")).await;
    for call in [Call::put("k", ""), Call::get("k")] {
        // As in etcd, a member that has not applied the revocation yet returns "revision of auth store is old", so retry.
        let refusal = loop {
            let output = user.call(call.clone()).await;
            if !output.contains("revision of auth store is old") {
                break output;
            }
        };
        assert!(refusal.contains("permission denied"), "{refusal}");
    }
    root.ok(grant("r", Readwrite, "k", "")).await;
    let before = auth_revision(&first).await;
    let url = &members.cluster.client_urls()[0];
    let limit = std::time::Duration::from_secs(30);
    let page = quorate_client::http_get(&Default::default(), url, "/metrics", limit).await.unwrap();
    let line = format!("etcd_debugging_auth_revision {before}\n");
    assert!(page.text().contains(&line), "no {line}");
    members.crash();
    for n in 0..3 {
        let wire = members.wire(n).await;
        assert_eq!(auth_revision(&wire).await, before, "member {n}");
        let user = wire.as_user("u", "pw").await;
        user.ok(Call::put("k", "")).await;
        assert!(user.call(Call::put("z", "")).await.contains("permission denied"));
        assert!(wire.call(Call::put("k", "")).await.contains("user name is empty"));
        assert!(wire.login("u", "wrong").await.is_err());
    }
}

/// A JWT survives a crash of all members, because it is stateless.
#[tokio::test]
async fn a_signed_token_outlives_its_members() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(secret.path(), "a secret that members share").unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", secret.path().display());
    let mut members = Members::start(&[&flag]);
    set_up(&members.wire(0).await).await;
    let token = members.wire(1).await.login("u", "pw").await.unwrap();
    for n in 0..3 {
        members.wire(n).await.with_token(&token).ok(Call::put("k", "")).await;
    }
    members.crash();
    for n in 0..3 {
        let user = members.wire(n).await.with_token(&token);
        user.ok(Call::put("k", "")).await;
        assert!(user.call(Call::put("z", "")).await.contains("permission denied"));
    }
    let forged = token.replacen('.', ".e30", 1);
    let wire = members.wire(0).await.with_token(&forged);
    assert!(wire.call(Call::put("k", "")).await.contains("invalid auth token"));
}

/// Expiry deletes a lease's keys regardless of who wrote them. A user with the required permissions can keep them alive.
#[tokio::test]
async fn leases_expire_under_authentication() {
    let members = Members::start(&[]);
    let wire = members.wire(1).await;
    set_up(&wire).await;
    let user = wire.as_user("u", "pw").await;
    user.ok(Call::Grant(pb::LeaseGrantRequest { ttl: 2, id: 7 })).await;
    user.ok(Call::Put(pb::PutRequest { key: "k".into(), lease: 7, ..Default::default() })).await;
    assert!(user.call(Call::KeepAlive(7)).await.contains("ttl: 2"));
    let is_gone = async || user.call(Call::get("k")).await.contains("count: 0");
    until("the key to expire with its lease", Polling::secs(60).every_ms(100), is_gone).await;
}
