//! Asks the examination of a host whether its member can start, and why it has not.

use std::time::{Duration, Instant};

use quorate_advice::{Hint, Step};
use quorate_host::examination::Fault;

use crate::connection::Host;
use crate::error::{ControlError, Result};
use crate::managed::Managed;
use crate::member::MemberSetup;
use crate::operation::{Action, ControlOperation};

/// Most members serve before the first look at their log.
const EXAMINE_EVERY: Duration = Duration::from_secs(3);

/// Fails if the member would not start, whatever data it gets.
pub async fn check_start(host: &Host, member: &MemberSetup) -> Result<()> {
    let obstacle: Option<Fault> = host.run(ControlOperation::Obstacle(member.clone())).await?;
    let Some(fault) = obstacle else { return Ok(()) };
    let (what, fix) = describe(&fault);
    Err(ControlError::refused(
        format!("{} could not start: {what}", member.name()),
        fix.then("Then start it, and run this command again if the cluster is still down."),
    ))
}

/// A member that was told to start. By default, nothing is known about how.
#[derive(Default)]
pub struct Started<'a> {
    /// The command that shows its log.
    log: Option<String>,
    examined: Option<(Managed<'a>, Instant)>,
}

impl<'a> Managed<'a> {
    pub async fn start(self) -> Result<Started<'a>> {
        let since = Instant::now();
        self.change(Action::Start).await?;
        Ok(self.started(since))
    }

    pub fn started(self, since: Instant) -> Started<'a> {
        Started {
            log: Some(self.member.supervisor().commands().log),
            examined: Some((self, since)),
        }
    }
}

impl Started<'_> {
    pub fn with_log(command: String) -> Self {
        Self { log: Some(command), examined: None }
    }

    /// Appends the log's command to the `goal` of a wait. The operator thus sees it only if the member is slow.
    pub fn goal(&self, goal: &str) -> String {
        self.log.as_ref().map_or(goal.to_owned(), |log| format!("{goal} (its log: {log})"))
    }

    /// Ends `wait` as soon as the start has failed.
    pub async fn unless_it_fails<T, E: From<ControlError>>(
        &self,
        wait: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let Some((managed, since)) = &self.examined else { return wait.await };
        tokio::select! {
            result = wait => result,
            error = Box::pin(failure(managed, *since)) => Err(error.into()),
        }
    }
}

async fn failure(Managed { host, member, .. }: &Managed<'_>, since: Instant) -> ControlError {
    loop {
        tokio::time::sleep(EXAMINE_EVERY).await;
        // A host that cannot be examined may still have a member that starts.
        if let Ok(Some(fault)) =
            host.run(ControlOperation::FailedStart((*member).clone(), since.elapsed())).await
        {
            let ((what, fix), log) = (describe(&fault), member.supervisor().commands().log);
            let or_else =
                if matches!(host, Host::Local) { "" } else { ", or add --leave-out HOST" };
            return ControlError::host(
                format!("{} has failed to start: {what}", member.name()),
                fix.then(format!(
                    "`{log}` on its host shows more. Fix it and run this command again{or_else}."
                )),
            );
        }
    }
}

/// The cause with its evidence, and the fix as whole lines.
fn describe(Fault { cause, evidence, fix, repairs, .. }: &Fault) -> (String, Hint) {
    let mut hint = if fix.is_empty() { Hint::default() } else { Hint::template(fix).then("\n") };
    for repair in repairs {
        hint = hint.then("  ").command(Step::Repair(repair.clone())).then("\n");
    }
    let what = if evidence.is_empty() { cause.clone() } else { format!("{cause}\n  {evidence}") };
    (what, hint)
}
