//! `user`: add, delete, get, list, passwd, grant-role, revoke-role.

use quorate_context::Ui;

use super::key::{NoArguments, only_name, text};
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::input::read_password;
use crate::print::{Format, Output};
use std::ffi::OsString;

/// Adds, changes, shows and deletes users
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Adds a user. Prompts for the password unless it is given as NAME:PASSWORD
    Add {
        /// User name
        #[arg(value_name = "NAME")]
        name: Vec<OsString>,
        /// Prompt for the password twice. With =false, read it from stdin
        #[arg(long, default_value = "true", action = clap::ArgAction::Set)]
        interactive: bool,
        /// Password of the new user. Prefer stdin: other users of this host can see arguments
        #[arg(long, default_value = "", hide_default_value = true)]
        new_user_password: String,
        /// Create the user without a password, for certificate authentication only
        #[arg(long)]
        no_password: bool,
    },
    /// Deletes a user
    Delete {
        /// User name
        #[arg(value_name = "NAME")]
        name: Vec<OsString>,
    },
    /// Shows a user's roles
    Get {
        /// User name
        #[arg(value_name = "NAME")]
        name: Vec<OsString>,
        /// Also show the permissions of each role
        #[arg(long)]
        detail: bool,
    },
    /// Lists all users
    List(NoArguments),
    /// Changes a user's password
    Passwd {
        /// User name
        #[arg(value_name = "NAME")]
        name: Vec<OsString>,
        /// Prompt for the password twice. With =false, read it from stdin
        #[arg(long, default_value = "true", action = clap::ArgAction::Set)]
        interactive: bool,
    },
    /// Grants a role to a user
    GrantRole {
        /// User name and role name
        #[arg(value_name = "USER ROLE")]
        names: Vec<OsString>,
    },
    /// Revokes a role from a user
    RevokeRole {
        /// User name and role name
        #[arg(value_name = "USER ROLE")]
        names: Vec<OsString>,
    },
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let auth = session.client.auth();
    match args.action {
        Action::Add { name, interactive, new_user_password, no_password } => {
            let name = only_name(&name, "user", "add")?;
            let (name, password) =
                new_user(session.ui(), &name, interactive, &new_user_password, no_password)?;
            let response = auth.user_add(&name, password.as_deref()).await?;
            session.printer.print_done(format!("User {name} created"), response.header)
        }
        Action::Delete { name } => {
            let name = only_name(&name, "user", "delete")?;
            let response = auth.user_delete(&name).await?;
            session.printer.print_done(format!("User {name} deleted"), response.header)
        }
        Action::Get { name, detail } => {
            get(&only_name(&name, "user", "get")?, detail, session).await
        }
        Action::List(rest) => {
            rest.check("user list command requires no arguments")?;
            session.printer.print(&Output::UserList(auth.user_list().await?))
        }
        Action::Passwd { name, interactive } => {
            let name = only_name(&name, "user", "passwd")?;
            let password = new_password(session.ui(), &name, interactive)?;
            if password.is_empty() {
                // etcd would replace a working password with one that it never accepts.
                return Err(Failure::bad_args("empty password: nothing was read from stdin"));
            }
            let response = auth.user_change_password(&name, &password).await?;
            session.printer.print_done("Password updated".to_owned(), response.header)
        }
        Action::GrantRole { names } => {
            let missing = "user grant command requires user name and role name as its argument";
            let (user, role) = two_names(&names, missing)?;
            let response = auth.user_grant_role(&user, &role).await?;
            let line = format!("Role {role} is granted to user {user}");
            session.printer.print_done(line, response.header)
        }
        Action::RevokeRole { names } => {
            let missing = "user revoke-role requires user name and role name as its argument";
            let (user, role) = two_names(&names, missing)?;
            let response = auth.user_revoke_role(&user, &role).await?;
            let line = format!("Role {role} is revoked from user {user}");
            session.printer.print_done(line, response.header)
        }
    }
}

fn two_names(arguments: &[OsString], missing: &str) -> Outcome<(String, String)> {
    let [first, second] = arguments else { return Err(Failure::bad_args(missing)) };
    Ok((text(first), text(second)))
}

/// Returns the new user's name and password, which is `None` with `--no-password`.
fn new_user(
    ui: &Ui,
    argument: &str,
    interactive: bool,
    given_password: &str,
    no_password: bool,
) -> Outcome<(String, Option<String>)> {
    if no_password {
        return Ok((argument.to_owned(), None));
    }
    if !given_password.is_empty() {
        return Ok((argument.to_owned(), Some(given_password.to_owned())));
    }
    match argument.split_once(':') {
        Some(("", _)) => Err(Failure::bad_args("empty user name is not allowed")),
        Some((name, password)) => Ok((name.to_owned(), Some(password.to_owned()))),
        None => Ok((argument.to_owned(), Some(new_password(ui, argument, interactive)?))),
    }
}

/// Prompts twice for a new password, or reads one line from stdin.
fn new_password(ui: &Ui, name: &str, interactive: bool) -> Outcome<String> {
    if !interactive {
        return read_password();
    }
    let first = crate::input::ask_password(ui, &format!("Password of {name}: "))?;
    if first.is_empty() {
        return Err(Failure::bad_args("empty password"));
    }
    let second = crate::input::ask_password(
        ui,
        &format!("Type password of {name} again for confirmation: "),
    )?;
    if first != second {
        return Err(Failure::bad_args("given passwords are different"));
    }
    Ok(first)
}

async fn get(name: &str, detail: bool, session: &Session) -> Outcome {
    let ui = session.ui();
    let auth = session.client.auth();
    let response = auth.user_get(name).await?;
    if !detail {
        return session.printer.print(&Output::UserGet { name: name.to_owned(), response });
    }
    ui.print(format!("User: {name}"));
    for role in response.roles {
        ui.print("");
        let response = auth.role_get(&role).await?;
        session.printer.print(&Output::RoleGet { name: role, response })?;
        if session.printer.format == Format::Protobuf {
            ui.print("");
        }
    }
    Ok(())
}
