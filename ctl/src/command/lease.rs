//! `lease`: grant, revoke, timetolive, list, keep-alive, prune.

use super::key::{NoArguments, lease_id, text};
use super::lease_prune;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::{Format, Output};
use quorate_client::ClientError;
use std::ffi::OsString;

/// Grants, renews, lists and revokes leases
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
    /// Grants a lease of TTL seconds
    Grant {
        /// Time to live in seconds
        #[arg(value_name = "TTL")]
        ttl: Vec<OsString>,
    },
    /// Revokes a lease and deletes its keys
    Revoke {
        /// Lease ID in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<OsString>,
    },
    /// Shows the remaining TTL of a lease
    Timetolive {
        /// Lease ID in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<OsString>,
        /// Also list the keys attached to the lease
        #[arg(long)]
        keys: bool,
    },
    /// Lists all leases
    List(NoArguments),
    /// Renews a lease until interrupted
    KeepAlive {
        /// Lease ID in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<OsString>,
        /// Renew once and exit; fails after --command-timeout
        #[arg(long)]
        once: bool,
    },
    Prune(lease_prune::Args),
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    match args.action {
        Action::Grant { ttl } => grant(&ttl, session).await,
        Action::Revoke { id } => revoke(&id, session).await,
        Action::Timetolive { id, keys } => time_to_live(&id, keys, session).await,
        Action::List(_) => {
            let reply = session.client.lease().list().await;
            let reply = reply.map_err(bad_connection)?;
            session.printer.print(&Output::LeaseList(reply))
        }
        Action::KeepAlive { id, once } => keep_alive(&id, once, session).await,
        Action::Prune(args) => lease_prune::run(&args, session).await,
    }
}

fn bad_connection(error: ClientError) -> Failure {
    Failure::from(error).with_code(exit::BAD_CONNECTION)
}

/// Parses the single argument as a lease ID.
fn only_id(arguments: &[OsString], missing: &str) -> Outcome<i64> {
    let [id] = arguments else { return Err(Failure::bad_args(missing)) };
    lease_id(&text(id), "lease ID arg")
}

async fn grant(ttl: &[OsString], session: &Session) -> Outcome {
    let [ttl] = ttl else {
        return Err(Failure::bad_args("lease grant command needs TTL argument"));
    };
    let ttl = crate::go::parse_int(&text(ttl), 10)
        .map_err(|cause| Failure::bad_args(format!("bad TTL ({cause})")))?;
    let granted = session.client.lease().grant(ttl, 0).await;
    let response = granted.map_err(|e| Failure::from(e).within("failed to grant lease (", ")"))?;
    session.printer.print(&Output::LeaseGrant(response))
}

async fn revoke(id: &[OsString], session: &Session) -> Outcome {
    let id = only_id(id, "lease revoke command needs 1 argument")?;
    let revoked = session.client.lease().revoke(id).await;
    let response = revoked.map_err(|e| Failure::from(e).within("failed to revoke lease (", ")"))?;
    session.printer.print(&Output::LeaseRevoke { id, response })
}

async fn time_to_live(id: &[OsString], keys: bool, session: &Session) -> Outcome {
    let id = only_id(id, "lease timetolive command needs lease ID as argument")?;
    let reply = session.client.lease().time_to_live(id, keys).await;
    let response = reply.map_err(bad_connection)?;
    session.printer.print(&Output::LeaseTimeToLive { keys, response })
}

async fn keep_alive(id: &[OsString], once: bool, session: &Session) -> Outcome {
    let id = only_id(id, "lease keep-alive command needs lease ID as argument")?;
    let lease = session.client.lease();
    if once {
        // The client retries until a member responds.
        let after = session.command_timeout();
        let renewed = tokio::time::timeout(after, lease.keep_alive_once(id)).await;
        let renewed = renewed.unwrap_or_else(|_| Err(session.client.timeout_error(after)));
        let response = renewed.map_err(bad_connection)?;
        return session.printer.print(&Output::LeaseKeepAlive(response));
    }
    let mut keeper = lease.keep_alive(id);
    while let Some(response) = keeper.next().await.map_err(bad_connection)? {
        session.printer.print(&Output::LeaseKeepAlive(response))?;
    }
    if session.printer.format == Format::Simple {
        session.ui().print(format!("lease {id:016x} expired or revoked."));
    }
    Ok(())
}
