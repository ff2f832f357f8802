//! `downgrade`: validate, enable, cancel.

use super::key::{NoArguments, text};
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::print::Output;
use quorate_client::proto::etcdserverpb::downgrade_request::DowngradeAction;
use std::ffi::OsString;

/// Prepares the cluster for a downgrade to the previous minor version
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Checks whether the cluster can be downgraded to VERSION (X.Y.Z)
    Validate {
        /// Target version, for example 3.6.0
        #[arg(value_name = "VERSION")]
        version: Vec<OsString>,
    },
    /// Starts a downgrade to VERSION (X.Y.Z)
    Enable {
        /// Target version, for example 3.6.0
        #[arg(value_name = "VERSION")]
        version: Vec<OsString>,
    },
    /// Cancels the downgrade in progress
    Cancel(NoArguments),
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let (action, verb, version) = match args.action {
        Action::Validate { version } => (DowngradeAction::Validate, "validate", target(&version)?),
        Action::Enable { version } => (DowngradeAction::Enable, "enable", target(&version)?),
        Action::Cancel(_) => (DowngradeAction::Cancel, "cancel", String::new()),
    };
    let response = session.client.maintenance().downgrade(action, &version).await?;
    session.printer.print(&Output::Downgrade { verb, response })
}

fn target(version: &[OsString]) -> Outcome<String> {
    match version {
        [] => Err(Failure::bad_args("TARGET_VERSION not provided")),
        [version] => Ok(text(version)),
        _ => Err(Failure::bad_args("too many arguments")),
    }
}
