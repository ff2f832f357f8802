//! Requests and responses of `/v2/keys`.

use super::client::{Body, Client, HttpRequest, HttpResponse};
use super::error::{Outcome, RequestError, exit};
use http::{Method, StatusCode};
use serde::Deserialize;
use url::form_urlencoded::byte_serialize;

/// The action performed and the affected node.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Response {
    pub action: String,
    pub node: Node,
    pub prev_node: Option<Node>,
    /// The store's index, from the response headers.
    #[serde(skip)]
    pub index: u64,
}

/// A key or a directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Node {
    pub key: String,
    pub dir: bool,
    pub value: String,
    pub nodes: Option<Vec<Node>>,
    pub created_index: u64,
    pub modified_index: u64,
    pub expiration: Option<String>,
    pub ttl: i64,
}

/// Whether a write requires the key to exist.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Presence {
    Any,
    Present,
    Absent,
}

/// A write of a key or a directory.
pub struct Write<'a> {
    /// None for a directory.
    pub value: Option<&'a [u8]>,
    pub ttl: i64,
    pub presence: Presence,
    /// Empty means no condition.
    pub previous_value: &'a str,
    /// 0 means no condition.
    pub previous_index: i64,
}

#[derive(Clone, Copy, Default)]
pub struct Read {
    pub is_recursive: bool,
    pub is_sorted: bool,
    pub is_quorum: bool,
}

pub struct Removal<'a> {
    pub is_directory: bool,
    pub is_recursive: bool,
    /// Empty means no condition.
    pub previous_value: &'a str,
    /// 0 means no condition.
    pub previous_index: i64,
}

/// Reads a key or directory.
pub async fn get(client: &mut Client, key: &str, read: Read) -> Outcome<Response> {
    let Read { is_recursive, is_sorted, is_quorum } = read;
    let query = format!("quorum={is_quorum}&recursive={is_recursive}&sorted={is_sorted}");
    parse_response(client.call(&HttpRequest { query, ..key_request(Method::GET, key) }).await)
}

/// Writes a key or directory.
pub async fn put(client: &mut Client, key: &str, write: &Write<'_>) -> Outcome<Response> {
    let mut query = Vec::new();
    if write.value.is_none() {
        query.push("dir=true".to_owned());
    }
    match write.presence {
        Presence::Any => {}
        Presence::Present => query.push("prevExist=true".to_owned()),
        Presence::Absent => query.push("prevExist=false".to_owned()),
    }
    query.extend(condition(write.previous_value, write.previous_index));
    let body = Some(Body::Form(form(write.value, write.ttl)));
    let request = HttpRequest { query: query.join("&"), body, ..key_request(Method::PUT, key) };
    let reply = client.call(&request).await;
    if write.presence == Presence::Absent {
        return parse_response(reply.map_err(last_error));
    }
    parse_response(reply)
}

/// Creates a numbered key in a directory.
pub async fn append(
    client: &mut Client,
    directory: &str,
    value: &[u8],
    ttl: i64,
) -> Outcome<Response> {
    let body = Some(Body::Form(form(Some(value), ttl)));
    parse_response(client.call(&HttpRequest { body, ..key_request(Method::POST, directory) }).await)
}

/// Removes a key or directory.
pub async fn remove(client: &mut Client, key: &str, removal: &Removal<'_>) -> Outcome<Response> {
    let mut query = Vec::new();
    if removal.is_directory {
        query.push("dir=true".to_owned());
    }
    query.extend(condition(removal.previous_value, removal.previous_index));
    if removal.is_recursive {
        query.push("recursive=true".to_owned());
    }
    let request = HttpRequest { query: query.join("&"), ..key_request(Method::DELETE, key) };
    parse_response(client.call(&request).await.map_err(last_error))
}

/// Yields every event of a key, in order.
pub struct Watcher {
    key: String,
    is_recursive: bool,
    /// The first index to return. 0 means the next event.
    wait_index: u64,
}

impl Watcher {
    /// Watches for events after index `after`, or from now if it is 0.
    pub fn new(key: &str, after: i64, is_recursive: bool) -> Watcher {
        // etcdctl converts the index to unsigned, so a negative one becomes very large.
        let wait_index = if after == 0 { 0 } else { after.cast_unsigned().wrapping_add(1) };
        Watcher { key: key.to_owned(), is_recursive, wait_index }
    }

    /// Waits for the next event.
    ///
    /// # Errors
    /// The request failed, or the index is no longer in the server's history.
    pub async fn next(&mut self, client: &mut Client) -> Outcome<Response> {
        loop {
            let query =
                format!("recursive={}&wait=true&waitIndex={}", self.is_recursive, self.wait_index);
            let request =
                HttpRequest { query, is_watch: true, ..key_request(Method::GET, &self.key) };
            let reply = client.call(&request).await;
            // A proxy or a stopping member may end the response without an event.
            if reply.as_ref().is_ok_and(|reply| reply.status.is_success() && reply.body.is_empty())
            {
                continue;
            }
            let event = parse_response(reply)?;
            self.wait_index = event.node.modified_index + 1;
            return Ok(event);
        }
    }
}

fn key_request(method: Method, key: &str) -> HttpRequest {
    HttpRequest { path: path(key), ..HttpRequest::new(method, &[]) }
}

/// The canonical path of a key, which avoids a redirect.
fn path(key: &str) -> Vec<String> {
    let mut path =
        Vec::from_iter(["v2", "keys"].into_iter().chain(segments(key)).map(String::from));
    if key.ends_with('/') {
        path.push(String::new());
    }
    path
}

/// The segments of a path, without empty ones, and with `.` and `..` resolved.
pub fn segments(path: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts
}

fn condition(value: &str, index: i64) -> Vec<String> {
    let mut query = Vec::new();
    if index != 0 {
        query.push(format!("prevIndex={}", index.cast_unsigned()));
    }
    if !value.is_empty() {
        query.push(format!("prevValue={}", encode(value.as_bytes())));
    }
    query
}

fn form(value: Option<&[u8]>, ttl: i64) -> String {
    let ttl = (ttl > 0).then(|| format!("ttl={ttl}"));
    let value = value.map(|value| format!("value={}", encode(value)));
    ttl.into_iter().chain(value).collect::<Vec<_>>().join("&")
}

fn encode(bytes: &[u8]) -> String {
    byte_serialize(bytes).collect()
}

/// For requests that are not idempotent, only the last attempt's error is reported.
fn last_error(error: RequestError) -> RequestError {
    match error {
        RequestError::AllFailed(mut errors) => errors.pop().unwrap_or(RequestError::NoEndpoints),
        error => error,
    }
}

fn parse_response(reply: Result<HttpResponse, RequestError>) -> Outcome<Response> {
    reply.and_then(decode).map_err(|error| error.report(exit::SERVER))
}

fn decode(reply: HttpResponse) -> Result<Response, RequestError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct ErrorBody {
        error_code: i64,
        message: String,
        #[serde(default)]
        cause: String,
        #[serde(default)]
        index: u64,
    }
    if [StatusCode::OK, StatusCode::CREATED].contains(&reply.status) {
        let mut response: Response = reply.json()?;
        response.index = reply.index;
        return Ok(response);
    }
    let ErrorBody { error_code, message, cause, index } = reply.json()?;
    Err(RequestError::Refused(format!("{error_code}: {message} ({cause}) [{index}]")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Paths are normalized and never escape `/v2/keys`.
    #[test]
    fn paths_are_clean() {
        let join = |key| path(key).join("/");
        assert_eq!(join("a//b/./../c"), "v2/keys/a/c");
        assert_eq!(join("/../../members"), "v2/keys/members");
        assert_eq!(
            (join(""), join("/"), join("a/")),
            ("v2/keys".into(), "v2/keys/".into(), "v2/keys/a/".into())
        );
    }

    /// Values may contain arbitrary bytes.
    #[test]
    fn values_are_encoded() {
        assert_eq!(form(Some(b"a b&c=\xff\n"), 5), "ttl=5&value=a+b%26c%3D%FF%0A");
        assert_eq!(form(None, 0), "");
        assert_eq!(condition("x y", 7).join("&"), "prevIndex=7&prevValue=x+y");
    }
}
