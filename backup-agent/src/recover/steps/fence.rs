//! Step `fence`: checks that no member of the old cluster is running, to prevent split brain.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use tokio::net::TcpStream;

use super::Step;
use crate::error::{AgentError, Result};
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;

/// Timeout of one connection attempt.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Fence;

#[async_trait]
impl Step for Fence {
    fn describe(&self, request: &RecoverRequest) -> PlannedStep {
        let title = if request.is_fenced {
            "assume that every old member is stopped (--others-are-off)"
        } else {
            "check that every member of the old cluster is stopped"
        };
        PlannedStep {
            id: "fence".into(),
            title: title.into(),
            check: "no peer or client port of an old member responds".into(),
            equivalent: vec!["etcdctl endpoint health --cluster   # must fail everywhere".into()],
            undo: "nothing is changed".into(),
        }
    }

    async fn apply(&self, _workspace: &Workspace) -> Result<()> {
        Ok(())
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        if workspace.request.is_fenced {
            return Ok("not probed: confirmed by the operator".into());
        }
        let members = workspace.inventory.members();
        let probes = members.iter().map(|member| async move {
            let urls = member.peer_urls.iter().chain(&member.client_urls);
            let answers = join_all(urls.map(|url| answers(url))).await;
            answers.into_iter().any(|answers| answers).then_some(member)
        });
        let alive: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
        if alive.is_empty() {
            return Ok(format!("none of {} members responds", members.len()));
        }
        let n_voters = members.iter().filter(|member| !member.is_learner).count();
        let n_alive = alive.iter().filter(|member| !member.is_learner).count();
        let names: Vec<_> = alive.iter().map(|member| member.name.as_str()).collect();
        let hint = if n_alive * 2 > n_voters {
            "A majority responds: the cluster is not lost. Repair the failed members instead: remove each, \
             then add it again as a learner."
        } else {
            "Stop them, or wait: if enough members come back there is nothing to recover. If the ports belong to \
             another service, pass --others-are-off."
        };
        Err(AgentError::refused(
            format!("old members are still running: {}", names.join(", ")),
            hint,
        ))
    }
}

/// True if the URL's port accepts connections.
async fn answers(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else { return false };
    if scheme.starts_with("unix") {
        return false;
    }
    let address = rest.split('/').next().unwrap_or(rest);
    let connected = tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await;
    matches!(connected, Ok(Ok(_)))
}
