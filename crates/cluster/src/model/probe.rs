//! Asks one endpoint the questions of a round. The only file of the model that touches the network.
//!
//! Every endpoint has a connection of its own, so that none waits for another; all share one login.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use jiff::fmt::rfc2822;
use quorate_client::{Client, ClientError, Code, Config, HttpEndpoint, Obstacle, diagnose, knock};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb as pb;

use super::observation::{Answer, ProbeError, Question};
use super::value::NO_ANSWER_YET;
use super::{Failure, Refusal, Scrape};

/// The key read to see whether reads get through; etcdctl reads the same one.
const HEALTH_KEY: &[u8] = b"health";

/// The longest wait for a connection that is made to understand a failure.
const KNOCK_LIMIT: Duration = Duration::from_millis(500);

/// How long the reason found for a failure is taken for the present one.
const REASON_HOLDS: Duration = Duration::from_secs(10);

/// One endpoint, ready to be asked.
pub(super) struct Probe {
    endpoint: String,
    config: Config,
    timeout: Duration,
    client: Result<Client, ProbeError>,
    pages: Result<HttpEndpoint, ProbeError>,
    found: Mutex<Option<(Instant, String, Obstacle)>>,
}

impl Probe {
    /// Prepares; dials nothing. A configuration that cannot be used is the answer to every question.
    pub(super) fn new(login: &Client, endpoint: &str, timeout: Duration) -> Self {
        let config = login.config().clone();
        // The limit kept here covers the call; two clocks would only blur the message.
        let client = login.at(endpoint).map(|client| client.with_timeout(None));
        Self {
            endpoint: endpoint.to_owned(),
            client: client.map_err(|error| ProbeError::unusable(&error)),
            pages: HttpEndpoint::new(&config, endpoint)
                .map_err(|error| ProbeError::unusable(&error)),
            config,
            timeout,
            found: Mutex::new(None),
        }
    }

    /// Asks. Dropping the future ends the call.
    ///
    /// # Errors
    /// Why there is no answer.
    pub(super) async fn ask(&self, question: Question) -> Result<Answer, ProbeError> {
        let client = self.client.as_ref().map_err(ProbeError::clone)?;
        let answer = async {
            match question {
                Question::Status => {
                    let start = Instant::now();
                    let status = client.maintenance().status().await?;
                    Ok(Answer::Status(status.into(), start.elapsed()))
                }
                Question::Members => {
                    Ok(Answer::Members(client.cluster().member_list_local().await?.into()))
                }
                Question::Metrics => self.scrape().await,
                Question::Read => read(client).await,
            }
        };
        match tokio::time::timeout(self.timeout, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(Trouble::Call(error))) => Err(self.explain(question, &error).await),
            Ok(Err(Trouble::Page(error))) => Err(error),
            Err(_) => Err(self.late(question).await),
        }
    }

    async fn scrape(&self) -> Result<Answer, Trouble> {
        let pages = self.pages.as_ref().map_err(|error| Trouble::Page(error.clone()))?;
        let page = pages.get("/metrics", self.timeout).await?;
        if page.status != 200 {
            let reason = format!("GET /metrics returned HTTP {}", page.status);
            return Err(Trouble::Page(ProbeError { failure: OTHER, reason }));
        }
        let mut scrape = Scrape::parse(&page.text());
        scrape.certificate_ends = page.certificate_ends;
        let date = page.date.and_then(|date| rfc2822::parse(&date.replace("GMT", "+0000")).ok());
        let now = Timestamp::now().as_second();
        scrape.clock_ahead = date.map(|date| date.timestamp().as_second() - now);
        Ok(Answer::Metrics(scrape))
    }

    /// No answer in time: is there a machine that takes connections?
    async fn late(&self, question: Question) -> ProbeError {
        let reason = format!("no response within {:.1} s", self.timeout.as_secs_f64());
        let is_taken = question != Question::Status
            || knock(&self.config, &self.endpoint, KNOCK_LIMIT).await.is_ok();
        let failure = if is_taken { Failure::NoAnswer } else { Failure::NoConnection };
        ProbeError { failure, reason }
    }

    /// Puts a failed call into the model's words. What the error does not tell is found out by a few connections, for the
    /// question by which a member is judged and not at every round.
    async fn explain(&self, question: Question, error: &ClientError) -> ProbeError {
        let reason = reason(error);
        if let Some(refusal) = refusal(error) {
            return ProbeError { failure: Failure::Refused(refusal), reason };
        }
        let obstacle = match error {
            ClientError::Connect { obstacle, .. } => *obstacle,
            ClientError::Http { timed_out: true, .. } | ClientError::Timeout { .. } => {
                Obstacle::NoAnswer
            }
            _ => Obstacle::Other,
        };
        let obstacle = match obstacle {
            Obstacle::Other | Obstacle::OurCertificateRefused if question == Question::Status => {
                self.look_closer(&reason).await.unwrap_or(obstacle)
            }
            known => known,
        };
        ProbeError { failure: failure(obstacle), reason }
    }

    async fn look_closer(&self, reason: &str) -> Option<Obstacle> {
        let held = self.found.lock().ok()?.clone();
        if let Some((at, of, obstacle)) = held
            && of == reason
            && at.elapsed() < REASON_HOLDS
        {
            return Some(obstacle);
        }
        let obstacle = diagnose(&self.config, &self.endpoint, KNOCK_LIMIT).await?;
        *self.found.lock().ok()? = Some((Instant::now(), reason.to_owned(), obstacle));
        Some(obstacle)
    }
}

/// Looks for the reason why a server does not answer our calls, with a few connections of its own; `None` where it is not one that
/// has a remedy here.
pub async fn why_refused(config: &Config, endpoint: &str) -> Option<Refusal> {
    match failure(diagnose(config, endpoint, KNOCK_LIMIT).await?) {
        Failure::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

/// Why a question has no answer: the call failed, or the page is not what was asked for.
enum Trouble {
    Call(ClientError),
    Page(ProbeError),
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Self {
        Self::Call(error)
    }
}

/// A linearizable read. A denial comes after the read point was agreed on, so it proves as much as an answer.
async fn read(client: &Client) -> Result<Answer, Trouble> {
    let request = pb::RangeRequest {
        key: HEALTH_KEY.into(),
        limit: 1,
        keys_only: true,
        ..Default::default()
    };
    let start = Instant::now();
    match client.kv().range(request).await {
        Ok(_) => Ok(Answer::Read(start.elapsed())),
        Err(error) if error.etcd() == Some(EtcdError::PermissionDenied) => {
            Ok(Answer::Read(start.elapsed()))
        }
        Err(error) => Err(error.into()),
    }
}

const OTHER: Failure = Failure::Refused(Refusal::Other);

/// The answer of a server that knows us, or does not want to.
fn refusal(error: &ClientError) -> Option<Refusal> {
    match error.etcd() {
        Some(EtcdError::UserNameIsEmpty) => return Some(Refusal::LoginNeeded),
        Some(EtcdError::AuthFailed) => return Some(Refusal::WrongPassword),
        Some(EtcdError::PermissionDenied) => return Some(Refusal::NotAllowed),
        Some(_) => return Some(Refusal::Other),
        // etcd has no code for it.
        None if error.message().contains("given for no password user") => {
            return Some(Refusal::WrongPassword);
        }
        None => {}
    }
    match error.code() {
        Code::PermissionDenied => Some(Refusal::NotAllowed),
        Code::Unauthenticated => Some(Refusal::LoginNeeded),
        _ => None,
    }
}

fn failure(obstacle: Obstacle) -> Failure {
    Failure::Refused(match obstacle {
        Obstacle::ConnectionRefused => return Failure::ConnectionRefused,
        Obstacle::NoConnection => return Failure::NoConnection,
        Obstacle::NoAnswer => return Failure::NoAnswer,
        Obstacle::CertificateExpired => Refusal::CertificateExpired,
        Obstacle::CertificateUntrusted => Refusal::CertificateUntrusted,
        Obstacle::CertificateName => Refusal::CertificateName,
        Obstacle::OurCertificateExpired => Refusal::OurCertificateExpired,
        Obstacle::OurCertificateRefused => Refusal::OurCertificateRefused,
        Obstacle::SpeaksTls => Refusal::SpeaksTls,
        Obstacle::SpeaksPlain => Refusal::SpeaksPlain,
        Obstacle::PeerPort => Refusal::PeerPort,
        Obstacle::NotEtcd => Refusal::NotEtcd,
        // The connection broke, and nothing was found wrong afterwards: a server that starts or stops.
        Obstacle::Other => return Failure::NoAnswer,
    })
}

impl ProbeError {
    /// A configuration or an endpoint that cannot be used.
    pub(super) fn unusable(error: &ClientError) -> Self {
        Self { failure: OTHER, reason: reason(error) }
    }

    /// Nobody has tried yet.
    pub(super) fn not_asked() -> Self {
        Self { failure: Failure::NoConnection, reason: NO_ANSWER_YET.into() }
    }
}

/// The cause alone: whoever shows it has named the endpoint already.
fn reason(error: &ClientError) -> String {
    let text = match error {
        ClientError::Connect { cause, .. } | ClientError::Http { cause, .. } => cause.clone(),
        other => other.message(),
    };
    // "Connection refused (os error 111)" and the like: the number says nothing more.
    let text = text.split(" (os error").next().unwrap_or(&text);
    let text = text.strip_prefix("etcdserver: ").unwrap_or(text);
    let mut letters = text.chars();
    match letters.next() {
        Some(first) if letters.clone().next().is_some_and(char::is_lowercase) => {
            first.to_lowercase().chain(letters).collect()
        }
        _ => text.to_owned(),
    }
}
