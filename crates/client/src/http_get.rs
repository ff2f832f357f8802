//! `GET` over HTTP/1.1 for `/metrics`, `/health` and `/version`, with the client's TLS. Not a
//! general HTTP client.

use crate::call::Client;
use crate::config::Config;
use crate::dial::{DialError, Dialer};
use crate::endpoint::Endpoint;
use crate::error::{ClientError, Result};
use crate::lookup::Lookup;
use crate::obstacle::Obstacle;
use bytes::Bytes;
use flate2::read::GzDecoder;
use http::header::{
    ACCEPT_ENCODING, AUTHORIZATION, AsHeaderName, CONTENT_ENCODING, DATE, HOST, HeaderMap,
};
use http::response::Parts;
use http_body_util::{BodyExt, Full, Limited};
use quorate_net::{BoxError, HttpClient, HttpConnection, find_cause, http_client};
use std::borrow::Cow;
use std::io::Read;
use std::time::Duration;
use tokio::sync::Mutex;

/// Maximum body size. A busy etcd's metrics are about 200 KiB.
const BODY_LIMIT_BYTES: usize = 16 * 1024 * 1024;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct HttpAnswer {
    /// HTTP status code.
    pub status: u16,
    /// The body.
    pub body: Bytes,
    /// The `Date` header, which shows the server's clock.
    pub date: Option<String>,
    /// Expiry of the server's certificate, in Unix seconds.
    pub certificate_ends: Option<i64>,
}

impl HttpAnswer {
    /// The body as text, with invalid UTF-8 replaced.
    pub fn text(&self) -> Cow<'_, str> {
        // Validate first: lossy decoding is slow enough to dominate the parsing of a metrics page.
        std::str::from_utf8(&self.body)
            .map_or_else(|_| String::from_utf8_lossy(&self.body), Cow::Borrowed)
    }
}

/// Fetches `path` (with its leading slash) within `timeout`. Any HTTP status counts as success.
///
/// # Errors
/// The connection failed, the response was invalid, or the request timed out.
pub async fn http_get(
    config: &Config,
    endpoint: &str,
    path: &str,
    timeout: Duration,
) -> Result<HttpAnswer> {
    HttpEndpoint::new(config, endpoint)?.get(path, timeout).await
}

/// An HTTP client for polling one endpoint. Keeps the connection open between requests.
pub struct HttpEndpoint {
    endpoint: Endpoint,
    client: HttpClient,
    lookup: Lookup,
    /// Locked during a request, so that all share one connection, and reach the same member behind a balancer.
    is_connected: Mutex<bool>,
}

/// When the server's certificate expires, in Unix seconds.
#[derive(Clone, Copy)]
struct Expiry(Option<i64>);

async fn connect(dialer: Dialer) -> std::result::Result<HttpConnection, DialError> {
    let (stream, expiry) = dialer.dial_with_expiry().await?;
    Ok(HttpConnection::with_extension(stream, Expiry(expiry)))
}

impl HttpEndpoint {
    /// Creates the client without connecting.
    ///
    /// # Errors
    /// The endpoint or a TLS file is invalid.
    pub fn new(config: &Config, endpoint: &str) -> Result<Self> {
        let endpoint = Endpoint::parse(endpoint, config)?;
        let dialer = Dialer::new(&endpoint, config, b"http/1.1")?;
        let lookup = dialer.lookup.clone();
        let client = http_client(move |_| connect(dialer.clone()));
        Ok(Self { endpoint, client, lookup, is_connected: Mutex::new(false) })
    }

    /// Fetches `path` (with its leading slash) within `timeout`. Any HTTP status counts as success.
    ///
    /// # Errors
    /// The connection failed, the response was invalid, or the request timed out.
    pub async fn get(&self, path: &str, timeout: Duration) -> Result<HttpAnswer> {
        Ok(self.fetch(None, path, timeout).await?.0)
    }

    /// Like [`HttpEndpoint::get`], and also returns the response header `name`, if it is text.
    ///
    /// # Errors
    /// As [`HttpEndpoint::get`].
    pub async fn get_with_header(
        &self,
        path: &str,
        name: &str,
        timeout: Duration,
    ) -> Result<(HttpAnswer, Option<String>)> {
        let (answer, headers) = self.fetch(None, path, timeout).await?;
        Ok((answer, text_of(&headers, name).map(str::to_owned)))
    }

    /// Like [`HttpEndpoint::get`], and sends the auth token of `login` if it has credentials. A
    /// rejected token is renewed by the next RPC of `login`, not here.
    ///
    /// # Errors
    /// As [`HttpEndpoint::get`], or the login failed.
    pub async fn get_as(
        &self,
        login: &Client,
        path: &str,
        timeout: Duration,
    ) -> Result<HttpAnswer> {
        Ok(self.fetch(Some(login), path, timeout).await?.0)
    }

    async fn fetch(
        &self,
        login: Option<&Client>,
        path: &str,
        timeout: Duration,
    ) -> Result<(HttpAnswer, HeaderMap)> {
        let fetch = async {
            let token = match login {
                Some(login) => login.session.token(login).await?,
                None => None,
            };
            let token = token.as_deref();
            let mut is_connected = self.is_connected.lock().await;
            loop {
                let was_connected = std::mem::take(&mut *is_connected);
                let error = match self.exchange(path, token).await {
                    Ok(response) => {
                        *is_connected = true;
                        return Ok(response);
                    }
                    Err(error) => error,
                };
                if let Some(error) = find_cause::<DialError>(&*error) {
                    return Err(error.clone().at(&self.endpoint.text));
                }
                // That the kept connection is dead may show only on use.
                if !was_connected {
                    let cause = error.source().unwrap_or(&*error).to_string();
                    return Err(self.failed(path, cause, false));
                }
            }
        };
        // Dropping the request would end its lookup before that can be blamed.
        let mut fetch = std::pin::pin!(fetch);
        if let Ok(response) = tokio::time::timeout(timeout, &mut fetch).await {
            return response;
        }
        Err(match self.lookup.blame(self.endpoint.host(), timeout) {
            Some(cause) => {
                DialError { cause, obstacle: Obstacle::NoConnection }.at(&self.endpoint.text)
            }
            None => self.failed(path, format!("no response within {timeout:?}"), true),
        })
    }

    fn failed(&self, path: &str, cause: String, timed_out: bool) -> ClientError {
        let url = format!("{}://{}{path}", self.endpoint.scheme(), self.endpoint.authority());
        ClientError::Http { method: "GET", url, cause, timed_out }
    }

    async fn exchange(
        &self,
        path: &str,
        token: Option<&str>,
    ) -> std::result::Result<(HttpAnswer, HeaderMap), BoxError> {
        // The dialer ignores the URI's scheme and host.
        let mut request = http::Request::get(format!("http://endpoint{path}"))
            .header(HOST, self.endpoint.authority())
            .header(ACCEPT_ENCODING, "gzip");
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, token);
        }
        let request = request.body(Full::default())?;
        let (Parts { status, headers, extensions, .. }, body) =
            self.client.request(request).await?.into_parts();
        let (status, date) = (status.as_u16(), text_of(&headers, DATE).map(str::to_owned));
        let body = Limited::new(body, BODY_LIMIT_BYTES).collect().await?.to_bytes();
        // Another task returns the connection to the pool.
        tokio::task::yield_now().await;
        let is_gzip = text_of(&headers, CONTENT_ENCODING) == Some("gzip");
        let body = if is_gzip { gunzip(&body)? } else { body };
        let certificate_ends = extensions.get().and_then(|Expiry(time)| *time);
        Ok((HttpAnswer { status, body, date, certificate_ends }, headers))
    }
}

fn text_of(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn gunzip(compressed: &[u8]) -> std::io::Result<Bytes> {
    let mut body = Vec::with_capacity(compressed.len() * 8);
    GzDecoder::new(compressed).take(BODY_LIMIT_BYTES as u64).read_to_end(&mut body)?;
    Ok(body.into())
}
