//! Steps that poll the cluster until a condition holds: a member has started or caught up, or there is enough space.

use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::execute::{StepError, StepOutput};
use super::nospace::{below_quota, full_learner_check};
use super::preconditions::{added_member, blocking_reason, has_started};
use super::progress::Progress;
use super::promote::{READY_SHARE, ready_share};
use super::run::{RETRY_PAUSE, Runner};
use super::{Action, Check, Verdict};
use crate::membership::{self, Attempt, is_transient};
use quorate_observe::{ClusterSnapshot, MemberSnapshot};

/// The reported size lags a defragmentation by a few seconds.
const SIZE_SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to retry promoting a learner that appeared to be ready.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(120);

/// Whether this module handles the step.
pub(super) fn handles(action: &Action) -> bool {
    matches!(
        action,
        Action::WaitForStart { .. }
            | Action::WaitForLog { .. }
            | Action::PromoteAdded { .. }
            | Action::VerifyBelowQuota
    )
}

/// Polls until the step's condition holds.
pub(super) async fn run(
    runner: &Runner,
    action: &Action,
    step: usize,
    stop: Option<watch::Receiver<bool>>,
    report_progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<StepOutput, StepError> {
    let start = Instant::now();
    loop {
        if stop.as_ref().is_some_and(|stop| *stop.borrow()) {
            return Err(StepError::Refused("stopped by the operator".into()));
        }
        let cluster = runner.poll().await;
        let state = match action {
            Action::PromoteAdded { peer_urls } => {
                match promote(runner, &cluster, action, peer_urls).await? {
                    State::Doing(reason) if start.elapsed() >= PROMOTION_TIMEOUT => {
                        return Err(StepError::Refused(reason));
                    }
                    state => state,
                }
            }
            _ => check_state(&cluster, action, start.elapsed())?,
        };
        match state {
            State::Done(output) => return Ok(output),
            State::Doing(text) => report_progress(Progress::Doing { step, text }),
            State::WaitingForOperator(text) => report_progress(Progress::Waits { step, text }),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// The progress of a wait.
enum State {
    Done(StepOutput),
    Doing(String),
    WaitingForOperator(String),
}

/// Tests a waiting step's condition against one snapshot. The last arm handles `Action::VerifyBelowQuota`.
fn check_state(
    cluster: &ClusterSnapshot,
    action: &Action,
    waited: Duration,
) -> Result<State, StepError> {
    let done = |text: &str| Ok(State::Done(StepOutput::Other(text.to_owned())));
    match action {
        Action::WaitForStart { peer_urls } => match added_member(cluster, peer_urls) {
            Some(member) if has_started(member) => done("started"),
            Some(_) => {
                Ok(State::WaitingForOperator("start it with an empty data directory".into()))
            }
            None if cluster.members.is_empty() => {
                Ok(State::Doing("no member is responding".into()))
            }
            None => Err(StepError::Refused("the new member was removed by another client".into())),
        },
        Action::WaitForLog { peer_urls } => {
            let member = added_member(cluster, peer_urls);
            match ready_share(cluster, member) {
                Some(share) if share >= READY_SHARE => done("caught up"),
                Some(share) => {
                    Ok(State::Doing(format!("{:.0}% of the log replicated", share * 100.0)))
                }
                // The member is running, but its progress cannot be read from here. It is safe to continue, because the
                // leader rejects the promotion until the member has caught up.
                None if member.is_some_and(|member| member.state.is_running()) => done(
                    "running, but it cannot be queried from here: its quota is not checked, and the leader checks its progress",
                ),
                None => Ok(State::Doing("not responding yet".into())),
            }
        }
        _ => {
            let Check { found, verdict, .. } = below_quota(cluster);
            let learner = full_learner_check(cluster).map(|check| format!("; {}", check.found));
            let summary = format!("{found}{}", learner.unwrap_or_default());
            // An unknown quota is fine, since some versions do not report it. An unknown size means that a member has
            // failed.
            let has_size = |member: &MemberSnapshot| member.db_size.known().is_some();
            match verdict {
                Verdict::Holds => done(&summary),
                Verdict::Warns if cluster.voters().all(has_size) => done(&summary),
                _ if waited < SIZE_SETTLE_TIMEOUT => Ok(State::Doing(found)),
                _ => Err(StepError::Refused(found)),
            }
        }
    }
}

/// One attempt at the promotion. Attempts can go on for minutes, so each repeats the checks.
async fn promote(
    runner: &Runner,
    cluster: &ClusterSnapshot,
    action: &Action,
    peer_urls: &[String],
) -> Result<State, StepError> {
    if let Some(reason) = blocking_reason(action, cluster) {
        return Ok(State::Doing(reason));
    }
    let Some(learner) = added_member(cluster, peer_urls).filter(|member| member.is_learner) else {
        return Ok(State::Done(StepOutput::Other("promoted".into())));
    };
    match membership::promote(runner.client(), cluster, learner.id).await {
        Ok(Attempt::Done(response)) => Ok(State::Done(StepOutput::Promoted(response))),
        Ok(Attempt::NotYet(reason)) => Ok(State::Doing(reason)),
        Err(StepError::Call(error)) if is_transient(&error) => Ok(State::Doing(error.message())),
        Err(error) => Err(error),
    }
}
