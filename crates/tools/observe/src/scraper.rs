//! Finds and reads the `/metrics` page of the member behind one endpoint.
//!
//! The page may be on the endpoint itself or at one of the `--metrics-urls`. It is matched to a member by the ID that
//! it carries, never by its address: behind a load balancer, one URL leads to all members.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::select_ok;
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use quorate_client::{Client, ClientError, HttpEndpoint};

use super::load::{CountsBefore, LoadCounters};
use super::{MemberId, Scrape, Top};

/// How many connections through a load balancer are tried before giving up on reaching the member.
const RECONNECTS_MAX: usize = 16;

/// How long to wait before searching the `--metrics-urls` again.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// Why a probe got no usable response.
pub(super) enum RequestError {
    Call(ClientError),
    /// A lower-case description of a response that is not this member's metrics.
    Page(String),
}

impl From<ClientError> for RequestError {
    fn from(error: ClientError) -> Self {
        Self::Call(error)
    }
}

/// Reads the metrics for one endpoint. `auth_client` supplies the connection settings and the auth token.
pub(super) struct Scraper {
    auth_client: Client,
    endpoint: String,
    metrics_urls: Vec<String>,
    timeout: Duration,
    state: Mutex<State>,
}

#[derive(Clone)]
enum State {
    Searching,
    Found(Arc<Source>),
    /// The member's page is at none of the `--metrics-urls`, as of the search that began at this time.
    NotListed(Instant),
}

struct Source {
    url: String,
    http: HttpEndpoint,
}

impl Scraper {
    pub(super) fn new(
        auth_client: &Client,
        endpoint: &str,
        metrics_urls: &[String],
        timeout: Duration,
    ) -> Self {
        Self {
            auth_client: auth_client.clone(),
            endpoint: endpoint.to_owned(),
            metrics_urls: metrics_urls.to_vec(),
            timeout,
            state: Mutex::new(State::Searching),
        }
    }

    /// Tries the source that worked last, then the `--metrics-urls`, then the endpoint itself. `member` is the ID that
    /// the endpoint reports over gRPC, if it has responded.
    pub(super) async fn scrape(&self, member: Option<MemberId>) -> Result<Scrape, RequestError> {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let State::Found(source) = &state {
            match self.fetch(source).await {
                Ok(scrape) if may_belong_to(&scrape, member) => return Ok(scrape),
                Ok(_) => self.set_state(State::Searching),
                Err(error) => {
                    self.set_state(State::Searching);
                    return Err(error);
                }
            }
        }
        let has_just_searched =
            matches!(state, State::NotListed(at) if at.elapsed() < SEARCH_PAUSE);
        let mut metrics_urls_error = None;
        if member.is_some() && !self.metrics_urls.is_empty() {
            if !has_just_searched {
                // Set the state before searching, because a URL that hangs makes the whole scrape time out. The next
                // scrape then skips the search, and gets to try the endpoint itself.
                self.set_state(State::NotListed(Instant::now()));
                let searches =
                    self.metrics_urls.iter().map(|url| self.search(url, member, 1).boxed());
                if let Ok((scrape, _)) = select_ok(searches).await {
                    return Ok(scrape);
                }
            }
            metrics_urls_error = Some("none of the --metrics-urls serves this member's metrics");
        }
        let direct = self.search(&self.endpoint, member, RECONNECTS_MAX).await;
        direct.map_err(|error| {
            metrics_urls_error.map_or(error, |text| RequestError::Page(text.into()))
        })
    }

    /// Opens connections to `url` until one leads to `member`, and keeps that one.
    async fn search(
        &self,
        url: &str,
        member: Option<MemberId>,
        attempts: usize,
    ) -> Result<Scrape, RequestError> {
        for _ in 0..attempts {
            let http = HttpEndpoint::new(self.auth_client.config(), url)?;
            let source = Source { url: url.to_owned(), http };
            let scrape = self.fetch(&source).await?;
            // A page without an ID can only be attributed to the endpoint that serves it.
            if may_belong_to(&scrape, member)
                && (scrape.member_id.is_some() || url == self.endpoint)
            {
                self.set_state(State::Found(Arc::new(source)));
                return Ok(scrape);
            }
        }
        Err(RequestError::Page(format!("{url} serves the metrics of another member")))
    }

    async fn fetch(&self, source: &Source) -> Result<Scrape, RequestError> {
        let (start, own_counts) = (Instant::now(), CountsBefore::now());
        let page = source.http.get("/metrics", self.timeout).await?;
        if page.status != 200 {
            return Err(RequestError::Page(format!("GET /metrics returned HTTP {}", page.status)));
        }
        let text = page.text();
        let (mut scrape, mut load) = (Scrape::parse(&text), LoadCounters::parse(&text));
        load.own = own_counts.bounds(scrape.member_id);
        if source.url == self.endpoint {
            scrape.certificate_ends = page.certificate_ends;
        } else {
            scrape.url = Some(source.url.clone());
        }
        let date = page.date.and_then(|date| rfc2822::parse(&date.replace("GMT", "+0000")).ok());
        let now = Timestamp::now().as_second();
        scrape.clock_ahead = date.map(|date| date.timestamp().as_second() - now);
        if scrape.runs_quorate {
            load.top = Some(self.top(source, start).await);
        }
        scrape.load = Some(Box::new(load));
        scrape.took = start.elapsed();
        Ok(scrape)
    }

    /// Reads Quorate's request statistics on the connection that has just proven which member it leads to.
    async fn top(&self, source: &Source, start: Instant) -> Result<Top, String> {
        if source.url != self.endpoint {
            // A metrics port does not serve the statistics, and must not receive the auth token.
            return Err(
                "they are served only on the client port; try without --metrics-urls".into()
            );
        }
        // Authentication can hang without quorum, and must not make the scrape time out.
        let timeout = self.timeout.saturating_sub(start.elapsed()) / 2;
        Top::fetch(&source.http, &self.auth_client, timeout).await
    }

    fn set_state(&self, state: State) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

/// Whether the page may belong to `member`, that is, nothing shows that it belongs to another one.
fn may_belong_to(scrape: &Scrape, member: Option<MemberId>) -> bool {
    scrape.member_id.zip(member).is_none_or(|(page, member)| page == member)
}
