//! `lock`: hold a lock until interrupted, or while a command runs.

use super::candidate::{Candidate, cancelled, interrupted};
use super::key::bytes;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::go::exit_text;
use crate::log::log;
use crate::print::Output;
use bytes::Bytes;
use std::ffi::OsString;
use std::io;
use std::process::{Command, Stdio};

/// Holds a lock until interrupted, or while COMMAND runs
///
/// COMMAND receives ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment. Its exit code is passed
/// through. If the lock was lost meanwhile, success becomes exit code 1, except under the name etcdctl.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Lock name, and optionally a command to run while holding the lock
    #[arg(value_name = "NAME [COMMAND …]")]
    words: Vec<OsString>,
    /// Seconds until the lock is released if this process dies
    #[arg(long, default_value = "10", value_parser = crate::cli::int)]
    ttl: i64,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let mut words = args.words.into_iter();
    let Some(name) = words.next() else {
        return Err(Failure::bad_args(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    let name = bytes(name);
    let candidate = tokio::select! {
        candidate = Candidate::join(session, &name, Bytes::new(), args.ttl) => candidate?,
        () = interrupted() => return Err(cancelled()),
    };
    let candidate = candidate.win(&name).await?;
    let Some(program) = words.next() else {
        let outcome = hold(session, &candidate).await;
        let released = candidate.leave().await;
        return outcome.and(released);
    };
    let (outcome, is_lost) = {
        let running = execute(&program, words.collect(), &candidate);
        tokio::pin!(running);
        tokio::select! {
            outcome = &mut running => (outcome, false),
            () = candidate.lost() => {
                // Another client may now acquire the lock without the command noticing.
                let text = "lost the lock while the command is still running";
                log(session.ui(), "warn", text, &[("lock", &String::from_utf8_lossy(&name))]);
                (running.await, true)
            }
        }
    };
    let released = candidate.leave().await;
    if !is_lost {
        return outcome.and(released);
    }
    // etcdctl returns the command's exit code, even if another client may have held the lock meanwhile.
    if crate::has_etcds_name(session.program) {
        return outcome;
    }
    outcome.and(Err(expired()))
}

/// Prints the lock's key and waits for a signal.
async fn hold(session: &Session, candidate: &Candidate) -> Outcome {
    let response = session.client.kv().get(candidate.key().clone()).await?;
    if response.kvs.is_empty() {
        return Err(Failure::new(exit::ERROR, "lock lost on init"));
    }
    session.printer.print(&Output::Get { response, value_only: false })?;
    tokio::select! {
        () = interrupted() => Ok(()),
        () = candidate.lost() => Err(expired()),
    }
}

fn expired() -> Failure {
    Failure::new(exit::ERROR, "session expired")
}

async fn execute(program: &OsString, arguments: Vec<OsString>, candidate: &Candidate) -> Outcome {
    let mut command = Command::new(program);
    command.args(arguments);
    command.env("ETCD_LOCK_KEY", String::from_utf8_lossy(candidate.key()).as_ref());
    command.env("ETCD_LOCK_REV", candidate.revision().to_string());
    run_command(command).await
}

/// Runs a user's command, and fails with its exit code. As in etcdctl, it does not inherit stdin, which `watch -i` reads.
pub async fn run_command(mut command: Command) -> Outcome {
    let program = command.get_program().to_owned();
    let status = tokio::task::spawn_blocking(move || command.stdin(Stdio::null()).status()).await;
    let status = status.map_err(|error| Failure::new(exit::ERROR, error.to_string()))?;
    let status = status.map_err(|error| Failure::new(exit::ERROR, exec_text(&program, &error)))?;
    if status.success() {
        return Ok(());
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Err(Failure::new(code.unwrap_or(exit::SIGNALED), exit_text(status)))
}

/// Go's message for a program that could not be started.
pub fn exec_text(program: &OsString, error: &io::Error) -> String {
    let name = program.to_string_lossy();
    if error.kind() == io::ErrorKind::NotFound && !name.contains('/') {
        let quoted = crate::go::quote(name.as_bytes());
        return format!("exec: {quoted}: executable file not found in $PATH");
    }
    format!("fork/exec {name}: {}", crate::go::io_text(error))
}
