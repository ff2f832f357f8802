//! Executes one step of a plan and summarises the result.

use quorate_client::{Client, ClientError, Code, EtcdError, prefix_end};
use quorate_proto::etcdserverpb as pb;

use super::operation::KeyScope;
use super::{
    Action, Runner, Target, Verdict, compaction, consistency, files, unresolved_peer_name, writable,
};
use crate::membership::{self, Attempt};
use quorate_observe::{AlarmKind, MemberId};

/// The result of a successful step.
#[derive(Debug)]
pub enum StepOutput {
    /// The file size in bytes before and after, if the member reported it.
    Defragmented(Option<i64>, Option<i64>),
    LeaderMoved(pb::MoveLeaderResponse),
    Added(pb::MemberAddResponse),
    Removed(pb::MemberRemoveResponse),
    Promoted(pb::MemberPromoteResponse),
    Updated(pb::MemberUpdateResponse),
    Written {
        /// A human-readable summary.
        text: String,
        /// The store's revision after the change.
        revision: i64,
    },
    /// Any other result, as a human-readable summary.
    Other(String),
}

impl StepOutput {
    /// The revision created by a key change.
    pub fn revision(&self) -> Option<i64> {
        match self {
            Self::Written { revision, .. } => Some(*revision),
            _ => None,
        }
    }
}

impl std::fmt::Display for StepOutput {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Defragmented(Some(before), Some(after)) if before > after => {
                write!(out, "reduced from {} MiB to {} MiB", before >> 20, after >> 20)
            }
            Self::Defragmented(_, Some(after)) => {
                write!(out, "still {} MiB: all of it is in use", after >> 20)
            }
            Self::Defragmented(_, None) => out.write_str("defragmented"),
            Self::LeaderMoved(_) => out.write_str("leadership transferred"),
            Self::Added(response) => {
                let id = response.member.as_ref().map_or(0, |member| member.id);
                write!(out, "added as {id:x}")
            }
            Self::Removed(_) => out.write_str("removed"),
            Self::Promoted(_) => out.write_str("promoted"),
            Self::Updated(_) => out.write_str("peer URLs updated"),
            Self::Written { text, .. } | Self::Other(text) => out.write_str(text),
        }
    }
}

/// Why a step did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// The request failed.
    #[error("{0}")]
    Call(Box<ClientError>),
    /// A member has failed to defragment its database, which needs a copy of `needed` bytes.
    #[error(
        "{}. Defragmenting writes a copy of the data, so {member} needs up to {} of free disk space. If its disk is full, \
         free space outside the data directory or grow the volume, and try again",
        cause.message(),
        quorate_advice::text::bytes(*needed)
    )]
    Defragment { cause: Box<ClientError>, member: String, needed: u64 },
    /// The cluster responded, but the step's condition was not met.
    #[error("{0}")]
    Refused(String),
    /// A local file could not be written.
    #[error("{path}: {cause}")]
    File { path: String, cause: std::io::Error },
}

impl From<ClientError> for StepError {
    fn from(error: ClientError) -> Self {
        Self::Call(Box::new(error))
    }
}

/// Executes any step except those that wait, which [`super::wait`] handles.
pub(super) async fn execute(
    action: &Action,
    runner: &Runner,
    report_progress: &mut (dyn FnMut(String) + Send),
) -> Result<StepOutput, StepError> {
    let client = runner.client();
    let cluster = client.cluster();
    let summary = |text: &str| Ok(StepOutput::Other(text.to_owned()));
    match action {
        Action::Defragment { target, may_lead } => defragment(client, target, *may_lead).await,
        Action::MoveLeader { leader, to } => {
            let leader = leader.connect(client).await?;
            Ok(StepOutput::LeaderMoved(leader.maintenance().move_leader(to.0).await?))
        }
        Action::AddMember { peer_urls, is_learner } => {
            let snapshot = runner.poll().await;
            let added = membership::add(client, &snapshot, cluster, peer_urls, *is_learner);
            Ok(StepOutput::Added(added.await?))
        }
        Action::RemoveMember { id } => {
            let snapshot = runner.poll_except(Some(*id)).await;
            Ok(StepOutput::Removed(membership::remove(client, &snapshot, *id).await?))
        }
        Action::PromoteMember { id } => {
            match membership::promote(client, &*runner.poll().await, *id).await? {
                Attempt::Done(response) => Ok(StepOutput::Promoted(response)),
                Attempt::NotYet(reason) => Err(StepError::Refused(reason)),
            }
        }
        Action::UpdatePeerUrls { id, peer_urls } => update_peer_urls(runner, *id, peer_urls).await,
        Action::Compact { revision, wait_for } => {
            compaction::compact(runner, *revision, wait_for).await?;
            summary("compacted")
        }
        Action::Disarm { member, alarm } => disarm(client, member.0, alarm).await,
        Action::DisarmCorrupt => disarm_corrupt(client).await,
        Action::CompareContents { except } => consistency::compare(runner, *except).await,
        Action::VerifyWrite => writable::verify(runner).await,
        Action::SaveSnapshot { source, file } => {
            let source = source.connect(client).await?;
            files::save_snapshot(&source, file, report_progress).await.map(StepOutput::Other)
        }
        Action::SaveKeys { key, file } => {
            files::save_keys(client, key, file).await.map(StepOutput::Other)
        }
        Action::Put { key, value, read_at, lease } => {
            put(client, key, value, *read_at, *lease).await
        }
        Action::Delete { key, reach, read_at } => delete(client, key, *reach, *read_at).await,
        Action::RevokeLease { lease, n_keys } => revoke(client, *lease, *n_keys).await,
        Action::RestoreKeys { .. } => Err(StepError::Refused("this step needs a backup".into())),
        Action::PromoteAdded { .. }
        | Action::WaitForStart { .. }
        | Action::WaitForLog { .. }
        | Action::VerifyBelowQuota => {
            Err(StepError::Refused("this step needs a cluster snapshot".into()))
        }
    }
}

/// The dashboard plans without DNS, so the names are checked here.
async fn update_peer_urls(
    runner: &Runner,
    id: MemberId,
    peer_urls: &[String],
) -> Result<StepOutput, StepError> {
    let snapshot = runner.poll_except(Some(id)).await;
    let check = unresolved_peer_name(&snapshot, id, peer_urls).await;
    if let Some(check) = check.filter(|check| check.verdict == Verdict::Blocks) {
        return Err(StepError::Refused(check.found));
    }
    let cluster = runner.client().cluster();
    Ok(StepOutput::Updated(cluster.member_update(id.0, peer_urls.to_vec()).await?))
}

/// Revokes a lease unless it now has more keys than the plan counted.
async fn revoke(client: &Client, lease: i64, n_keys: u64) -> Result<StepOutput, StepError> {
    let n_attached = client.lease().time_to_live(lease, true).await?.keys.len();
    if n_attached as u64 > n_keys {
        let why = format!("more keys are attached to the lease now ({n_attached}, was {n_keys})");
        return Err(StepError::Refused(format!("{why}. Nothing was deleted")));
    }
    client.lease().revoke(lease).await?;
    Ok(StepOutput::Other("lease revoked".to_owned()))
}

async fn defragment(
    client: &Client,
    target: &Target,
    may_lead: bool,
) -> Result<StepOutput, StepError> {
    let member = target.connect(client).await?;
    let before = member.maintenance().status().await?;
    if before.leader == target.id().0 && !may_lead {
        return Err(StepError::Refused(format!(
            "{} has become the leader since the plan was made, so it was not defragmented. Run the plan again",
            target.label()
        )));
    }
    // No timeout: the member responds when it has finished.
    match member.with_timeout(None).maintenance().defragment().await {
        Ok(_) => {}
        // The member has tried and failed. etcd has no error code for a full disk, which is the usual cause.
        Err(error)
            if matches!(error.code(), Code::Unknown | Code::ResourceExhausted)
                && error.etcd() != Some(EtcdError::PermissionDenied)
                && !error.is_outcome_unknown() =>
        {
            let (cause, needed) = (Box::new(error), before.db_size_in_use.unsigned_abs());
            return Err(StepError::Defragment { cause, member: target.label().into(), needed });
        }
        Err(error) => return Err(error.into()),
    }
    let after = member.maintenance().status().await.ok();
    Ok(StepOutput::Defragmented(Some(before.db_size), after.map(|status| status.db_size)))
}

async fn disarm_corrupt(client: &Client) -> Result<StepOutput, StepError> {
    let mut alarms = client.maintenance().alarm_list().await?.alarms;
    alarms.retain(|alarm| alarm.alarm == pb::AlarmType::Corrupt as i32);
    let text = if alarms.is_empty() { "no CORRUPT alarm is active" } else { "alarm disarmed" };
    for alarm in alarms {
        client.maintenance().alarm_disarm(alarm).await?;
    }
    Ok(StepOutput::Other(text.into()))
}

async fn disarm(
    client: &Client,
    member_id: u64,
    alarm: &AlarmKind,
) -> Result<StepOutput, StepError> {
    let alarm = match alarm {
        AlarmKind::Nospace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
        AlarmKind::Other(word) => {
            return Err(StepError::Refused(format!("cannot disarm unknown alarm {word}")));
        }
    };
    client.maintenance().alarm_disarm(pb::AlarmMember { member_id, alarm: alarm as i32 }).await?;
    Ok(StepOutput::Other("alarm disarmed".into()))
}

/// Writes the key if its `mod_revision` is still `read_at`. 0 means that the key must not exist, and only then is
/// `lease` attached.
async fn put(
    client: &Client,
    key: &[u8],
    value: &[u8],
    read_at: i64,
    lease: i64,
) -> Result<StepOutput, StepError> {
    let put = pb::PutRequest {
        key: key.to_vec().into(),
        value: value.to_vec().into(),
        ignore_lease: read_at != 0,
        lease: if read_at == 0 { lease } else { 0 },
        ..Default::default()
    };
    let is_unchanged = compare(key, KeyScope::One, pb::compare::CompareResult::Equal, read_at);
    let response = transact(client, is_unchanged, pb::request_op::Request::RequestPut(put)).await?;
    let revision = response.header.unwrap_or_default().revision;
    Ok(StepOutput::Written { text: format!("written at revision {revision}"), revision })
}

/// Deletes one key if its `mod_revision` is still `read_at`, or a prefix if none of its keys is newer than `read_at`.
async fn delete(
    client: &Client,
    key: &[u8],
    reach: KeyScope,
    read_at: i64,
) -> Result<StepOutput, StepError> {
    use pb::compare::CompareResult::{Equal, Less};
    let delete = pb::DeleteRangeRequest {
        key: range_start(key),
        range_end: range_end(key, reach),
        ..Default::default()
    };
    let is_unchanged = match reach {
        KeyScope::One => compare(key, reach, Equal, read_at),
        KeyScope::Prefix => compare(key, reach, Less, read_at.saturating_add(1)),
    };
    let request = pb::request_op::Request::RequestDeleteRange(delete);
    let response = transact(client, is_unchanged, request).await?;
    let deleted = response.responses.iter().find_map(|op| match &op.response {
        Some(pb::response_op::Response::ResponseDeleteRange(range)) => Some(range.deleted),
        _ => None,
    });
    let text = match deleted.unwrap_or_default() {
        1 => "1 key deleted".to_owned(),
        n_keys => format!("{n_keys} keys deleted"),
    };
    Ok(StepOutput::Written { text, revision: response.header.unwrap_or_default().revision })
}

/// The start of a key range. An empty prefix means all keys, which etcd encodes as a zero byte.
pub(super) fn range_start(key: &[u8]) -> bytes::Bytes {
    if key.is_empty() { bytes::Bytes::from_static(b"\0") } else { key.to_vec().into() }
}

/// The `range_end` of a key or prefix.
pub(super) fn range_end(key: &[u8], reach: KeyScope) -> bytes::Bytes {
    match reach {
        KeyScope::One => bytes::Bytes::new(),
        KeyScope::Prefix => prefix_end(key),
    }
}

fn compare(
    key: &[u8],
    reach: KeyScope,
    result: pb::compare::CompareResult,
    revision: i64,
) -> pb::Compare {
    pb::Compare {
        result: result as i32,
        target: pb::compare::CompareTarget::Mod as i32,
        key: range_start(key),
        range_end: range_end(key, reach),
        target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
    }
}

async fn transact(
    client: &Client,
    compare: pb::Compare,
    request: pb::request_op::Request,
) -> Result<pb::TxnResponse, StepError> {
    let request = pb::TxnRequest {
        compare: vec![compare],
        success: vec![pb::RequestOp { request: Some(request) }],
        failure: Vec::new(),
    };
    let response = client.kv().txn(request).await?;
    if response.succeeded {
        return Ok(response);
    }
    Err(StepError::Refused(
        "another client changed the data since it was read. Nothing was written".into(),
    ))
}
