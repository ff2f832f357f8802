//! Tests a cluster through the etcd-client crate. It prints one line per check. The output is deterministic, so runs against
//! two servers can be compared. The program contains nothing specific to Quorate.

mod auth;
mod concurrency;
mod keys;
mod kill;
mod members;
mod suite;
mod watches;

use std::process::ExitCode;

use suite::{Arguments, Suite};

#[tokio::main]
async fn main() -> ExitCode {
    let suite = Suite::new(Arguments::read()).await;
    keys::run(&suite).await;
    watches::run(&suite).await;
    concurrency::run(&suite).await;
    members::run(&suite).await;
    auth::run(&suite).await;
    // Runs last, because the library reports a connection broken by a kill to whichever request comes next.
    kill::run(&suite).await;
    if suite.has_failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
