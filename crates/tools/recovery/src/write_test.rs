//! Finds out whether a client's put would succeed, without changing a key or the revision.

use std::time::Duration;

use futures::future::join_all;
use quorate_advice::{Call, Hint};
use quorate_backup::restore::loopback_server::is_auth_error;
use quorate_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_client::proto::etcdserverpb::request_op::Request;
use quorate_client::proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use quorate_client::{Client, ClientError};
use quorate_net::{MemberUrl, is_loopback, is_wildcard};

use crate::access::accepts_connections;
use crate::error::RecoveryError;
use crate::workspace::Workspace;

const KEY: &str = "quorate-recover";
/// A write can fail while the members that have just joined hold an election.
const ATTEMPTS: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub enum WriteProblem {
    Failed(String),
    /// Writes may work for clients with other credentials, or on other hosts.
    Untested(String),
}

impl WriteProblem {
    pub fn reason(&self) -> &str {
        let (Self::Failed(reason) | Self::Untested(reason)) = self;
        reason
    }

    pub fn error(&self) -> Option<RecoveryError> {
        let Self::Failed(reason) = self else { return None };
        let hint =
            Hint::from("Do not recover it again. Run ").code(Call::new(["doctor"])).then(".");
        Some(RecoveryError::host(format!("the recovered cluster rejects writes: {reason}"), hint))
    }
}

/// Why clients may be unable to write to the recovered cluster.
pub async fn write_problem(workspace: &Workspace) -> Option<WriteProblem> {
    let client = match workspace.first_client().await {
        Ok(client) => client,
        Err(error) => return Some(WriteProblem::Failed(error.to_string())),
    };
    let mut committed = commit(&client).await;
    for _ in 1..ATTEMPTS {
        if committed.as_ref().is_err_and(|error| !is_auth_error(error)) {
            tokio::time::sleep(RETRY_DELAY).await;
            committed = commit(&client).await;
        }
    }
    match (alarm(&client).await, committed) {
        (Some(alarm), _) => Some(alarm),
        (None, Err(error)) if is_auth_error(&error) => {
            Some(WriteProblem::Untested(format!("the test write was not permitted: {error}")))
        }
        (None, Err(error)) => Some(WriteProblem::Failed(error.to_string())),
        (None, Ok(())) => unreachable_url(workspace).await.map(WriteProblem::Untested),
    }
}

pub async fn alarm(client: &Client) -> Option<WriteProblem> {
    let errors = client.maintenance().status().await.ok()?.errors;
    let is_set = |alarm: &&str| errors.iter().any(|error| error.contains(alarm));
    let alarm = ["NOSPACE", "CORRUPT"].into_iter().find(is_set)?;
    Some(WriteProblem::Failed(format!("it has a {alarm} alarm")))
}

async fn unreachable_url(workspace: &Workspace) -> Option<String> {
    // The recovery may have used a local address. A name may resolve only where the clients run.
    let member = &workspace.request.in_place.as_ref()?.first().installation;
    let urls = Vec::from_iter(member.advertised_client_urls.iter().filter(|url| !is_loopback(url)));
    let may_work = async |url: &&String| {
        MemberUrl::new(url).ip().is_none() || is_wildcard(url) || accepts_connections(url).await
    };
    let is_reachable = join_all(urls.iter().map(may_work)).await.contains(&true);
    urls.first()
        .filter(|_| !is_reachable)
        .map(|url| format!("this host cannot connect to the advertised URL {url}"))
}

/// A transaction with a put is checked and committed like a put, even if its condition is false.
async fn commit(client: &Client) -> Result<(), ClientError> {
    let never = Compare {
        key: KEY.into(),
        target: CompareTarget::Version.into(),
        result: CompareResult::Less.into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let put = Request::RequestPut(PutRequest { key: KEY.into(), ..PutRequest::default() });
    let txn = TxnRequest {
        compare: vec![never],
        success: vec![RequestOp { request: Some(put) }],
        failure: Vec::new(),
    };
    client.kv().txn(txn).await.map(drop)
}
