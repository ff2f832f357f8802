//! The interface through which the steps change a member or a control plane, on this host or over
//! `ssh`.

use std::time::{Duration, Instant};

use quorate_backup::system::progress::print_line;
use quorate_backup::system::waiting::Waiting;

use super::kubernetes::ControlPlaneAction::{Probe, StartApiServer, StartControllers, Stop};
use super::{Action, ControlPlane, Host, Operation};
use crate::edit::Reconfiguration;
use crate::error::Result;
use crate::member::MemberSetup;

const QUIET_PERIOD: Duration = Duration::from_secs(10);
const REPEAT_EVERY: Duration = Duration::from_secs(20);

pub struct Managed<'a> {
    pub host: Host,
    /// The recovery's ID.
    pub id: &'a str,
    pub member: &'a MemberSetup,
}

impl Managed<'_> {
    fn operation(&self, action: Action) -> Operation {
        Operation::Member { id: self.id.to_owned(), member: self.member.clone(), action }
    }

    /// Performs `action` on the member's host, and returns a sentence for the report.
    pub async fn change(&self, action: Action) -> Result<String> {
        let may_stop = matches!(action, Action::Stop | Action::Revert(_));
        let mut change = Box::pin(self.host.run(self.operation(action)));
        // A supervisor may give a member minutes to exit.
        let (began, mut patience) = (Instant::now(), QUIET_PERIOD);
        loop {
            match tokio::time::timeout(patience, &mut change).await {
                Ok(result) => return result,
                Err(_) if may_stop => {
                    let (label, seconds) =
                        (self.member.supervisor().label(), began.elapsed().as_secs());
                    print_line(&format!("  waiting for {label} to stop ({seconds} s so far)"));
                }
                Err(_) => {}
            }
            patience = REPEAT_EVERY;
        }
    }

    /// Shows the edits that only the operator can make, and waits for them.
    pub async fn wait_for_edits(
        &self,
        edits: &Reconfiguration,
        mut waiting: Waiting,
    ) -> Result<()> {
        let check = self.operation(Action::AwaitEdits(edits.by_hand.clone()));
        let missing = async || self.host.run::<Option<String>>(check.clone()).await;
        if edits.by_hand.is_empty() || missing().await?.is_none() {
            return Ok(());
        }
        let (name, lines) = (self.member.name(), edits.instructions(self.member).join("\n"));
        print_line(&format!("Change these settings of {name} now, but do not start it:\n{lines}"));
        while let Some(condition) = missing().await? {
            waiting.pause(&condition).await?;
        }
        Ok(())
    }
}

impl ControlPlane {
    pub async fn stop(&self, host: &Host) -> Result<String> {
        host.run::<Option<String>>(Operation::ControlPlane(self.clone(), Stop)).await?;
        Ok("the control plane is stopped".into())
    }

    /// Starts the API server, then the controllers. With `waiting`, the API must respond after each. A
    /// rollback does not wait, because the old cluster may have no quorum.
    pub async fn start(&self, host: &Host, mut waiting: Option<Waiting>) -> Result<String> {
        let run =
            |action| host.run::<Option<String>>(Operation::ControlPlane(self.clone(), action));
        for start in [StartApiServer, StartControllers] {
            run(start).await?.iter().for_each(|problem| print_line(&format!("Warning: {problem}")));
            while let Some(waiting) = &mut waiting
                && let Some(problem) = run(Probe).await?
            {
                waiting.pause(&problem).await?;
            }
        }
        Ok("the control plane is started".into())
    }
}
