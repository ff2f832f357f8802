//! `member list|add|remove|update`.

use crate::command::member_name;
use crate::go::quote;
use crate::v2::client::{HttpRequest, Member};
use crate::v2::error::{Outcome, RequestError};
use crate::v2::session::Session;
use http::{Method, StatusCode};
use quorate_context::Error;
use serde::Serialize;

#[derive(Serialize)]
struct PeerUrls {
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
}

pub async fn list(session: &Session) -> Outcome {
    session.expect_args(0, "No arguments accepted")?;
    let mut client = session.client().await?;
    let members = client.members().await?;
    let request = HttpRequest::new(Method::GET, &["v2", "members", "leader"]);
    let response = client.call(&request).await;
    let leader = response.and_then(|response| response.expect(&[StatusCode::OK])?.json::<Member>());
    let leader =
        leader.map_err(|error| Error::failed(format!("Failed to get leader:  {error}")))?;
    for member in members {
        let (id, peers) = (&member.id, member.peer_urls.join(","));
        if member.name.is_empty() {
            session.ui.print(format!("{id}[unstarted]: peerURLs={peers}"));
            continue;
        }
        let (name, clients) = (&member.name, member.client_urls.join(","));
        let is_leader = member.id == leader.id;
        session.ui.print(format!(
            "{id}: name={name} peerURLs={peers} clientURLs={clients} isLeader={is_leader}"
        ));
    }
    Ok(())
}

/// Adds a member and prints the settings to start it with.
pub async fn add(session: &Session) -> Outcome {
    let ui = &session.ui;
    let words = session.expect_args(2, "Provide a name and a single member peerURL")?;
    let mut client = session.client().await?;
    let (name, urls) = (&words[0], peer_urls(&words[1..])?);
    let request =
        HttpRequest::new(Method::POST, &["v2", "members"]).json(&PeerUrls { peer_urls: urls });
    let response = client.call(&request).await?;
    let response = match response.status {
        StatusCode::CONFLICT => response.expect_with_message(&[StatusCode::CREATED])?,
        _ => response.expect(&[StatusCode::CREATED])?,
    };
    let added: Member = response.json()?;
    ui.print(format!("Added member named {name} with ID {} to cluster", added.id));
    let mut cluster = Vec::new();
    for member in client.members().await? {
        let name = if member.id == added.id { name } else { &member.name };
        cluster.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    ui.print(format!("\nETCD_NAME={}", quote(name.as_bytes())));
    ui.print(format!("ETCD_INITIAL_CLUSTER={}", quote(cluster.join(",").as_bytes())));
    ui.print("ETCD_INITIAL_CLUSTER_STATE=\"existing\"");
    Ok(())
}

pub async fn remove(session: &Session) -> Outcome {
    let words = session.expect_args(1, "Provide a single member ID")?;
    let mut client = session.client().await?;
    let members = client.members().await.map_err(|error| {
        Error::failed(format!("Error while verifying ID against known members: {error}"))
    })?;
    let id = if crate::has_etcds_name(session.program) {
        words[0].clone()
    } else {
        id_of(&words[0], &members)?
    };
    let id = id.as_str();
    for member in members.iter().filter(|member| member.name == id) {
        session.ui.note(format!(
            "Found a member named {id}; if this is correct, please use its ID, eg:\n\t{} member remove {}\n",
            session.program, member.id
        ));
    }
    if !members.iter().any(|member| member.id == id) {
        let text = format!("Couldn't find a member in the cluster with an ID of {id}.");
        return Err(Error::failed(text));
    }
    let request = HttpRequest::new(Method::DELETE, &["v2", "members", id]);
    let done = [StatusCode::NO_CONTENT, StatusCode::GONE];
    let outcome = client.call(&request).await.and_then(|response| response.expect(&done));
    outcome.map_err(|error| {
        Error::failed(format!("Received an error trying to remove member {id}: {error}"))
    })?;
    session.ui.print(format!("Removed member {id} from cluster"));
    Ok(())
}

pub async fn update(session: &Session) -> Outcome {
    let usage = "Provide an ID and a list of comma separated peerURL (0xabcd http://example.com,http://example1.com)";
    let words = session.expect_args(2, usage)?;
    let mut client = session.client().await?;
    let id = if crate::has_etcds_name(session.program) {
        words[0].clone()
    } else {
        id_of(&words[0], &client.members().await?)?
    };
    let id = id.as_str();
    let urls: Vec<String> = words[1].split(',').map(str::to_owned).collect();
    let body = PeerUrls { peer_urls: peer_urls(&urls)? };
    let response =
        client.call(&HttpRequest::new(Method::PUT, &["v2", "members", id]).json(&body)).await?;
    match response.status {
        StatusCode::NOT_FOUND | StatusCode::CONFLICT => {
            response.expect_with_message(&[StatusCode::NO_CONTENT])?
        }
        _ => response.expect(&[StatusCode::NO_CONTENT])?,
    };
    session.ui.print(format!("Updated member with ID {id} in cluster"));
    Ok(())
}

/// The ID of the member that `word` means.
fn id_of(word: &str, members: &[Member]) -> Outcome<String> {
    let members = members.iter().filter_map(|member| {
        Some((u64::from_str_radix(&member.id, 16).ok()?, member.name.as_str()))
    });
    member_name::find(word, members).map(|id| format!("{id:x}")).map_err(Error::failed)
}

/// Validates and sorts peer URLs.
fn peer_urls(texts: &[String]) -> Outcome<Vec<String>> {
    let mut urls = Vec::new();
    for text in texts {
        let text = text.trim();
        let refused = |why: &str| Err(RequestError::Refused(format!("{why}: {text}")).into());
        let is_known = |scheme: &str| ["http", "https", "unix", "unixs"].contains(&scheme);
        let Some((_, rest)) = text.split_once("://").filter(|(scheme, _)| is_known(scheme)) else {
            return refused("URL scheme must be http, https, unix, or unixs");
        };
        let address = rest.split('/').next().unwrap_or_default();
        let port = address.rsplit_once(':').map(|(_, port)| port);
        if port.is_none_or(|port| port.contains(']')) {
            return refused("URL address does not have the form \"host:port\"");
        }
        if address.len() < rest.len() {
            return refused("URL must not contain a path");
        }
        urls.push(text.to_owned());
    }
    urls.sort();
    Ok(urls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_urls_are_checked() {
        let check = |text: &str| peer_urls(&[text.to_owned()]).map_err(|failure| failure.message);
        assert_eq!(check(" http://a:1 "), Ok(vec!["http://a:1".to_owned()]));
        assert!(check("http://a").unwrap_err().contains("\"host:port\": http://a"));
        assert!(check("http://[::1]").unwrap_err().contains("host:port"));
        assert!(check("http://a:1/x").unwrap_err().contains("must not contain a path"));
        assert!(check("a:1").unwrap_err().contains("scheme must be"));
    }
}
