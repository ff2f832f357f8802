//! Routes a v2 API request to its handler by path and method, and redirects paths that are not in canonical form.

use super::form::unescape;
use super::response::{HttpResponse, page};
use super::{keys, members, stats};
use crate::api::context::SharedContext;
use crate::api::http_endpoints;
use bytes::Bytes;
use http::header::{ALLOW, CONNECTION, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use quorate_http::{RequestBody, ResponseBody};

pub fn is_path(path: &str) -> bool {
    path.starts_with("/v2/")
}

pub async fn handle(context: &SharedContext, request: Request<RequestBody>) -> HttpResponse {
    let (mut parts, body) = request.into_parts();
    let Ok(path) = unescape(parts.uri.path().as_bytes(), false) else { return bad_path() };
    let clean = cleaned(&path);
    if clean != path {
        return redirect(&parts.method, &clean, &parts.uri);
    }
    let inside = |dir: &str| {
        let rest = path.strip_prefix(dir.as_bytes())?;
        (rest.is_empty() || rest[0] == b'/').then_some(rest)
    };
    let is_get = parts.method == Method::GET;
    if let Some(key) = inside("/v2/keys") {
        return match parts.method {
            Method::HEAD | Method::GET | Method::PUT | Method::POST | Method::DELETE => {
                keys::handle(context, &mut parts, body, key).await
            }
            _ => not_allowed("HEAD,GET,PUT,POST,DELETE"),
        };
    }
    if let Some(id) = inside("/v2/members") {
        return members::handle(context, &mut parts, body, id).await;
    }
    match &path[..] {
        b"/v2/machines" if is_get || parts.method == Method::HEAD => members::machines(context),
        b"/v2/machines" => not_allowed("GET,HEAD"),
        b"/v2/stats/self" if is_get => stats::self_stats(context),
        b"/v2/stats/leader" if is_get => stats::leader_stats(context),
        b"/v2/stats/store" if is_get => stats::store_stats(context),
        b"/v2/stats/self" | b"/v2/stats/leader" | b"/v2/stats/store" => not_allowed("GET"),
        _ if inside("/v2/auth").is_some() => no_users(context),
        _ => http_endpoints::not_found().map(ResponseBody::page),
    }
}

/// Users exist only in the v3 API. The status is 404 and not 5xx, because old clients hide the message of a server error.
fn no_users(context: &SharedContext) -> HttpResponse {
    let text = r#"{"message":"The v2 auth API is not supported. Enable authentication with the v3 API (etcdctl auth enable); only root can then access v2 keys."}"#;
    page(context, StatusCode::NOT_FOUND, super::response::JSON, Bytes::from_static(text.as_bytes()))
}

pub fn not_allowed(methods: &'static str) -> HttpResponse {
    let mut response =
        http_endpoints::text_page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    if !methods.is_empty() {
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    }
    response.map(ResponseBody::page)
}

/// Go's response to a malformed path.
fn bad_path() -> HttpResponse {
    let mut response = http_endpoints::page(
        StatusCode::BAD_REQUEST,
        "text/plain; charset=utf-8",
        "400 Bad Request",
    );
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response.map(ResponseBody::page)
}

/// Removes repeated slashes and dot segments. Keeps a trailing slash.
fn cleaned(path: &[u8]) -> Vec<u8> {
    let clean = quorate_v2::Path::new(path);
    let slash: &[u8] = if path.ends_with(b"/") || clean.is_root() { b"/" } else { b"" };
    [clean.bytes(), slash].concat()
}

fn redirect(method: &Method, path: &[u8], uri: &Uri) -> HttpResponse {
    let mut to = String::new();
    for &byte in path {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => to.push(char::from(byte)),
            _ if b"-_.~$&+,/:;=@".contains(&byte) => to.push(char::from(byte)),
            byte => to.push_str(&format!("%{byte:02X}")),
        }
    }
    if let Some(query) = uri.query() {
        to = format!("{to}?{query}");
    }
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    if let Ok(to) = HeaderValue::from_str(&to) {
        response.headers_mut().insert(LOCATION, to);
    }
    if method == Method::GET || method == Method::HEAD {
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, html);
    }
    if method == Method::GET {
        let shown = to.replace('&', "&amp;").replace('\'', "&#39;");
        *response.body_mut() = format!("<a href=\"{shown}\">Moved Permanently</a>.\n\n").into();
    }
    response.map(ResponseBody::page)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Paths that are already clean are unchanged, and trailing slashes are preserved.
    #[test]
    fn paths_are_cleaned() {
        for (path, clean) in [
            ("/v2/keys", "/v2/keys"),
            ("/v2/keys/a/", "/v2/keys/a/"),
            ("/v2/keys//a/../b//", "/v2/keys/b/"),
            ("/v2/keys/a/.", "/v2/keys/a"),
            ("/v2/../..", "/"),
        ] {
            assert_eq!(cleaned(path.as_bytes()), clean.as_bytes(), "{path}");
        }
    }
}
