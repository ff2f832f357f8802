//! Writes to a member that was paused with SIGSTOP while permissions changed, compared with etcd 3.7.4.

use super::pair::{accounts, grant, revoke};
use crate::support::servers::launch_tls;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::{Disable, Enable};
use quorate_proto::authpb::permission::Type::Readwrite;
use quorate_proto::etcdserverpb as pb;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use testbed::wait::{Polling, require, until};
use testbed::{Cluster, Pair, Pki, both_servers};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

const ROUNDS: usize = 12;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The count of each response.
type Responses = BTreeMap<String, usize>;

/// Retries a change until it succeeds, because an election may be in progress.
async fn retry_until_ok(wire: &Caller, call: Call) {
    until("the change", Polling::new(TIMEOUT).every_ms(50), async || {
        let output = wire.call(call.clone()).await;
        let is_transient = output.contains("Unavailable") || output.contains("old");
        assert!(output.contains("header") || is_transient, "{call:?}: {output}");
        require(output.contains("header"), output)
    })
    .await;
}

async fn follower(wires: &[Caller]) -> usize {
    let status = wires[0].maintenance().status(pb::StatusRequest {}).await.unwrap().into_inner();
    if status.leader == status.header.unwrap().member_id { 1 } else { 0 }
}

/// Pauses a follower, makes the change elsewhere, sends the follower a write, resumes it and returns its response.
async fn at_a_lagging_member(
    cluster: &Cluster,
    at: usize,
    change: impl Future<Output = ()>,
    caller: &Caller,
    responses: &mut Responses,
) {
    let process = &cluster.members[at].process;
    process.signal(Signal::STOP).unwrap();
    change.await;
    let caller = caller.clone();
    let write = tokio::spawn(async move { caller.call(Call::put("k", "")).await });
    // Let the write reach the member's socket while the member is paused. It then finds the write right behind the entries
    // that it missed.
    tokio::time::sleep(Duration::from_millis(100)).await;
    process.signal(Signal::CONT).unwrap();
    let output = tokio::time::timeout(TIMEOUT, write).await.unwrap().unwrap();
    let output = if output.contains("header") { "done".to_owned() } else { output };
    *responses.entry(output).or_default() += 1;
}

/// Only two outcomes are correct: the write succeeds, or the member reports that it was lagging.
fn check_responses(all: &[(&str, Responses)]) {
    for (kind, responses) in all {
        println!("{kind}: {responses:?}");
        for output in responses.keys() {
            assert!(
                output == "done" || output.contains("revision of auth store is old"),
                "{kind}: {output}"
            );
        }
    }
}

/// The user's permissions change but remain sufficient. Both servers either apply the write or return "revision of auth store
/// is old".
#[tokio::test]
async fn a_token_at_a_member_that_is_behind() {
    let mut all = Vec::new();
    for (kind, program) in both_servers() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::launch(&program, dir.path(), 3, &["--bcrypt-cost=4"]);
        let mut wires = Vec::new();
        for url in cluster.client_urls() {
            wires.push(Caller::to(&url).await);
        }
        let at = follower(&wires).await;
        let other = &wires[(at + 1) % 3];
        make_accounts(other).await;
        retry_until_ok(other, Call::Auth(Enable)).await;
        let root = other.as_user("root", "root").await;
        let mut responses = Responses::new();
        for round in 0..ROUNDS {
            let user = wires[at].as_user("u", "u").await;
            let change = match round % 2 {
                0 => grant("r", Readwrite, "other", ""),
                _ => revoke("r", "other", ""),
            };
            at_a_lagging_member(&cluster, at, retry_until_ok(&root, change), &user, &mut responses)
                .await;
        }
        all.push((kind, responses));
    }
    check_responses(&all);
}

/// Creates `root`, and `u`, who has access to key `k` through role `r`.
async fn make_accounts(wire: &Caller) {
    for call in accounts("root", "u", vec![grant("r", Readwrite, "k", "")]) {
        retry_until_ok(wire, call).await;
    }
}

async fn secure(url: &str, pki: &Pki, pair: &Pair) -> Caller {
    let read = |path: &Path| std::fs::read(path).unwrap();
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read(&pki.ca())))
        .identity(Identity::from_pem(read(&pair.cert), read(&pair.key)));
    let endpoint = Endpoint::from_shared(url.to_owned()).unwrap().tls_config(tls).unwrap();
    Caller::over(endpoint.connect().await.unwrap())
}

/// Authentication is enabled while a client with a certificate writes. A member that has not applied the change yet still
/// records the certificate's name, so the write is never anonymous.
#[tokio::test]
async fn a_certificate_at_a_member_that_is_behind() {
    let mut all = Vec::new();
    for (kind, program) in both_servers() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(&dir.path().join("pki")).unwrap();
        let (root, user) = (pki.client("root").unwrap(), pki.client("u").unwrap());
        let extra = ["--bcrypt-cost=4".to_owned()];
        let cluster = launch_tls(&program, dir.path(), 3, &extra, &pki);
        let urls = cluster.client_urls();
        let mut roots = Vec::new();
        for url in &urls {
            roots.push(secure(url, &pki, &root).await);
        }
        let at = follower(&roots).await;
        let other = &roots[(at + 1) % 3];
        let user = secure(&urls[at], &pki, &user).await;
        make_accounts(other).await;
        let mut responses = Responses::new();
        for _ in 0..ROUNDS {
            let enabled = retry_until_ok(other, Call::Auth(Enable));
            at_a_lagging_member(&cluster, at, enabled, &user, &mut responses).await;
            retry_until_ok(other, Call::Auth(Disable)).await;
            // A linearizable read waits until the member has applied the change.
            retry_until_ok(&user, Call::get("k")).await;
        }
        all.push((kind, responses));
    }
    check_responses(&all);
}
