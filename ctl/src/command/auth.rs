//! `auth`: enable, disable, status.

use super::key::NoArguments;
use crate::connect::Session;
use crate::failure::Outcome;
use crate::print::Output;
use quorate_client::EtcdError;

/// Enables and disables authentication
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Enables authentication. The root user must exist
    Enable(NoArguments),
    /// Disables authentication
    Disable(NoArguments),
    /// Shows whether authentication is enabled
    Status(NoArguments),
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let auth = session.client.auth();
    match args.action {
        Action::Enable(rest) => {
            rest.check("auth enable command does not accept any arguments")?;
            enable(session).await?;
            print_new_state(true, session)
        }
        Action::Disable(rest) => {
            rest.check("auth disable command does not accept any arguments")?;
            auth.disable().await?;
            print_new_state(false, session)
        }
        Action::Status(rest) => {
            rest.check("auth status command does not accept any arguments")?;
            session.printer.print(&Output::AuthStatus(auth.status().await?))
        }
    }
}

fn print_new_state(is_enabled: bool, session: &Session) -> Outcome {
    let word = if is_enabled { "Enabled" } else { "Disabled" };
    session.printer.print(&Output::Plain {
        lines: vec![format!("Authentication {word}")],
        fields: vec![("enabled", is_enabled.into())],
    })
}

/// Enables authentication, first creating and granting the root role if that is missing.
async fn enable(session: &Session) -> Outcome {
    let auth = session.client.auth();
    while let Err(error) = auth.enable().await {
        if error.etcd() != Some(EtcdError::RootUserDoesNotHaveRootRole) {
            return Err(error.into());
        }
        if let Err(error) = auth.role_add("root").await
            && error.etcd() != Some(EtcdError::RoleNameAlreadyExists)
        {
            return Err(error.into());
        }
        auth.user_grant_role("root", "root").await?;
    }
    Ok(())
}
