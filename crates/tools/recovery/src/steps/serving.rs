//! Waits until a member of the new cluster serves, and checks that the first one accepts writes.

use quorate_advice::progress::report_step;
use quorate_backup::policy::quota::QUOTA_DEFAULT;
use quorate_backup::restore::loopback_server::{auth_refused, is_auth_error};
use quorate_client::proto::etcdserverpb::{AlarmType, StatusResponse};
use quorate_client::{ClientError, EtcdError};
use quorate_control::Started;

use super::Step;
use super::fence::lift_replaced_alarm;
use crate::access::cannot;
use crate::error::{RecoveryError, Result};
use crate::journal::StepId;
use crate::member::MemberTarget;
use crate::request::Mode;
use crate::workspace::Workspace;

pub fn start_first<'a>(
    workspace: &'a Workspace,
    start: impl Future<Output = Result<Started<'a>>> + 'a,
) -> Step<'a> {
    let (request, first) = (&workspace.request, workspace.request.first());
    let step = Step::new(
        StepId::StartFirst,
        format!("start {} from {}", first.name, request.data_dir.display()),
        "it leads a single-node cluster and its HashKV matches the snapshot",
        async {
            let started = start.await?;
            let goal = started.goal("serve");
            let serving = Box::pin(wait_for(workspace, first, &goal, |status| status.leader != 0));
            let status = started.unless_it_fails(serving).await?;
            lift_replaced_alarm(workspace, &status).await?;
            ensure_quota(workspace, &status).await?;
            verify_first(workspace, status.header.unwrap_or_default().revision).await
        },
    );
    step.brief(format!("restored and started {}", first.name))
}

async fn verify_first(workspace: &Workspace, revision: i64) -> Result<String> {
    let (first, bump) = (workspace.request.first(), workspace.request.bump_revision);
    let content = workspace.content().await?;
    let expected = content.revision.saturating_add_unsigned(bump.unwrap_or(0));
    // An empty store reports revision 1, but its bump starts from 0.
    let is_empty = content.total_keys == 0 && revision + 1 == expected;
    if revision < expected && !is_empty {
        return Err(RecoveryError::refused(
            format!("{} is at revision {revision}, but was restored to {expected}", first.name),
            "It was started on another data directory. Stop it, start it on the directory from the \
             previous step, and run this again.",
        ));
    }
    if bump.is_some() {
        return Ok(format!("serving, revision {revision}"));
    }
    match workspace.client(first).await?.maintenance().hash_kv(expected).await {
        Ok(own)
            if own.compact_revision == content.compact_revision && own.hash != content.hash_kv =>
        {
            let (name, own, wanted) = (&first.name, own.hash, content.hash_kv);
            Err(RecoveryError::damaged(format!(
                "{name} computes HashKV {own}, the snapshot has {wanted}"
            )))
        }
        Ok(own) => Ok(format!("serving, revision {revision}, HashKV {}", own.hash)),
        Err(error) => Ok(format!("serving, revision {revision}; HashKV not compared: {error}")),
    }
}

/// A NOSPACE alarm is stored in the data, so it outlives its cause. It is cleared if the database has
/// room to grow by a tenth.
async fn ensure_quota(workspace: &Workspace, status: &StatusResponse) -> Result<()> {
    let (first, size) = (workspace.request.first(), status.db_size.unsigned_abs());
    // etcd reports its quota from 3.6 on.
    let reported = Some(status.db_size_quota.unsigned_abs()).filter(|quota| *quota > 0);
    let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
    if !has_alarm && reported.is_none_or(|quota| size < quota) {
        return Ok(());
    }
    let quota = reported.or(workspace.request.quota_bytes).unwrap_or(QUOTA_DEFAULT);
    if size + size / 10 >= quota {
        let name = &first.name;
        return Err(RecoveryError::refused(
            format!("{name} rejects writes: its database has {size} bytes, its quota is {quota}"),
            match workspace.request.mode() {
                Mode::Pods(_) => "Raise config.quota-backend-bytes with `helm upgrade`. Once the \
                                  pods have restarted, run this command again."
                    .to_owned(),
                _ => format!(
                    "Stop it and start it with a larger --quota-backend-bytes, for example {}. \
                     Then run this command again with the same --quota-backend-bytes.",
                    size * 2
                ),
            },
        ));
    }
    let failed = |error: ClientError| match is_auth_error(&error) {
        true => auth_refused(&first.name, &error).into(),
        false => cannot("clear the NOSPACE alarm")(error),
    };
    let maintenance = workspace.client(first).await?.maintenance();
    for alarm in maintenance.alarm_list().await.map_err(failed)?.alarms {
        if alarm.alarm() == AlarmType::Nospace {
            maintenance.alarm_disarm(alarm).await.map_err(failed)?;
        }
    }
    let known = if reported.is_some() { "is" } else { "is assumed to be" };
    report_step(&format!(
        "  ✓ cleared the NOSPACE alarm: {size} bytes are used, and the quota {known} {quota}"
    ));
    Ok(())
}

/// Whether a server of the new cluster responds at the member's address. One that requires
/// credentials, or a learner that cannot respond, is assumed to be of the new cluster.
///
/// # Errors
/// A server of another cluster responds there.
pub async fn is_running(workspace: &Workspace, member: &MemberTarget) -> Result<bool> {
    match workspace.client(member).await?.maintenance().status().await {
        Ok(status) => reject_old_data(workspace, member, &status).map(|()| true),
        Err(error) => {
            Ok(is_auth_error(&error) || error.etcd() == Some(EtcdError::NotSupportedForLearner))
        }
    }
}

/// Fails if the member reports another cluster's ID. A rebooted host may start its old member, and
/// old members could then form a quorum and accept writes.
fn reject_old_data(
    workspace: &Workspace,
    member: &MemberTarget,
    status: &StatusResponse,
) -> Result<()> {
    let (request, new) = (&workspace.request, workspace.request.cluster_id()?);
    if status.header.is_none_or(|header| header.cluster_id == new.0) {
        return Ok(());
    }
    let hint = match request.mode() {
        Mode::Manual if member == request.first() => {
            format!("Stop it, start it on {}, and run this again.", request.data_dir.display())
        }
        Mode::Manual => "Stop it, start it on an empty data directory, and run this again.".into(),
        _ => {
            "Something else has started it, or another host has its address. Stop that, roll back \
              with --undo, and start over."
                .into()
        }
    };
    let what = "runs on its old data: what clients write to it now will be lost";
    Err(RecoveryError::refused(format!("{} {what}", member.name), hint))
}

/// Waits until a member's status is as expected. `goal` completes "waiting for NAME to ...".
pub async fn wait_for(
    workspace: &Workspace,
    member: &MemberTarget,
    goal: &str,
    is_expected: impl Fn(&StatusResponse) -> bool,
) -> Result<StatusResponse> {
    let mut waiting = workspace.waiting(format!("{} to {goal}", member.name));
    loop {
        match workspace.client(member).await?.maintenance().status().await {
            Ok(status) => {
                reject_old_data(workspace, member, &status)?;
                if is_expected(&status) {
                    return Ok(status);
                }
                let applied = status.raft_applied_index;
                waiting.pause(&format!("it has applied {applied} entries")).await?;
            }
            // The member is running but needs credentials, so waiting would not help.
            Err(error) if is_auth_error(&error) || error.etcd() == Some(EtcdError::AuthFailed) => {
                return Err(auth_refused(&member.name, &error).into());
            }
            Err(error) => {
                workspace.hook_processes.borrow_mut().check(&member.name)?;
                let paused = waiting.pause(&error.to_string()).await;
                paused.map_err(|timeout| RecoveryError::request(timeout.to_string(), &error))?;
            }
        }
    }
}
