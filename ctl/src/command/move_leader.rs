//! `move-leader`: transfers leadership to another member.

use super::guard::{self, Guard};
use super::key::text;
use super::member_name;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Output;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::MaintenanceClient;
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
    let (from, leader) = find_leader(session).await?;
    let response = leader.move_leader(to).await?;
    session.printer.print(&Output::MoveLeader { from, to, response })
}

/// The leader's ID and service. All endpoints are asked at once, so that a member that hangs does not hide the leader.
async fn find_leader(session: &Session) -> Outcome<(u64, MaintenanceClient)> {
    let mut statuses = FuturesUnordered::new();
    for endpoint in session.endpoints() {
        let member = session.client.at(&endpoint)?.maintenance();
        statuses.push(async move { member.status().await.map(|status| (status, member)) });
    }
    let mut failure = None;
    while let Some(response) = statuses.next().await {
        match response {
            Ok((status, member))
                if status.leader == status.header.unwrap_or_default().member_id =>
            {
                return Ok((status.leader, member));
            }
            Ok(_) => {}
            Err(error) => failure = failure.or(Some(Failure::from(error))),
        }
    }
    let endpoints = session.endpoints().join(" ");
    Err(failure.unwrap_or_else(|| {
        Failure::new(exit::BAD_ARGS, format!("no leader endpoint given at [{endpoints}]"))
    }))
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
