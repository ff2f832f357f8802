//! Plans that change users and roles, or enable and disable authentication.

use super::checks::serving;
use super::command::Etcdctl;
use super::members::single_step_plan;
use super::operation::{AccountChange, KeyScope, Permission};
use super::{Action, Confirmation, Plan, Step};
use crate::model::ClusterSnapshot;

pub(super) fn change(cluster: &ClusterSnapshot, change: &AccountChange) -> Plan {
    let words = words(change);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let step = Step {
        what: title(change),
        command: Etcdctl::of(cluster).line(&words),
        action: Action::Account { change: change.clone() },
    };
    let (effect, undo) = meaning(change);
    let plan = single_step_plan(cluster, step, vec![serving(cluster)], &[effect], undo);
    let is_hard = matches!(
        change,
        AccountChange::RemoveUser { .. }
            | AccountChange::RemoveRole { .. }
            | AccountChange::EnableLogin
            | AccountChange::DisableLogin
    );
    let confirmation = if is_hard { Confirmation::Typed } else { Confirmation::Simple };
    Plan { confirmation, ..plan }
}

/// A lower-case description of the change. Never includes a password.
pub(super) fn title(change: &AccountChange) -> String {
    use AccountChange as C;
    match change {
        C::AddUser { user, password: Some(_) } => format!("add user {user}"),
        C::AddUser { user, password: None } => {
            format!("add user {user} without a password (certificate authentication only)")
        }
        C::ChangePassword { user, .. } => format!("change the password of {user}"),
        C::RemoveUser { user } => format!("delete user {user}"),
        C::GrantRole { user, role } => format!("grant role {role} to {user}"),
        C::RevokeRole { user, role } => format!("revoke role {role} from {user}"),
        C::AddRole { role } => format!("add role {role}"),
        C::RemoveRole { role } => format!("delete role {role}"),
        C::Grant { role, permission } => {
            format!("allow role {role} to {}", describe_permission(permission))
        }
        C::Revoke { role, permission } => {
            format!("revoke the permission of role {role} on {}", keys(permission))
        }
        C::EnableLogin => "enable authentication".into(),
        C::DisableLogin => "disable authentication".into(),
    }
}

fn describe_permission(permission: &Permission) -> String {
    let verb = verb(permission).replace("readwrite", "read and write");
    format!("{verb} {}", keys(permission))
}

fn verb(permission: &Permission) -> &'static str {
    match (permission.may_read, permission.may_write) {
        (true, true) => "readwrite",
        (false, true) => "write",
        _ => "read",
    }
}

fn keys(permission: &Permission) -> String {
    let key = String::from_utf8_lossy(&permission.key).escape_debug().to_string();
    match permission.reach {
        KeyScope::One => key,
        KeyScope::Prefix => format!("all keys with prefix {key:?}"),
    }
}

/// The `etcdctl` arguments. `etcdctl` prompts for passwords itself.
fn words(change: &AccountChange) -> Vec<String> {
    use AccountChange as C;
    let own = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let key = |permission: &Permission| String::from_utf8_lossy(&permission.key).into_owned();
    let with_reach = |mut words: Vec<String>, permission: &Permission| {
        if permission.reach == KeyScope::Prefix {
            words.insert(2, "--prefix=true".into());
        }
        words
    };
    match change {
        C::AddUser { user, password: Some(_) } => own(&["user", "add", user]),
        C::AddUser { user, password: None } => own(&["user", "add", user, "--no-password"]),
        C::ChangePassword { user, .. } => own(&["user", "passwd", user]),
        C::RemoveUser { user } => own(&["user", "delete", user]),
        C::GrantRole { user, role } => own(&["user", "grant-role", user, role]),
        C::RevokeRole { user, role } => own(&["user", "revoke-role", user, role]),
        C::AddRole { role } => own(&["role", "add", role]),
        C::RemoveRole { role } => own(&["role", "delete", role]),
        C::Grant { role, permission } => {
            let words = ["role", "grant-permission", role, verb(permission), &key(permission)];
            with_reach(own(&words), permission)
        }
        C::Revoke { role, permission } => {
            let words = ["role", "revoke-permission", role, &key(permission)];
            with_reach(own(&words), permission)
        }
        C::EnableLogin => own(&["auth", "enable"]),
        C::DisableLogin => own(&["auth", "disable"]),
    }
}

fn meaning(change: &AccountChange) -> (&'static str, &'static str) {
    use AccountChange as C;
    match change {
        C::AddUser { .. } => {
            ("The user has no permissions until a role is granted.", "Delete the user.")
        }
        C::ChangePassword { .. } => (
            "Clients that use the old password fail the next time they authenticate.",
            "Set the old password again.",
        ),
        C::RemoveUser { .. } => (
            "Clients that authenticate as this user are rejected immediately.",
            "Add the user again and grant its roles.",
        ),
        C::GrantRole { .. } => ("Takes effect with the next request.", "Revoke the role."),
        C::RevokeRole { .. } => ("Takes effect with the next request.", "Grant the role again."),
        C::AddRole { .. } => {
            ("The role allows nothing until a permission is granted.", "Delete the role.")
        }
        C::RemoveRole { .. } => (
            "All users with this role lose its permissions.",
            "Add the role again and grant its permissions.",
        ),
        C::Grant { .. } => {
            ("All users with this role gain the permission immediately.", "Revoke the permission.")
        }
        C::Revoke { .. } => (
            "All users with this role lose the permission immediately.",
            "Grant the permission again.",
        ),
        C::EnableLogin => (
            "Unauthenticated clients are rejected from now on. The root user must exist and have the root role.",
            "Disable authentication as root.",
        ),
        C::DisableLogin => {
            ("Every client has full access from now on.", "Enable authentication again.")
        }
    }
}
