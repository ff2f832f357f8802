//! `role`: add, delete, get, list, grant-permission, revoke-permission.

use super::key::{NoArguments, RangeKind, bytes, only_name, text};
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::print::{Output, interval};
use bytes::Bytes;
use quorate_client::from_key_end;
use quorate_client::proto::authpb::{Permission, permission::Type};
use quorate_client::proto::etcdserverpb as pb;
use std::ffi::OsString;

/// Adds, changes, shows and deletes roles
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Adds a role
    Add(Name),
    /// Deletes a role and revokes it from all users
    Delete(Name),
    /// Shows a role's permissions
    Get(Name),
    /// Lists all roles
    List(NoArguments),
    /// Grants a role permission on keys. TYPE is read, write or readwrite
    GrantPermission {
        /// Role name, permission type, key, and optionally the exclusive end of a range
        #[arg(value_name = "ROLE TYPE KEY [END]")]
        words: Vec<OsString>,
        /// All keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// All keys greater than or equal to KEY
        #[arg(long)]
        from_key: bool,
    },
    /// Revokes a permission from a role. The range must match the granted range
    RevokePermission {
        /// Role name, key, and optionally the exclusive end of a range
        #[arg(value_name = "ROLE KEY [END]")]
        words: Vec<OsString>,
        /// All keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// All keys greater than or equal to KEY
        #[arg(long)]
        from_key: bool,
    },
}

#[derive(clap::Args, Debug)]
struct Name {
    /// Role name
    #[arg(value_name = "ROLE")]
    name: Vec<OsString>,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let auth = session.client.auth();
    match args.action {
        Action::Add(Name { name }) => {
            let name = only_name(&name, "role", "add")?;
            let response = auth.role_add(&name).await?;
            session.printer.print_done(format!("Role {name} created"), response.header)
        }
        Action::Delete(Name { name }) => {
            let name = only_name(&name, "role", "delete")?;
            let response = auth.role_delete(&name).await?;
            session.printer.print_done(format!("Role {name} deleted"), response.header)
        }
        Action::Get(Name { name }) => {
            let name = only_name(&name, "role", "get")?;
            let response = auth.role_get(&name).await?;
            session.printer.print(&Output::RoleGet { name, response })
        }
        Action::List(rest) => {
            rest.check("role list command requires no arguments")?;
            session.printer.print(&Output::RoleList(auth.role_list().await?))
        }
        Action::GrantPermission { words, prefix, from_key } => {
            grant(&words, prefix, from_key, session).await
        }
        Action::RevokePermission { words, prefix, from_key } => {
            revoke(&words, prefix, from_key, session).await
        }
    }
}

async fn grant(words: &[OsString], prefix: bool, from_key: bool, session: &Session) -> Outcome {
    let [name, kind, key, rest @ ..] = words else {
        return Err(Failure::bad_args(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
        ));
    };
    let (name, kind) = (text(name), text(kind));
    let perm_type = match kind.to_lowercase().as_str() {
        "read" => Type::Read,
        "write" => Type::Write,
        "readwrite" => Type::Readwrite,
        _ => return Err(Failure::bad_args(format!("invalid permission type: {kind}"))),
    };
    let (key, range_end) = interval_of(key, rest.first(), prefix, from_key)?;
    let permission = Permission { perm_type: perm_type as i32, key, range_end };
    let response = session.client.auth().role_grant_permission(&name, permission).await?;
    session.printer.print_done(format!("Role {name} updated"), response.header)
}

async fn revoke(words: &[OsString], prefix: bool, from_key: bool, session: &Session) -> Outcome {
    let [role, key, rest @ ..] = words else {
        return Err(Failure::bad_args(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let role = text(role);
    let (key, range_end) = interval_of(key, rest.first(), prefix, from_key)?;
    let line = if range_end.is_empty() {
        format!("Permission of key {} is revoked from role {role}", String::from_utf8_lossy(&key))
    } else {
        let shown = interval(&key, &range_end);
        let shown = String::from_utf8_lossy(&shown);
        format!("Permission of range {shown} is revoked from role {role}")
    };
    let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
    let response = session.client.auth().role_revoke_permission(request).await?;
    session.printer.print_done(line, response.header)
}

/// The key range given by `KEY [END]` and the flags. The empty key means all keys.
fn interval_of(
    key: &OsString,
    end: Option<&OsString>,
    prefix: bool,
    from_key: bool,
) -> Outcome<(Bytes, Bytes)> {
    let (key, end) = (bytes(key.clone()), end.cloned().map(bytes));
    if prefix && from_key {
        return Err(Failure::bad_args("--from-key and --prefix flags are mutually exclusive"));
    }
    let flag = if prefix { "--prefix" } else { "--from-key" };
    match end {
        Some(_) if prefix || from_key => {
            Err(Failure::bad_args(format!("unexpected endkey argument with {flag} flag")))
        }
        None if key.is_empty() => Ok((Bytes::from_static(b"\0"), from_key_end())),
        end => RangeKind::from_flags(prefix, from_key)?.interval(key, end),
    }
}
