//! `endpoint`: health, status and hashkv of individual members.

use super::key::NoArguments;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, error_text, exit};
use crate::log::log;
use crate::print::{EndpointHash, EndpointHealth, EndpointStatus, Output};
use quorate_client::proto::etcdserverpb::AlarmType;
use quorate_client::{Client, EtcdError};
use quorate_context::Ui;
use std::ffi::OsString;
use std::time::{Duration, Instant};

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Shows the health, status or key hash of individual members
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
    /// Query all members of the cluster instead of --endpoints
    #[arg(long, global = true)]
    cluster: bool,
    /// Repeat until interrupted, pausing INTERVAL between queries (2s if omitted)
    #[arg(
        long,
        global = true,
        value_name = "INTERVAL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "2s",
        value_parser = crate::cli::duration
    )]
    watch: Option<Duration>,
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Checks that each endpoint serves a linearizable read and no alarm is raised
    Health(NoArguments),
    /// Shows the version, database size, role and Raft index of each endpoint
    Status(NoArguments),
    /// Shows the hash of each endpoint's keys; equal hashes mean equal contents
    Hashkv {
        #[arg(hide = true)]
        rest: Vec<OsString>,
        /// Hash at this revision; 0 means the latest
        #[arg(long, default_value = "0", value_parser = crate::cli::int)]
        rev: i64,
    },
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let ui = session.ui();
    let Some(interval) = args.watch else { return query(&args, session).await };
    loop {
        if ui.is_stdout_terminal() {
            ui.write(CLEAR_SCREEN);
        }
        // Report the error and continue: the member may be back by the next poll.
        if let Err(failure) = query(&args, session).await
            && !failure.text.is_empty()
        {
            ui.error(&failure.text);
        }
        tokio::time::sleep(interval).await;
    }
}

async fn query(args: &Args, session: &Session) -> Outcome {
    let endpoints = endpoints(args.cluster, session).await?;
    match &args.action {
        Action::Health(_) => health(&endpoints, session, &[EtcdError::PermissionDenied]).await,
        Action::Status(_) => status(&endpoints, session).await,
        Action::Hashkv { rev, .. } => hash_kv(&endpoints, *rev, session).await,
    }
}

/// The configured endpoints or, with `cluster`, the client URLs of all members.
pub async fn endpoints(cluster: bool, session: &Session) -> Outcome<Vec<String>> {
    if !cluster {
        return Ok(session.endpoints());
    }
    let members = session.client.cluster().member_list().await.map_err(|error| {
        Failure::from(error).within("failed to fetch endpoints from etcd cluster member list: ", "")
    })?;
    Ok(members.members.into_iter().flat_map(|member| member.client_ur_ls).collect())
}

/// Checks endpoints concurrently, so dead members delay the report by at most one timeout.
/// `refusals` are the errors that still prove that the cluster processed the request.
pub(super) async fn health(
    endpoints: &[String],
    session: &Session,
    refusals: &[EtcdError],
) -> Outcome {
    let checks =
        endpoints.iter().map(|endpoint| check(session.ui(), endpoint, &session.client, refusals));
    let list: Vec<EndpointHealth> = futures::future::join_all(checks).await;
    let all_healthy = list.iter().all(|item| item.is_healthy);
    session.printer.print(&Output::Health(list))?;
    if all_healthy { Ok(()) } else { Err(Failure::new(exit::ERROR, "unhealthy cluster")) }
}

async fn check(ui: &Ui, endpoint: &str, client: &Client, refusals: &[EtcdError]) -> EndpointHealth {
    let start = Instant::now();
    let result = query_health(endpoint, client, refusals).await;
    let took = start.elapsed();
    let endpoint = endpoint.to_owned();
    let (error, cause) = match result {
        Ok(()) => Default::default(),
        Err(failure) => (failure.text, failure.cause),
    };
    if !cause.is_empty() {
        log(ui, "warn", "endpoint did not respond", &[("endpoint", &endpoint), ("error", &cause)]);
    }
    EndpointHealth { endpoint, is_healthy: error.is_empty(), took, error }
}

async fn query_health(endpoint: &str, client: &Client, refusals: &[EtcdError]) -> Outcome {
    let client = client.at(endpoint)?;
    match client.kv().get("health").await {
        Ok(_) => {}
        Err(error) if error.etcd().is_some_and(|error| refusals.contains(&error)) => {}
        Err(error) => return Err(error.into()),
    }
    let Ok(reply) = client.maintenance().alarm_list().await else { return Ok(()) };
    if reply.alarms.is_empty() {
        return Ok(());
    }
    let name = |kind: i32| match AlarmType::try_from(kind) {
        Ok(AlarmType::Nospace) => "NOSPACE ",
        Ok(AlarmType::Corrupt) => "CORRUPT ",
        _ => "UNKNOWN ",
    };
    let names: String = reply.alarms.iter().map(|alarm| name(alarm.alarm)).collect();
    Err(Failure::new(exit::ERROR, format!("Active Alarm(s): {names}")))
}

async fn status(endpoints: &[String], session: &Session) -> Outcome {
    let mut list = Vec::new();
    let mut outcome = Ok(());
    for endpoint in endpoints {
        let reply = async { session.client.at(endpoint)?.maintenance().status().await };
        match reply.await {
            Ok(response) => list.push(EndpointStatus { endpoint: endpoint.clone(), response }),
            Err(error) => {
                let text = error_text(&error);
                session
                    .ui()
                    .note(format!("Failed to get the status of endpoint {endpoint} ({text})"));
                outcome = Err(Failure::silent(exit::ERROR));
            }
        }
    }
    session.printer.print(&Output::Status(list))?;
    outcome
}

async fn hash_kv(endpoints: &[String], revision: i64, session: &Session) -> Outcome {
    let mut list = Vec::new();
    let mut outcome = Ok(());
    for endpoint in endpoints {
        let reply = async { session.client.at(endpoint)?.maintenance().hash_kv(revision).await };
        match reply.await {
            Ok(response) => list.push(EndpointHash { endpoint: endpoint.clone(), response }),
            Err(error) => {
                let text = error_text(&error);
                session
                    .ui()
                    .note(format!("Failed to get the hash of endpoint {endpoint} ({text})"));
                outcome = Err(error.into());
            }
        }
    }
    session.printer.print(&Output::HashKv(list))?;
    outcome
}
