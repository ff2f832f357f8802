//! The v2 HTTP client: endpoint selection, timeouts and failover.
//!
//! A failed read is retried on the next member. A write is retried only if it was certainly not
//! sent, so it is never applied twice.

use super::endpoint::Endpoint;
use super::error::RequestError;
use super::transport::{Transport, read_body};
use crate::go::quote;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, StatusCode};
use http_body_util::Full;
use quorate_context::Ui;
use serde::Deserialize;
use std::time::Duration;
use url::Url;

pub struct HttpRequest {
    pub method: Method,
    /// Path segments, including `v2`.
    pub path: Vec<String>,
    /// Form-encoded.
    pub query: String,
    pub body: Option<Body>,
    /// Watches have no timeout.
    pub is_watch: bool,
}

#[derive(Clone)]
pub enum Body {
    Form(String),
    Json(String),
}

impl HttpRequest {
    /// A request without query and body.
    pub fn new(method: Method, path: &[&str]) -> HttpRequest {
        let path = path.iter().map(|part| (*part).to_owned()).collect();
        HttpRequest { method, path, query: String::new(), body: None, is_watch: false }
    }

    /// Adds a JSON body.
    pub fn json(self, body: &impl serde::Serialize) -> HttpRequest {
        let text = serde_json::to_string(body).unwrap_or_default();
        HttpRequest { body: Some(Body::Json(text)), ..self }
    }
}

pub struct HttpResponse {
    pub status: StatusCode,
    /// The v2 store's current index, from the `X-Etcd-Index` header.
    pub index: u64,
    pub body: Bytes,
    /// The endpoint that responded.
    pub endpoint: String,
}

/// A member as returned by `/v2/members`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Member {
    pub id: String,
    pub name: String,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    pub client_urls: Vec<String>,
}

#[derive(Clone, Copy)]
pub struct Limits {
    /// Time for one member to send response headers. Zero disables the timeout.
    pub member: Duration,
    /// Time for the whole request, including retries.
    pub total: Duration,
}

pub struct Client {
    transport: Transport,
    endpoints: Vec<Endpoint>,
    /// The `Authorization` header for each candidate of the password. The first one is sent.
    authorizations: Vec<String>,
    limits: Limits,
    /// Where `--debug` prints the requests.
    debug: Option<Ui>,
}

impl Client {
    /// Does not connect yet.
    pub fn new(
        transport: Transport,
        endpoints: Vec<Endpoint>,
        user: Option<(String, String)>,
        limits: Limits,
        debug: Option<Ui>,
    ) -> Client {
        let mut authorizations = Vec::new();
        if let Some((name, password)) = user {
            for candidate in quorate_input::password_candidates(&password) {
                let encoded = STANDARD.encode(format!("{name}:{candidate}"));
                authorizations.push(format!("Basic {encoded}"));
            }
        }
        Client { transport, endpoints, authorizations, limits, debug }
    }

    /// The endpoints in use, joined by `separator`.
    pub fn endpoints(&self, separator: &str) -> String {
        let texts: Vec<&str> = self.endpoints.iter().map(|one| one.text.as_str()).collect();
        texts.join(separator)
    }

    /// Replaces the endpoints with the client URLs that the members advertise.
    ///
    /// # Errors
    /// No member responds, or none has a client URL.
    pub async fn sync(&mut self) -> Result<(), RequestError> {
        let members = self.members().await?;
        let urls = members.iter().flat_map(|member| &member.client_urls);
        let endpoints = urls.map(|url| Endpoint::parse(url, false));
        let endpoints: Vec<Endpoint> =
            endpoints.collect::<Result<_, _>>().map_err(RequestError::Refused)?;
        if endpoints.is_empty() {
            return Err(RequestError::NoEndpoints);
        }
        self.endpoints = endpoints;
        Ok(())
    }

    pub async fn members(&mut self) -> Result<Vec<Member>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            members: Option<Vec<Member>>,
        }
        let response = self.call(&HttpRequest::new(Method::GET, &["v2", "members"])).await?;
        let list: List = response.expect(&[StatusCode::OK])?.json()?;
        Ok(list.members.unwrap_or_default())
    }

    /// Whether the member at `url` reports itself healthy.
    pub async fn health(&mut self, url: &str) -> Result<bool, RequestError> {
        #[derive(Deserialize)]
        struct Health {
            /// A string, or a boolean in early releases.
            health: serde_json::Value,
        }
        let endpoint = Endpoint::parse(url, false).map_err(RequestError::Refused)?;
        let request = HttpRequest::new(Method::GET, &["health"]);
        let shown = format!("Get {:?}: ", endpoint.url(&request.path, "").as_str());
        let response =
            tokio::time::timeout(self.limits.total, self.exchange(&endpoint, &request)).await;
        let response = response.unwrap_or(Err(RequestError::Deadline));
        let response =
            response.map_err(|error| RequestError::Refused(format!("{shown}{error}")))?;
        let health = response.json::<Health>()?.health;
        Ok(health == "true" || health == true)
    }

    /// Tries the members in order until one responds or the total timeout expires.
    pub async fn call(&mut self, request: &HttpRequest) -> Result<HttpResponse, RequestError> {
        if request.is_watch {
            return self.try_endpoints(request).await;
        }
        let deadline = tokio::time::Instant::now() + self.limits.total;
        // Fail at once if the timeout has already expired. Tokio rounds a timer up to the next
        // millisecond, which is long enough for a whole request to succeed.
        if tokio::time::Instant::now() >= deadline {
            return Err(RequestError::Deadline);
        }
        let response = tokio::time::timeout_at(deadline, self.try_endpoints(request)).await;
        response.unwrap_or(Err(RequestError::Deadline))
    }

    async fn try_endpoints(&mut self, request: &HttpRequest) -> Result<HttpResponse, RequestError> {
        let mut errors = Vec::new();
        for position in 0..self.endpoints.len() {
            let endpoint = self.endpoints[position].clone();
            let error = match self.attempt(&endpoint, request).await {
                Ok(response) => {
                    // Try this endpoint first next time.
                    self.endpoints.rotate_left(position);
                    return Ok(response);
                }
                Err(error) => error,
            };
            let may_retry = request.method == Method::GET || error.is_unsent();
            errors.push(error);
            if !may_retry {
                break;
            }
        }
        match errors.is_empty() {
            true => Err(RequestError::NoEndpoints),
            false => Err(RequestError::AllFailed(errors)),
        }
    }

    /// Sends one request to one member. A 5xx status is an error; any other status is a response.
    async fn attempt(
        &mut self,
        endpoint: &Endpoint,
        request: &HttpRequest,
    ) -> Result<HttpResponse, RequestError> {
        let mut response = self.exchange(endpoint, request).await?;
        // An unauthorized request had no effect, so even a write can be sent again.
        for _ in 1..self.authorizations.len() {
            if response.status != StatusCode::UNAUTHORIZED {
                break;
            }
            self.authorizations.rotate_left(1);
            response = self.exchange(endpoint, request).await?;
        }
        let url = response.endpoint.clone();
        match response.status {
            StatusCode::INTERNAL_SERVER_ERROR | StatusCode::SERVICE_UNAVAILABLE => {
                Err(RequestError::NoLeader(url))
            }
            status if status.is_server_error() => {
                let reason = status.canonical_reason().unwrap_or_default();
                Err(RequestError::ServerError(url, reason.to_owned()))
            }
            _ => Ok(response),
        }
    }

    /// Sends one request to one member, and returns the response whatever its status.
    async fn exchange(
        &mut self,
        endpoint: &Endpoint,
        request: &HttpRequest,
    ) -> Result<HttpResponse, RequestError> {
        let url = endpoint.url(&request.path, &request.query);
        if let Some(terminal) = &self.debug {
            print_curl(terminal, request, &url);
        }
        let message = self.build_request(request, &url)?;
        let sending = self.transport.send(endpoint, message);
        let response = match self.limits.member {
            limit if request.is_watch || limit.is_zero() => sending.await?,
            limit => tokio::time::timeout(limit, sending)
                .await
                .unwrap_or_else(|_| Err(RequestError::HeaderTimeout(endpoint.text.clone())))?,
        };
        let status = response.status();
        let index = response.headers().get("x-etcd-index").and_then(|value| value.to_str().ok());
        let index = index.and_then(|value| value.parse().ok()).unwrap_or_default();
        let body = read_body(response.into_body()).await?;
        Ok(HttpResponse { status, index, body, endpoint: endpoint.text.clone() })
    }

    fn build_request(
        &self,
        request: &HttpRequest,
        url: &Url,
    ) -> Result<http::Request<Full<Bytes>>, RequestError> {
        let target = &url[url::Position::BeforePath..url::Position::AfterQuery];
        let host = &url[url::Position::BeforeHost..url::Position::AfterPort];
        let uri = format!("{}://{host}{target}", url.scheme());
        let mut builder = http::Request::builder().method(&request.method).uri(uri);
        if let Some(value) = self.authorizations.first() {
            builder = builder.header(AUTHORIZATION, value);
        }
        let (content_type, body) = match &request.body {
            Some(Body::Form(text)) => ("application/x-www-form-urlencoded", text.clone()),
            Some(Body::Json(text)) => ("application/json", text.clone()),
            None => ("", String::new()),
        };
        if !content_type.is_empty() {
            builder = builder.header(CONTENT_TYPE, content_type);
        }
        let message = builder.body(Full::new(Bytes::from(body)));
        message.map_err(|error| RequestError::Refused(error.to_string()))
    }
}

/// For `--debug`, prints the request as a curl command. Omits headers and any body that contains a
/// password.
fn print_curl(ui: &Ui, request: &HttpRequest, url: &Url) {
    let body = match &request.body {
        Some(Body::Json(text)) if text.contains("\"password\"") => " -d <password>".to_owned(),
        Some(Body::Form(text) | Body::Json(text)) => format!(" -d {}", quote(text.as_bytes())),
        None => String::new(),
    };
    ui.note(format!("cURL Command: curl -X {} {url}{body}", request.method));
}

impl HttpResponse {
    /// Fails unless the status is one of `statuses`. The error has only the status code.
    pub fn expect(self, statuses: &[StatusCode]) -> Result<HttpResponse, RequestError> {
        match statuses.contains(&self.status) {
            true => Ok(self),
            false if self.is_without_v2() => Err(RequestError::NoV2(self.endpoint)),
            false => Err(RequestError::Status(self.status.as_u16())),
        }
    }

    /// Like [`HttpResponse::expect`], but the error carries the server's message.
    pub fn expect_with_message(
        self,
        statuses: &[StatusCode],
    ) -> Result<HttpResponse, RequestError> {
        #[derive(Deserialize)]
        struct ErrorBody {
            message: String,
        }
        if statuses.contains(&self.status) || self.is_without_v2() {
            return self.expect(statuses);
        }
        Err(RequestError::Refused(self.json::<ErrorBody>()?.message))
    }

    /// Decodes the body as JSON.
    pub fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, RequestError> {
        serde_json::from_slice(&self.body).map_err(|_| match self.is_without_v2() {
            true => RequestError::NoV2(self.endpoint.clone()),
            false => RequestError::NotJson,
        })
    }

    /// Whether this is etcd's generic 404 page, which all v2 paths return without `--enable-v2`.
    fn is_without_v2(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.body.starts_with(b"404 page not found")
    }
}
