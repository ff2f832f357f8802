//! The interface through which a command changes a member, on this host or over `ssh`.

use std::time::{Duration, Instant};

use quorate_advice::progress::report_step;

use crate::connection::Host;
use crate::edit::Change;
use crate::error::Result;
use crate::member::MemberSetup;
use crate::operation::{Action, ControlOperation};

const QUIET_PERIOD: Duration = Duration::from_secs(10);
const REPEAT_EVERY: Duration = Duration::from_secs(20);

pub struct Managed<'a> {
    pub host: Host,
    /// The ID of the run, such as a recovery.
    pub id: &'a str,
    pub member: &'a MemberSetup,
}

impl Managed<'_> {
    fn operation(&self, action: Action) -> ControlOperation {
        ControlOperation::Member { id: self.id.to_owned(), member: self.member.clone(), action }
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
                    report_step(&format!("  waiting for {label} to stop ({seconds} s so far)"));
                }
                Err(_) => {}
            }
            patience = REPEAT_EVERY;
        }
    }

    /// Why the stopped member would not start with these changes yet. `None` if it would.
    pub async fn missing_edits(&self, changes: &[Change]) -> Result<Option<String>> {
        self.host.run(self.operation(Action::AwaitEdits(changes.to_vec()))).await
    }
}
