//! `move-leader`: transfers leadership to another member.

use super::guard::{self, Guard};
use super::key::text;
use super::member_name;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Output;
use quorate_cluster::plan::{self, StepOutput};
use quorate_observe::MemberId;
use std::ffi::OsString;

/// Transfers leadership to another member. The current leader must be in --endpoints
#[derive(clap::Args, Debug)]
pub struct Args {
    /// ID of the new leader in hexadecimal, as shown by `member list`. `quorate ctl` also takes the name
    #[arg(value_name = "MEMBER")]
    target: Vec<OsString>,
    #[command(flatten)]
    guard: Guard,
}

/// Finds the leader among the endpoints and sends it the request.
pub async fn run(args: Args, session: &Session) -> Outcome {
    let [target] = args.target.as_slice() else {
        return Err(Failure::bad_args("move-leader command needs 1 argument"));
    };
    let to = if crate::has_etcds_name(session.program) {
        crate::go::parse_uint(&text(target), 16).map_err(Failure::bad_args)?
    } else {
        member_name::resolve(&text(target), session).await?
    };
    if args.guard.is_enabled() {
        return guarded(args.guard, to, session).await;
    }
    for endpoint in session.endpoints() {
        let client = session.client.at(&endpoint)?;
        let status = client.maintenance().status().await?;
        let member = status.header.unwrap_or_default().member_id;
        if status.leader == member {
            let response = client.maintenance().move_leader(to).await?;
            let from = member;
            return session.printer.print(&Output::MoveLeader { from, to, response });
        }
    }
    let endpoints = session.endpoints().join(" ");
    Err(Failure::new(exit::BAD_ARGS, format!("no leader endpoint given at [{endpoints}]")))
}

/// Finds the leader among all members, even if it is not in `--endpoints`.
async fn guarded(guard: Guard, to: u64, session: &Session) -> Outcome {
    let mut from = 0;
    let plan = |cluster: &quorate_observe::ClusterSnapshot| {
        from = cluster.leader_member().map_or(0, |leader| leader.id.0);
        plan::move_leader(cluster, MemberId(to))
    };
    let confirmed = guard.confirm(session, plan).await?;
    match guard::outputs(confirmed, session).await?.pop() {
        Some(StepOutput::LeaderMoved(response)) => {
            session.printer.print(&Output::MoveLeader { from, to, response })
        }
        _ => Ok(()),
    }
}
