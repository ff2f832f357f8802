//! Step `confirm`: checks that all members are present, have the same data and serve linearizable reads.

use async_trait::async_trait;
use quorate_client::EtcdError;

use super::Step;
use super::dropped::remove_dropped;
use super::start::wait_for;
use crate::error::{AgentError, Result};
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;
use crate::restore::loopback_server::is_auth_error;

pub struct Confirm;

#[async_trait]
impl Step for Confirm {
    fn describe(&self, _request: &RecoverRequest) -> PlannedStep {
        PlannedStep {
            id: "confirm".into(),
            title: "confirm that all members are healthy and consistent".into(),
            check: "every member has the same HashKV at one revision, the list is complete".into(),
            equivalent: vec![
                "etcdctl endpoint health --cluster".into(),
                "etcdctl endpoint hashkv --cluster".into(),
                "etcdctl member list".into(),
            ],
            undo: "nothing is changed".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        remove_dropped(workspace).await
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let request = &workspace.request;
        let failed = |what: String| AgentError::Cluster { what };
        // A member list confirmed by a quorum is a linearizable read.
        let list = workspace.client(request.first()).await?.cluster().member_list().await;
        let list = list.map_err(|error| failed(format!("no quorum: {error}")))?;
        let n_voters = list.members.iter().filter(|member| !member.is_learner).count();
        if n_voters != request.members.len() {
            return Err(failed(format!(
                "the cluster has {n_voters} voters, but {} were planned",
                request.members.len()
            )));
        }
        let members = format!("{n_voters} {}", if n_voters == 1 { "member" } else { "members" });
        let first =
            wait_for(workspace, request.first(), "serve", |status| status.leader != 0).await?;
        let revision = first.header.unwrap_or_default().revision;
        let (mut hashes, mut unresponsive) = (Vec::new(), Vec::new());
        for member in &request.members {
            let reached = |status: &quorate_client::proto::etcdserverpb::StatusResponse| {
                status.header.is_some_and(|header| header.revision >= revision)
            };
            wait_for(workspace, member, "catch up", reached).await?;
            match workspace.client(member).await?.maintenance().hash_kv(revision).await {
                Ok(answer) => hashes.push((&member.name, answer.hash, answer.compact_revision)),
                // A bumped revision is marked as compacted, and etcd up to 3.5 cannot hash it.
                Err(error) if error.etcd() == Some(EtcdError::Compacted) => {
                    return Ok(format!(
                        "{members} serving at revision {revision}; HashKV can be compared after the \
                         next write"
                    ));
                }
                Err(error) if error.etcd() == Some(EtcdError::InvalidAuthToken) => {
                    unresponsive.push(member.name.as_str());
                }
                Err(error) if is_auth_error(&error) => {
                    return Ok(format!("{members} serving; pass --user to compare HashKV"));
                }
                Err(error) => return Err(failed(format!("HashKV of {}: {error}", member.name))),
            }
        }
        // The first member started with the restored data, so it should accept its own tokens.
        let Some(&(_, hash, compact)) = hashes.first() else {
            return Err(failed("no member accepts the auth token that it issued".into()));
        };
        let differs = hashes.iter().find(|(_, other, at)| *at == compact && *other != hash);
        if let Some((name, other, _)) = differs {
            return Err(AgentError::damaged(format!(
                "{name} has HashKV {other} at revision {revision}, {} has {hash}",
                request.first().name
            )));
        }
        if !unresponsive.is_empty() {
            return Ok(format!(
                "{members}, HashKV {hash} at revision {revision}. Restart {} now, one after the other: until 3.4.18 \
                 and 3.5.4, an etcd that joins a cluster with auth enabled accepts no passwords until it is restarted, and as \
                 leader it expires no leases",
                unresponsive.join(", ")
            ));
        }
        Ok(format!("{members}, HashKV {hash} at revision {revision} on all"))
    }
}
