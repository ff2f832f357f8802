//! `alarm`: list and disarm.

use super::guard::{self, Guard};
use super::key::NoArguments;
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::print::Output;
use quorate_client::proto::etcdserverpb::AlarmResponse;
use quorate_cluster::plan::{self, Operation};

/// Lists and clears alarms (NOSPACE, CORRUPT)
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

impl Args {
    pub fn is_list(&self) -> bool {
        matches!(self.action, Action::List(_))
    }
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Clears all alarms. Fix the cause first, or they are raised again
    ///
    /// With --guarded, NOSPACE is cleared only if every voter's database is below 90% of its quota,
    /// and CORRUPT only if all voters have the same data. Each etcd voter pauses while it hashes.
    Disarm {
        /// First make room: discard the history of all keys, defragment the voters one at a time, and remove a full
        /// etcd learner. Needs --guarded or --dry-run
        #[arg(long)]
        reclaim: bool,
        #[command(flatten)]
        guard: Guard,
        #[command(flatten)]
        rest: NoArguments,
    },
    /// Lists all alarms
    List(NoArguments),
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let maintenance = session.client.maintenance();
    match args.action {
        Action::List(rest) => {
            rest.check("alarm list command accepts no arguments")?;
            let response = maintenance.alarm_list().await?;
            session.printer.print(&Output::Alarm(response))
        }
        Action::Disarm { reclaim, guard, rest } => {
            rest.check("alarm disarm command accepts no arguments")?;
            if guard.is_enabled() {
                let operation = if reclaim {
                    Operation::RecoverNospace
                } else {
                    Operation::Disarm { member: None }
                };
                return disarm_guarded(guard, &operation, session).await;
            }
            if reclaim {
                return Err(Failure::bad_args("--reclaim needs --guarded or --dry-run"));
            }
            // As in Go's client, the response lists the cleared alarms and has no header.
            let mut cleared = AlarmResponse::default();
            for alarm in maintenance.alarm_list().await?.alarms {
                cleared.alarms.extend(maintenance.alarm_disarm(alarm).await?.alarms);
            }
            session.printer.print(&Output::Alarm(cleared))
        }
    }
}

async fn disarm_guarded(guard: Guard, operation: &Operation, session: &Session) -> Outcome {
    let confirmed = guard.confirm(session, |cluster| plan::plan(cluster, operation)).await?;
    let Some(confirmed) = confirmed else { return Ok(()) };
    guard::run_steps(confirmed, session).await
}
