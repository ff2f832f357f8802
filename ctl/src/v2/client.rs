//! The client of a v2 cluster: which member is asked, how long, and who is asked next. What is asked is `keys`' and the
//! commands' business.
//!
//! A read goes to the next member whenever one fails. A write goes on only where it surely was not sent: what a broken
//! connection leaves in doubt is told, never done twice.

use super::endpoint::Endpoint;
use super::error::CallError;
use super::transport::{Wire, read};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Method, StatusCode};
use http_body_util::Full;
use serde::Deserialize;
use std::time::Duration;
use url::Url;

/// What is asked.
pub struct Ask {
    pub method: Method,
    /// The path in parts, `v2` among them.
    pub path: Vec<String>,
    /// Form-encoded.
    pub query: String,
    pub body: Option<Body>,
    /// It waits for something to happen: no time limit applies.
    pub is_watch: bool,
}

/// A body by its type.
#[derive(Clone)]
pub enum Body {
    Form(String),
    Json(String),
}

impl Ask {
    /// A request without query and body.
    pub fn new(method: Method, path: &[&str]) -> Ask {
        let path = path.iter().map(|part| (*part).to_owned()).collect();
        Ask { method, path, query: String::new(), body: None, is_watch: false }
    }

    /// The same with a body in JSON.
    pub fn json(self, body: &impl serde::Serialize) -> Ask {
        let text = serde_json::to_string(body).unwrap_or_default();
        Ask { body: Some(Body::Json(text)), ..self }
    }
}

/// What was answered.
pub struct Answer {
    pub status: StatusCode,
    /// The store's index.
    pub index: u64,
    pub body: Bytes,
    /// Who answered.
    pub endpoint: String,
}

/// A member as `/v2/members` tells of it.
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

/// Limits of waiting.
#[derive(Clone, Copy)]
pub struct Limits {
    /// For one member to begin its answer; zero is none.
    pub member: Duration,
    /// For the whole request with all its attempts.
    pub total: Duration,
}

/// See the file's header.
pub struct Client {
    wire: Wire,
    endpoints: Vec<Endpoint>,
    /// The value of the header, where there is a user.
    authorization: Option<String>,
    limits: Limits,
    is_debug: bool,
}

impl Client {
    /// Opens no connection yet.
    pub fn new(
        wire: Wire,
        endpoints: Vec<Endpoint>,
        user: Option<(String, String)>,
        limits: Limits,
        is_debug: bool,
    ) -> Client {
        let authorization =
            user.map(|(name, word)| format!("Basic {}", STANDARD.encode(format!("{name}:{word}"))));
        Client { wire, endpoints, authorization, limits, is_debug }
    }

    /// The endpoints in use, comma-separated.
    pub fn endpoints(&self, separator: &str) -> String {
        let texts: Vec<&str> = self.endpoints.iter().map(|one| one.text.as_str()).collect();
        texts.join(separator)
    }

    /// Asks the cluster who its members are, and from then on those.
    ///
    /// # Errors
    /// No member answers, or none has a client URL.
    pub async fn sync(&mut self) -> Result<(), CallError> {
        let members = self.members().await?;
        let urls = members.iter().flat_map(|member| &member.client_urls);
        let endpoints = urls.map(|url| Endpoint::parse(url, false));
        let endpoints: Vec<Endpoint> =
            endpoints.collect::<Result<_, _>>().map_err(CallError::Refused)?;
        if endpoints.is_empty() {
            return Err(CallError::NoEndpoints);
        }
        self.endpoints = endpoints;
        Ok(())
    }

    /// The members.
    ///
    /// # Errors
    /// No member answers, or the answer is none.
    pub async fn members(&mut self) -> Result<Vec<Member>, CallError> {
        #[derive(Deserialize)]
        struct List {
            members: Option<Vec<Member>>,
        }
        let answer = self.call(&Ask::new(Method::GET, &["v2", "members"])).await?;
        let list: List = answer.expect(&[StatusCode::OK])?.json()?;
        Ok(list.members.unwrap_or_default())
    }

    /// Whether the member at a URL calls itself healthy.
    ///
    /// # Errors
    /// It does not answer, or with something else.
    pub async fn health(&mut self, url: &str) -> Result<bool, CallError> {
        #[derive(Deserialize)]
        struct Health {
            /// A text, or a truth value of early releases.
            health: serde_json::Value,
        }
        let endpoint = Endpoint::parse(url, false).map_err(CallError::Refused)?;
        let ask = Ask::new(Method::GET, &["health"]);
        let shown = format!("Get {:?}: ", endpoint.url(&ask.path, "").as_str());
        let answer = tokio::time::timeout(self.limits.total, self.exchange(&endpoint, &ask)).await;
        let answer = answer.unwrap_or(Err(CallError::Deadline));
        let answer = answer.map_err(|error| CallError::Refused(format!("{shown}{error}")))?;
        let health = answer.json::<Health>()?.health;
        Ok(health == "true" || health == true)
    }

    /// Sends a request to the first member that takes it.
    ///
    /// # Errors
    /// None did, or time ran out.
    pub async fn call(&mut self, ask: &Ask) -> Result<Answer, CallError> {
        if ask.is_watch {
            return self.round(ask).await;
        }
        let total = self.limits.total;
        if total.is_zero() {
            return Err(CallError::Deadline);
        }
        tokio::time::timeout(total, self.round(ask)).await.unwrap_or(Err(CallError::Deadline))
    }

    async fn round(&mut self, ask: &Ask) -> Result<Answer, CallError> {
        let mut errors = Vec::new();
        for at in 0..self.endpoints.len() {
            let endpoint = self.endpoints[at].clone();
            let error = match self.attempt(&endpoint, ask).await {
                Ok(answer) => {
                    // The next request begins with who has answered.
                    self.endpoints.rotate_left(at);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let may_go_on = ask.method == Method::GET || error.is_unsent();
            errors.push(error);
            if !may_go_on {
                break;
            }
        }
        match errors.is_empty() {
            true => Err(CallError::NoEndpoints),
            false => Err(CallError::Everywhere(errors)),
        }
    }

    /// One request to one member. Its own failures are errors here, what it says of the request is an answer.
    async fn attempt(&mut self, endpoint: &Endpoint, ask: &Ask) -> Result<Answer, CallError> {
        let answer = self.exchange(endpoint, ask).await?;
        let text = answer.endpoint.clone();
        match answer.status {
            StatusCode::INTERNAL_SERVER_ERROR | StatusCode::SERVICE_UNAVAILABLE => {
                Err(CallError::NoLeader(text))
            }
            status if status.is_server_error() => {
                let reason = status.canonical_reason().unwrap_or_default();
                Err(CallError::Failed(text, reason.to_owned()))
            }
            _ => Ok(answer),
        }
    }

    async fn exchange(&mut self, endpoint: &Endpoint, ask: &Ask) -> Result<Answer, CallError> {
        let url = endpoint.url(&ask.path, &ask.query);
        if self.is_debug {
            show(ask, &url);
        }
        let request = self.request(ask, &url)?;
        let head = self.wire.send(endpoint, request);
        let head = match self.limits.member {
            limit if ask.is_watch || limit.is_zero() => head.await?,
            limit => tokio::time::timeout(limit, head)
                .await
                .unwrap_or_else(|_| Err(CallError::Silent(endpoint.text.clone())))?,
        };
        let status = head.status();
        let index = head.headers().get("x-etcd-index").and_then(|value| value.to_str().ok());
        let index = index.and_then(|value| value.parse().ok()).unwrap_or_default();
        let body = read(head.into_body()).await?;
        Ok(Answer { status, index, body, endpoint: endpoint.text.clone() })
    }

    fn request(&self, ask: &Ask, url: &Url) -> Result<http::Request<Full<Bytes>>, CallError> {
        let target = &url[url::Position::BeforePath..url::Position::AfterQuery];
        let host = &url[url::Position::BeforeHost..url::Position::AfterPort];
        let mut request = http::Request::builder().method(&ask.method).uri(target);
        request = request.header(HOST, host);
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        let (kind, body) = match &ask.body {
            Some(Body::Form(text)) => ("application/x-www-form-urlencoded", text.clone()),
            Some(Body::Json(text)) => ("application/json", text.clone()),
            None => ("", String::new()),
        };
        if !kind.is_empty() {
            request = request.header(CONTENT_TYPE, kind);
        }
        let request = request.body(Full::new(Bytes::from(body)));
        request.map_err(|error| CallError::Refused(error.to_string()))
    }
}

/// `--debug`: the request as a line for curl. Passwords are in headers and in the bodies of users, which are not shown.
fn show(ask: &Ask, url: &Url) {
    let body = match &ask.body {
        Some(Body::Form(text)) => format!(" -d {}", crate::go::quote(text.as_bytes())),
        Some(Body::Json(text)) if text.contains("\"password\"") => " -d <password>".to_owned(),
        Some(Body::Json(text)) => format!(" -d {}", crate::go::quote(text.as_bytes())),
        None => String::new(),
    };
    crate::terminal::print_error(format!("cURL Command: curl -X {} {url}{body}", ask.method));
}

impl Answer {
    /// The answer, if its status is one of these.
    ///
    /// # Errors
    /// Another status.
    pub fn expect(self, statuses: &[StatusCode]) -> Result<Answer, CallError> {
        match statuses.contains(&self.status) {
            true => Ok(self),
            false if self.is_without_v2() => Err(CallError::NoV2(self.endpoint)),
            false => Err(CallError::Status(self.status.as_u16())),
        }
    }

    /// As [`Answer::expect`], with the server's own words for another status.
    ///
    /// # Errors
    /// Another status.
    pub fn accept(self, statuses: &[StatusCode]) -> Result<Answer, CallError> {
        #[derive(Deserialize)]
        struct Refusal {
            message: String,
        }
        if statuses.contains(&self.status) || self.is_without_v2() {
            return self.expect(statuses);
        }
        Err(self.json::<Refusal>().map_or_else(|error| error, |no| CallError::Refused(no.message)))
    }

    /// The body as JSON of this form.
    ///
    /// # Errors
    /// It is something else.
    pub fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, CallError> {
        serde_json::from_slice(&self.body).map_err(|_| match self.is_without_v2() {
            true => CallError::NoV2(self.endpoint.clone()),
            false => CallError::NotJson,
        })
    }

    /// Whether it is what etcd says of a path that it does not serve, as of all of them without `--enable-v2`.
    fn is_without_v2(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.body.starts_with(b"404 page not found")
    }
}
