//! Routes a parsed command to its module, and creates a client for the commands that need one.

use super::snapshot_file::OfflineContext;
use super::{
    alarm, auth, check, check_disk, compaction, completion, data_dir, defrag, del, detect,
    downgrade, du, elect, endpoint, get, lease, lock, make_mirror, member, move_leader, options,
    print_pem, probe, put, repair, role, snapshot, snapshot_file, txn, user, version, watch,
};
use crate::cli::{Cli, Command, Global, Utl, UtlCommand};
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Printer;
use futures::future::join_all;
use quorate_client::try_connect;
use quorate_cluster::findings::doctor_command;
use quorate_context::connection::Intent;
use quorate_context::{Context, Ui};
use quorate_observe::diagnose_rejection;
use std::ffi::OsString;
use std::time::Duration;

/// How long offline commands wait for a file lock. This is etcdutl's default.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a command that has already timed out looks for the cause.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs an `etcdutl` command. None of them needs a running member.
pub fn run_utl(ui: &Ui, utl: Utl, program: &'static str) -> Outcome {
    let printer = Printer::new(ui, &utl.write_out, false, program)?;
    let lock_timeout = (!utl.timeout.is_zero()).then_some(utl.timeout);
    let offline = OfflineContext { printer, lock_timeout };
    match utl.command {
        UtlCommand::Snapshot { action } => snapshot_file::run(action, &offline),
        UtlCommand::Hashkv(args) => snapshot_file::run_hash(args, &offline),
        UtlCommand::Defrag(args) => data_dir::run_defrag(&args, &offline),
        UtlCommand::Migrate(args) => data_dir::run_migrate(&args, &offline),
        UtlCommand::Version(_) => version::run(program, &offline.printer),
        UtlCommand::Completion(args) => completion::run(ui, &args, program),
    }
}

/// Runs an `etcdctl` or `quorate ctl` command.
pub async fn run(
    cli: Cli,
    context: &Context,
    program: &'static str,
    arguments: &[OsString],
) -> Outcome {
    let Cli { global, command } = cli;
    let ui = &context.ui;
    let printer = Printer::new(ui, &global.write_out, global.hex, program);
    let offline = |printer| OfflineContext { printer, lock_timeout: Some(LOCK_TIMEOUT) };
    // Commands that need no cluster must work even if the connection flags are invalid.
    match command {
        Command::Version(_) => {
            // Print the version even if the output format is unknown.
            version::run(program, &printer.or_else(|_| Printer::new(ui, "simple", false, program))?)
        }
        Command::Completion(args) => completion::run(ui, &args, program),
        Command::Detect(_) => detect::run(&printer?),
        Command::Options(_) => options::run(ui, program),
        Command::PrintPem(args) => print_pem::run(ui, &args),
        Command::Probe(_) => probe::run(&global, context, program).await,
        Command::Snapshot(snapshot::Args { action: snapshot::Action::File(action) }) => {
            snapshot_file::run(action, &offline(printer?))
        }
        Command::Defrag(args) if args.offline.data_dir.is_some() => {
            data_dir::run_defrag(&args.offline, &offline(printer?))
        }
        Command::Du(ref args @ du::Args { file: Some(ref path), .. }) => {
            du::run_on_file(args, path, &printer?)
        }
        Command::Check(check::Args { action: check::Action::Disk(args) }) => {
            check_disk::run(args, &printer?).await
        }
        Command::Hashkv(args) => snapshot_file::run_hash(args, &offline(printer?)),
        Command::Migrate(args) => data_dir::run_migrate(&args, &offline(printer?)),
        command => Box::pin(connect_and_run(command, &global, context, program, arguments)).await,
    }
}

async fn connect_and_run(
    command: Command,
    global: &Global,
    context: &Context,
    program: &'static str,
    arguments: &[OsString],
) -> Outcome {
    let intent = if matches!(command, Command::Du(_)) { Intent::Watch } else { Intent::Use };
    let session = Session::open(global, context, intent, program).await?;
    if global.debug {
        options::show_settings(&session, global);
    }
    let Err(mut failure) = run_on_cluster(command, &session, arguments).await else {
        return Ok(());
    };
    // etcdctl authenticates while connecting, so it reports a lost quorum as a failed connection.
    if failure.is_timeout && !session.client.is_logged_in().await {
        failure.code = exit::BAD_CONNECTION;
    }
    // A script gets what etcdctl prints.
    if failure.is_unanswered && failure.hint.is_empty() && session.ui().is_stderr_terminal() {
        let doctor = doctor_command(session.client.config(), session.place());
        failure.hint = format!("`{doctor}` says why");
    }
    if failure.is_timeout && failure.cause.is_empty() {
        failure.cause = connection_error(&session).await.unwrap_or_default();
    }
    Err(if failure.cause.is_empty() { failure } else { explain(failure, &session).await })
}

/// Why no endpoint accepts a connection, if that is so. A timeout has no cause if its last attempt
/// was still connecting, which is common on a slow link.
async fn connection_error(session: &Session) -> Option<String> {
    let (config, endpoints) = (session.client.config(), session.endpoints());
    let attempts = endpoints
        .iter()
        .map(|endpoint| async { try_connect(config, endpoint, config.dial_timeout).await.err() });
    let errors = tokio::time::timeout(CAUSE_TIMEOUT, join_all(attempts)).await.ok()?;
    Option::<Vec<_>>::from_iter(errors)?.first().map(ToString::to_string)
}

/// Diagnoses why the first endpoint does not respond. When a certificate is rejected, the request
/// itself only sees a closed connection.
async fn explain(mut failure: Failure, session: &Session) -> Failure {
    let endpoints = session.endpoints();
    let Some(endpoint) = endpoints.first() else { return failure };
    if let Some(refusal) = diagnose_rejection(session.client.config(), endpoint).await {
        let (label, advice) = (refusal.label(), refusal.advice());
        failure.cause = format!("{}; {endpoint}: {label}. {advice}", failure.cause);
    }
    failure
}

async fn run_on_cluster(command: Command, session: &Session, arguments: &[OsString]) -> Outcome {
    match command {
        Command::Get(args) => get::run(args, session).await,
        Command::Put(args) => put::run(args, session).await,
        Command::Du(args) => du::run(args, session).await,
        Command::Repair(args) => repair::run(args, session).await,
        Command::Del(args) => del::run(args, session).await,
        Command::Txn(args) => txn::run(args, session).await,
        Command::Compaction(args) => compaction::run(args, session).await,
        Command::Alarm(args) => alarm::run(args, session).await,
        Command::Defrag(args) => defrag::run(args, session).await,
        Command::Endpoint(args) => endpoint::run(args, session).await,
        Command::MoveLeader(args) => move_leader::run(args, session).await,
        Command::Watch(args) => watch::run(args, session, arguments).await,
        Command::Lease(args) => lease::run(args, session).await,
        Command::Member(args) => member::run(args, session).await,
        Command::Snapshot(args) => snapshot::run(args, session).await,
        Command::MakeMirror(args) => make_mirror::run(args, session).await,
        Command::Check(args) => check::run(args, session).await,
        Command::Lock(args) => lock::run(args, session).await,
        Command::Elect(args) => elect::run(args, session).await,
        Command::Auth(args) => auth::run(args, session).await,
        Command::User(args) => user::run(args, session).await,
        Command::Role(args) => role::run(args, session).await,
        Command::Downgrade(args) => downgrade::run(args, session).await,
        // `run` handles these without a session.
        Command::Version(_)
        | Command::Completion(_)
        | Command::Options(_)
        | Command::Detect(_)
        | Command::PrintPem(_)
        | Command::Probe(_)
        | Command::Hashkv(_)
        | Command::Migrate(_) => Ok(()),
    }
}
