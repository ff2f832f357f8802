//! `user add|get|list|remove|grant|revoke|passwd` of the v2 API.

use super::role::Role;
use crate::input::ask_password;
use crate::v2::client::{Client, HttpRequest};
use crate::v2::error::Outcome;
use crate::v2::session::Session;
use http::{Method, StatusCode};
use quorate_context::Error;
use serde::{Deserialize, Serialize};

/// The request body for changing a user.
#[derive(Default, Serialize)]
struct Change<'a> {
    user: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    password: &'a str,
    roles: Option<Vec<&'a str>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    grant: &'a [&'a str],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    revoke: &'a [&'a str],
}

/// A user in a response.
#[derive(Deserialize)]
struct User {
    user: String,
    #[serde(default)]
    roles: Option<Vec<Role>>,
}

pub async fn list(session: &Session) -> Outcome {
    #[derive(Deserialize)]
    struct List {
        users: Option<Vec<User>>,
    }
    session.expect_args(0, "No arguments accepted")?;
    let mut client = session.client().await?;
    let response = client.call(&HttpRequest::new(Method::GET, &["v2", "auth", "users"])).await?;
    let list: List = response.expect_with_message(&[StatusCode::OK])?.json()?;
    list.users.iter().flatten().for_each(|user| session.ui.print(&user.user));
    Ok(())
}

/// Adds a user, given as `name` or `name:password`.
pub async fn add(session: &Session) -> Outcome {
    let (mut client, word) = client_and_name(session).await?;
    let (name, password) = match word.split_once(':') {
        Some((name, password)) => (name, password.to_owned()),
        None => (word.as_str(), ask_password(&session.ui, "New password: ")?),
    };
    let change = Change { user: name, password: &password, ..Change::default() };
    let response = client.call(&request(Method::PUT, name).json(&change)).await?;
    response.expect_with_message(&[StatusCode::OK, StatusCode::CREATED])?;
    session.ui.print(format!("User {name} created"));
    Ok(())
}

pub async fn get(session: &Session) -> Outcome {
    let (mut client, name) = client_and_name(session).await?;
    let response = client.call(&request(Method::GET, &name)).await?;
    let user: User = response.expect_with_message(&[StatusCode::OK])?.json()?;
    session.ui.print(format!("User: {}", user.user));
    let roles: Vec<String> = user.roles.into_iter().flatten().map(|role| role.role).collect();
    // etcdctl prints one extra space per role, and scripts cut by column.
    session.ui.print(format!("Roles: {}{}", " ".repeat(roles.len()), roles.join(" ")));
    Ok(())
}

pub async fn remove(session: &Session) -> Outcome {
    let (mut client, name) = client_and_name(session).await?;
    let response = client.call(&request(Method::DELETE, &name)).await?;
    response.expect_with_message(&[StatusCode::OK, StatusCode::CREATED])?;
    session.ui.print(format!("User {name} removed"));
    Ok(())
}

/// Grants or revokes roles.
pub async fn change_roles(session: &Session, is_grant: bool) -> Outcome {
    // etcdctl treats `a,b` as one role name, which breaks `user get` for that user.
    let roles = session.args.texts("roles");
    let roles: Vec<&str> = roles.iter().flat_map(|text| quorate_input::split_list(text)).collect();
    if roles.is_empty() {
        return Err(Error::failed("No roles specified; please use `--roles`"));
    }
    let (mut client, name) = client_and_name(session).await?;
    let change = match is_grant {
        true => Change { user: &name, grant: &roles, ..Change::default() },
        false => Change { user: &name, revoke: &roles, ..Change::default() },
    };
    let response = client.call(&request(Method::PUT, &name).json(&change)).await?;
    response.expect_with_message(&[StatusCode::OK])?;
    session.ui.print(format!("User {name} updated"));
    Ok(())
}

pub async fn change_password(session: &Session) -> Outcome {
    let (mut client, name) = client_and_name(session).await?;
    let password = ask_password(&session.ui, "New password: ")?;
    let change = Change { user: &name, password: &password, ..Change::default() };
    let response = client.call(&request(Method::PUT, &name).json(&change)).await?;
    response.expect_with_message(&[StatusCode::OK])?;
    session.ui.print("Password updated");
    Ok(())
}

async fn client_and_name(session: &Session) -> Outcome<(Client, String)> {
    let mut words = session.expect_args(1, "Please provide a username")?;
    Ok((session.client().await?, words.remove(0)))
}

fn request(method: Method, name: &str) -> HttpRequest {
    HttpRequest::new(method, &["v2", "auth", "users", name])
}
