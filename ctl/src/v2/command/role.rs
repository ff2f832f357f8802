//! `role add|get|list|remove|grant|revoke` of the v2 API.

use crate::v2::client::{Client, HttpRequest};
use crate::v2::error::{Outcome, RequestError};
use crate::v2::keys::segments;
use crate::v2::session::Session;
use http::{Method, StatusCode};
use quorate_context::Error;
use serde::{Deserialize, Serialize};

/// A role in requests and responses.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Role {
    pub role: String,
    permissions: Permissions,
    #[serde(skip_serializing_if = "Option::is_none")]
    grant: Option<Permissions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revoke: Option<Permissions>,
}

#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
struct Permissions {
    kv: Paths,
}

/// The paths that may be read and written.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
struct Paths {
    read: Option<Vec<String>>,
    write: Option<Vec<String>>,
}

pub async fn list(session: &Session) -> Outcome {
    #[derive(Deserialize)]
    struct List {
        roles: Option<Vec<Role>>,
    }
    session.expect_args(0, "No arguments accepted")?;
    let mut client = session.client().await?;
    let response = client.call(&HttpRequest::new(Method::GET, &["v2", "auth", "roles"])).await?;
    let list: List = response.expect(&[StatusCode::OK])?.json()?;
    list.roles.iter().flatten().for_each(|role| session.ui.print(&role.role));
    Ok(())
}

pub async fn add(session: &Session) -> Outcome {
    let (mut client, name) = client_and_name(session).await?;
    if read(&mut client, &name).await.is_ok() {
        return Err(Error::failed(format!("Role {name} already exists")));
    }
    let role = Role { role: name.clone(), ..Role::default() };
    let response = client.call(&request(Method::PUT, &name).json(&role)).await?;
    response.expect_with_message(&[StatusCode::OK, StatusCode::CREATED])?;
    session.ui.print(format!("Role {name} created"));
    Ok(())
}

pub async fn get(session: &Session) -> Outcome {
    let ui = &session.ui;
    let (mut client, name) = client_and_name(session).await?;
    let role = read(&mut client, &name).await?;
    ui.print(format!("Role: {}", role.role));
    let Paths { read, write } = role.permissions.kv;
    for (title, paths) in [("KV Read:", read), ("KV Write:", write)] {
        ui.print(title);
        paths.iter().flatten().for_each(|path| ui.print(format!("\t{path}")));
    }
    Ok(())
}

pub async fn remove(session: &Session) -> Outcome {
    let (mut client, name) = client_and_name(session).await?;
    let response = client.call(&request(Method::DELETE, &name)).await?;
    response.expect_with_message(&[StatusCode::OK, StatusCode::CREATED])?;
    session.ui.print(format!("Role {name} removed"));
    Ok(())
}

/// Grants or revokes access to a path.
pub async fn change(session: &Session, is_grant: bool) -> Outcome {
    let args = &session.args;
    let paths = Some(vec![canonical_path(args.text("path"))?]);
    let kv = match ["read", "write", "readwrite"].map(|name| args.is_on(name)) {
        [true, false, false] => Paths { read: paths, write: None },
        [false, true, false] => Paths { read: None, write: paths },
        [false, false, true] => Paths { read: paths.clone(), write: paths },
        _ => {
            let text = "Please specify exactly one of --read, --write or --readwrite";
            return Err(Error::failed(text));
        }
    };
    let (mut client, name) = client_and_name(session).await?;
    let before = read(&mut client, &name).await?;
    let permissions = Some(Permissions { kv });
    let mut role = Role { role: name.clone(), ..Role::default() };
    if is_grant {
        role.grant = permissions;
    } else {
        role.revoke = permissions;
    }
    let response = client.call(&request(Method::PUT, &name).json(&role)).await?;
    let after: Role = response.expect_with_message(&[StatusCode::OK])?.json()?;
    if after == before {
        let done = if is_grant { "granted" } else { "revoked" };
        session.ui.write(format!("Role unchanged; already {done}"));
    }
    session.ui.print(format!("Role {name} updated"));
    Ok(())
}

/// Rejects a path that is not canonical, because the server compares paths literally.
fn canonical_path(path: &str) -> Outcome<String> {
    if path.is_empty() {
        return Err(Error::failed("No path specified; please use `--path`"));
    }
    let parts = segments(path);
    let end = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    let canonical = format!("/{}{end}", parts.join("/"));
    if canonical != path {
        let text = format!("Not canonical path; please use `--path={canonical}`");
        return Err(Error::failed(text));
    }
    Ok(canonical)
}

async fn read(client: &mut Client, name: &str) -> Result<Role, RequestError> {
    client.call(&request(Method::GET, name)).await?.expect_with_message(&[StatusCode::OK])?.json()
}

async fn client_and_name(session: &Session) -> Outcome<(Client, String)> {
    let mut words = session.expect_args(1, "Please provide a role name")?;
    Ok((session.client().await?, words.remove(0)))
}

fn request(method: Method, name: &str) -> HttpRequest {
    HttpRequest::new(method, &["v2", "auth", "roles", name])
}
