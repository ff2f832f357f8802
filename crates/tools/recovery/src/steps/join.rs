//! Grows the new cluster through [`Membership`]. Members join one at a time and as learners, so the
//! quorum never depends on an empty member.

use quorate_advice::progress::{report_step, report_warning};
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::restore::loopback_server::is_auth_error;
use quorate_backup::system::waiting::Waiting;
use quorate_client::proto::etcdserverpb::StatusResponse;
use quorate_client::{Client, EtcdError};
use quorate_cluster::membership::{Attempt, Membership, MembershipError};
use quorate_control::Started;
use quorate_observe::{ClusterId, MemberId};

use super::Step;
use super::serving::{is_running, wait_for};
use crate::access::cannot;
use crate::error::{RecoveryError, Result};
use crate::inventory::count_voters;
use crate::journal::StepId;
use crate::member::MemberTarget;
use crate::preflight::responds;
use crate::request::Mode;
use crate::workspace::Workspace;

impl From<MembershipError> for RecoveryError {
    fn from(error: MembershipError) -> Self {
        let what = error.to_string();
        match error {
            MembershipError::Running { .. } => {
                Self::refused(what, "Stop it, and run this command again.")
            }
            MembershipError::Removed { .. } => BackupError::Cluster { what }.into(),
            MembershipError::AccessDenied { refusal, .. } => {
                BackupError::Denied { what, refusal }.into()
            }
            MembershipError::Rejected(error) => Self::request(what, &error),
        }
    }
}

/// Repeats a membership change until the cluster accepts it.
pub async fn retry<T>(
    mut waiting: Waiting,
    attempt: impl AsyncFn() -> Result<Attempt<T>>,
) -> Result<T> {
    loop {
        match attempt().await? {
            Attempt::Done(value) => return Ok(value),
            Attempt::NotYet(reason) => waiting.pause(&reason).await?,
        }
    }
}

/// The cluster's ID and members. Since etcd 3.5, a quorum confirms them.
pub async fn member_list(client: &Client) -> Result<(ClusterId, Vec<MemberFacts>)> {
    let list = client.cluster().member_list().await.map_err(cannot("list the members"))?;
    let members = list.members.into_iter().map(|member| MemberFacts {
        id: MemberId(member.id).to_string(),
        name: member.name,
        peer_urls: member.peer_ur_ls,
        client_urls: member.client_ur_ls,
        is_learner: member.is_learner,
    });
    Ok((ClusterId(list.header.unwrap_or_default().cluster_id), members.collect()))
}

/// The step that adds, starts and promotes the member at `index`. The argument of `start` is true if the
/// member has already run in the new cluster.
pub fn join<'a>(
    workspace: &'a Workspace,
    index: usize,
    start_commands: Vec<String>,
    start: impl AsyncFnOnce(bool) -> Result<Started<'a>> + 'a,
) -> Step<'a> {
    let member = &workspace.request.members[index];
    let (name, peers) = (&member.name, member.peer_urls.join(","));
    let endpoint = workspace.request.first().endpoint();
    let etcdctl = format!("etcdctl --endpoints {endpoint} member");
    let step = Step::new(
        StepId::join(name),
        format!("add {name} as a learner, start it empty, promote it"),
        "it is a voter and has caught up with the leader",
        add(workspace, member, start),
    );
    step.equivalent([format!("{etcdctl} add {name} --learner --peer-urls {peers}")])
        .equivalent(start_commands)
        .equivalent([format!("{etcdctl} promote ID")])
        .brief(format!("added {name}"))
}

async fn add<'a>(
    workspace: &Workspace,
    member: &MemberTarget,
    start: impl AsyncFnOnce(bool) -> Result<Started<'a>>,
) -> Result<String> {
    remove_dropped(workspace).await?;
    let client = workspace.first_client().await?;
    let (membership, name) = (Membership::new(client.clone()), &member.name);
    // A member publishes its name once it runs.
    let has_started = async || {
        let is_own = |listed: &MemberFacts| member.shares_peer_url(&listed.peer_urls);
        let (_, listed) = member_list(&client).await?;
        Ok::<_, RecoveryError>(
            listed.iter().any(|listed| is_own(listed) && !listed.name.is_empty()),
        )
    };
    let waiting = workspace.waiting(format!("the cluster to accept {name}"));
    let id =
        retry(waiting, async || Ok(membership.ensure_learner(&member.peer_urls).await?)).await?;
    let started = start(has_started().await?).await?;
    let goal = started.goal("catch up");
    let promoted = retry(workspace.waiting(format!("{name} to {goal}")), async || {
        workspace.hook_processes.borrow_mut().check(name)?;
        if !has_started().await? {
            is_running(workspace, member).await?;
        }
        Ok(membership.promote(id).await?)
    });
    started.unless_it_fails(Box::pin(promoted)).await?;
    let first_status =
        client.maintenance().status().await.map_err(cannot("read the cluster's status"))?;
    let (applied, revision) =
        (first_status.raft_applied_index, first_status.header.unwrap_or_default().revision);
    // Compare the revision too: a member with the log but without the restored state has the same applied index.
    wait_for(workspace, member, &goal, |status| {
        let header = status.header.unwrap_or_default();
        status.raft_applied_index >= applied
            && header.member_id == id.0
            && header.revision >= revision
    })
    .await?;
    Ok(format!("member {id} is a voter and has applied {applied} entries"))
}

/// Fails if a member that is not planned any more must stay in the cluster. It may have been promoted
/// just before the last run stopped. Call this before the journal records the new member list.
pub async fn check_dropped(workspace: &Workspace) -> Result<()> {
    // If the cluster does not respond, the step that needs it reports that later.
    let dropped = dropped_members(workspace).await.unwrap_or_default();
    for voter in dropped.iter().filter(|member| !member.is_learner) {
        if matches!(workspace.request.mode(), Mode::Manual) {
            return Err(MemberTarget::has_joined(&voter.name, &voter.peer_urls));
        }
        if responds(voter).await {
            return Err(RecoveryError::refused(
                format!("cannot leave out {}: it is a running voter", voter.name),
                "Run this command without --leave-out, or stop that member first.",
            ));
        }
    }
    Ok(())
}

/// Removes the members that are no longer planned. etcd allows only one learner, so an abandoned
/// one would block every other join.
async fn remove_dropped(workspace: &Workspace) -> Result<()> {
    for member in dropped_members(workspace).await? {
        let membership = Membership::new(workspace.first_client().await?);
        let (id, urls) = (member.member_id(), member.peer_urls.join(","));
        let waiting = workspace.waiting(format!("the removal of the member at {urls}"));
        retry(waiting, async || Ok(membership.remove_failed(id).await?)).await?;
        report_step(&format!("  ✓ removed the member at {urls}, which was left out"));
    }
    Ok(())
}

/// The cluster's members that an earlier run added, and that the operator has since changed or left
/// out.
async fn dropped_members(workspace: &Workspace) -> Result<Vec<MemberFacts>> {
    let request = &workspace.request;
    if request.dropped.is_empty() {
        return Ok(Vec::new());
    }
    let (_, mut members) = member_list(&workspace.first_client().await?).await?;
    let is_among = |targets: &[MemberTarget], member: &MemberFacts| {
        targets.iter().any(|target| target.has_peer_urls(&member.peer_urls))
    };
    members
        .retain(|member| is_among(&request.dropped, member) && !is_among(&request.members, member));
    Ok(members)
}

pub fn confirm(workspace: &Workspace) -> Step<'_> {
    let step = Step::new(
        StepId::Confirm,
        "confirm that all members are healthy and consistent",
        "every member has the same HashKV at one revision, the list is complete",
        async {
            remove_dropped(workspace).await?;
            let (_, members) = member_list(&workspace.first_client().await?).await?;
            let (n_voters, n_planned) = (count_voters(&members), workspace.request.members.len());
            if n_voters != n_planned {
                let what =
                    format!("the cluster has {n_voters} voters, but {n_planned} were planned");
                return Err(BackupError::Cluster { what }.into());
            }
            Ok(format!("{n_voters} serving; {}", compare_hashes(workspace).await?))
        },
    );
    let commands = ["endpoint health --cluster", "endpoint hashkv --cluster", "member list"];
    step.equivalent(commands.map(|command| format!("etcdctl {command}")))
}

pub async fn compare_hashes(workspace: &Workspace) -> Result<String> {
    let request = &workspace.request;
    let first = wait_for(workspace, request.first(), "serve", |status| status.leader != 0).await?;
    let revision = first.header.unwrap_or_default().revision;
    let is_current =
        |status: &StatusResponse| status.header.unwrap_or_default().revision >= revision;
    let mut hashes = Vec::new();
    for member in request.final_members() {
        let name = &member.name;
        wait_for(workspace, member, "catch up", is_current).await?;
        match workspace.client(member).await?.maintenance().hash_kv(revision).await {
            Ok(response) => hashes.push((name, response.hash, response.compact_revision)),
            // A bumped revision is marked as compacted, and etcd up to 3.5 cannot hash it.
            Err(error) if error.etcd() == Some(EtcdError::Compacted) => {
                return Ok(format!(
                    "HashKV can be compared after the write that follows {revision}"
                ));
            }
            Err(error) if error.etcd() == Some(EtcdError::InvalidAuthToken) => {
                report_warning(&format!(
                    "restart {name} now. Until 3.4.18 and 3.5.4, an etcd that has just joined \
                 accepts no passwords, and as leader it expires no leases."
                ))
            }
            Err(error) if is_auth_error(&error) => {
                return Ok("pass --user to compare HashKV".into());
            }
            Err(error) if error.code() == quorate_client::Code::Unimplemented => {
                return Ok("this release has no HashKV".into());
            }
            Err(error) => return Err(cannot(&format!("read the HashKV of {name}"))(error)),
        }
    }
    // The first member started with the restored data, so it should accept its own tokens.
    let Some(&(first, hash, compacted)) = hashes.first() else {
        return Err(
            BackupError::Cluster { what: "no member accepts its own auth token".into() }.into()
        );
    };
    // Hashes are comparable only at the same compaction revision.
    match hashes.iter().find(|(_, other, compaction)| *compaction == compacted && *other != hash) {
        None => Ok(format!("HashKV {hash} at revision {revision} on {}", hashes.len())),
        Some((name, other, _)) => Err(RecoveryError::damaged(format!(
            "{name} has HashKV {other} at revision {revision}, {first} has {hash}"
        ))),
    }
}
