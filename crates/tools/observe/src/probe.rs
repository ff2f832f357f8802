//! Sends the probes to one endpoint. [`super::scraper`] reads its metrics.
//!
//! Each endpoint has a dedicated connection, so a slow endpoint delays no other. All connections share one auth token.

use std::future;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::{
    Client, ClientError, ClusterClient, Code, Config, KvClient, MaintenanceClient, Obstacle,
    diagnose, try_connect,
};
use quorate_net::is_lookup_failure;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb as pb;
use tokio::sync::watch;

use super::listed_alarms::ListedAlarms;
use super::observation::{ProbeError, ProbeKind, ProbeResponse, StatusReply};
use super::pinned::{self, PinnedConnection};
use super::scraper::{RequestError, Scraper};
use super::value::NO_RESPONSE_YET;
use super::{Failure, MemberId, Refusal, own_request};

/// The key used for the health read, the same as etcdctl's.
const HEALTH_KEY: &[u8] = b"health";

/// Timeout of the extra connections that diagnose a failure.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a diagnosis is cached.
const DIAGNOSIS_TTL: Duration = Duration::from_secs(10);

/// How many more connections the first Status probe opens if it gets no response for this long.
const EXTRA_CONNECTIONS: usize = 5;
const EXTRA_CONNECTIONS_AFTER: Duration = Duration::from_millis(700);

/// The prober for one endpoint.
pub(super) struct Probe {
    endpoint: String,
    config: Config,
    timeout: Duration,
    client: watch::Sender<Result<Client, ProbeError>>,
    pinned: Option<PinnedConnection>,
    scraper: Scraper,
    /// The member ID in the last Status response. The outer `None` means that no attempt has finished.
    member: watch::Sender<Option<Option<MemberId>>>,
    /// The last diagnosis, with its time and the error that it explains.
    diagnosis: Mutex<Option<(Instant, String, Obstacle)>>,
    /// Whether the user may not read [`HEALTH_KEY`].
    is_key_denied: AtomicBool,
    /// Whether the member list can be read linearizably. etcd 3.4 ignores that option.
    has_linearizable_member_list: AtomicBool,
    listed_alarms: ListedAlarms,
}

impl Probe {
    /// Does not connect yet. An invalid configuration becomes the error of every probe.
    pub(super) fn new(
        auth_client: &Client,
        name: &str,
        metrics_urls: &[String],
        timeout: Duration,
    ) -> Self {
        let (endpoint, pinned_to) = pinned::parse_name(name);
        let config = auth_client.config().clone();
        // The probe has its own timeout. A second one in the client would only make the error ambiguous.
        let client = auth_client.at(endpoint).map(|client| client.with_timeout(None));
        Self {
            endpoint: endpoint.to_owned(),
            client: watch::Sender::new(client.map_err(|error| ProbeError::unusable(&error))),
            pinned: pinned_to.map(PinnedConnection::new),
            scraper: Scraper::new(auth_client, endpoint, metrics_urls, timeout),
            member: watch::Sender::new(None),
            config,
            timeout,
            diagnosis: Mutex::new(None),
            is_key_denied: AtomicBool::new(false),
            listed_alarms: ListedAlarms::default(),
            has_linearizable_member_list: AtomicBool::new(false),
        }
    }

    /// Runs one probe. Dropping the future cancels the request.
    pub(super) async fn run(&self, kind: ProbeKind) -> Result<ProbeResponse, ProbeError> {
        let result = match &self.pinned {
            Some(pinned) => self.request_pinned(pinned, kind).await,
            None => self.request_directly(kind).await,
        };
        if kind == ProbeKind::Status {
            let known = self.member.borrow().flatten();
            self.member.send_replace(Some(match &result {
                Ok(ProbeResponse::Status(status, _)) => Some(status.member_id),
                _ => known,
            }));
        }
        result
    }

    async fn request_directly(&self, kind: ProbeKind) -> Result<ProbeResponse, ProbeError> {
        let request = async |client: &Client| {
            self.request((client.maintenance(), client.cluster(), client.kv()), kind).await
        };
        if kind != ProbeKind::Status {
            // The first Status probe may replace the connection.
            self.wait_for_first_status().await;
        }
        let client = self.client.borrow().clone()?;
        let has_first_status_finished = self.member.borrow().is_some();
        if has_first_status_finished {
            return request(&client).await;
        }
        // Only the first Status probe gets here. A load balancer may have picked a hung member for the first connection.
        let extra_attempts = (0..EXTRA_CONNECTIONS).map(async |_| {
            tokio::time::sleep(EXTRA_CONNECTIONS_AFTER).await;
            let other = client.reconnected_at(&self.endpoint).ok()?;
            request(&other).await.ok().map(|response| (other, response))
        });
        let mut extra_attempts =
            extra_attempts.collect::<FuturesUnordered<_>>().filter_map(future::ready);
        tokio::select! {
            biased;
            result = request(&client) => result,
            Some((other, response)) = extra_attempts.next() => {
                let _replaced = self.client.send_replace(Ok(other));
                Ok(response)
            }
        }
    }

    async fn request_pinned(
        &self,
        pinned: &PinnedConnection,
        kind: ProbeKind,
    ) -> Result<ProbeResponse, ProbeError> {
        let auth_client = self.client.borrow().clone()?;
        // A balancer closes connections as it pleases, so a broken one says nothing about the member. Try another.
        for _ in 0..2 {
            let client = pinned.connect(&auth_client, &self.endpoint, self.timeout).await?;
            let services = (client.maintenance(), client.cluster(), client.kv());
            let result = self.request(services, kind).await;
            let is_unusable = match &result {
                Ok(ProbeResponse::Status(status, _)) => status.member_id != pinned.member,
                Ok(_) => false,
                Err(_) => pinned::is_broken(&client).await,
            };
            if !is_unusable {
                return result;
            }
            pinned.disconnect(&client).await;
        }
        Err(pinned::not_found())
    }

    async fn request(
        &self,
        (maintenance, cluster, kv): (MaintenanceClient, ClusterClient, KvClient),
        kind: ProbeKind,
    ) -> Result<ProbeResponse, ProbeError> {
        let answer = async {
            match kind {
                ProbeKind::Status => self.status(maintenance).await,
                ProbeKind::Members => {
                    Ok(ProbeResponse::Members(cluster.member_list_local().await?.into()))
                }
                ProbeKind::Metrics => self.scrape().await,
                ProbeKind::Read => self.read(kv, cluster).await,
                ProbeKind::Commit => {
                    Ok(maintenance.alarm_list().await.map(|_| ProbeResponse::Commit)?)
                }
            }
        };
        match tokio::time::timeout(self.timeout, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(RequestError::Call(error))) => Err(self.explain(kind, &error).await),
            Ok(Err(RequestError::Page(reason))) => {
                Err(ProbeError { failure: OTHER_FAILURE, reason })
            }
            Err(_) => Err(self.classify_timeout(kind).await),
        }
    }

    async fn status(&self, maintenance: MaintenanceClient) -> Result<ProbeResponse, RequestError> {
        let start = Instant::now();
        let (mut status, took) = (StatusReply::from(maintenance.status().await?), start.elapsed());
        let is_after_3_4 = !status.lacks_alarms && !status.version.starts_with("3.4.");
        self.has_linearizable_member_list.store(is_after_3_4, Ordering::Relaxed);
        if status.lacks_alarms
            && status.leader.is_some()
            && let Some(alarms) =
                self.listed_alarms.get(&maintenance, self.timeout.saturating_sub(took) / 2).await
        {
            (status.alarms, status.lacks_alarms) = (alarms, false);
        }
        Ok(ProbeResponse::Status(status, took))
    }

    /// A linearizable read. "Permission denied" counts as success, because it comes after the read index was confirmed.
    ///
    /// The member counts each denial as an error. Later probes therefore read the member list, which needs no permission.
    async fn read(
        &self,
        kv: KvClient,
        cluster: ClusterClient,
    ) -> Result<ProbeResponse, RequestError> {
        let start = Instant::now();
        if self.is_key_denied.load(Ordering::Relaxed)
            && self.has_linearizable_member_list.load(Ordering::Relaxed)
        {
            cluster.member_list().await?;
            return Ok(ProbeResponse::Read(start.elapsed()));
        }
        let request = pb::RangeRequest {
            key: HEALTH_KEY.into(),
            limit: 1,
            keys_only: true,
            ..Default::default()
        };
        let pinned_to = self.pinned.as_ref().map(|pinned| pinned.member);
        let member = pinned_to.or(self.member.borrow().flatten());
        match own_request(member, "Range", kv.range(request)).await {
            Ok(_) => {}
            Err(error) if error.etcd() == Some(EtcdError::PermissionDenied) => {
                self.is_key_denied.store(true, Ordering::Relaxed);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(ProbeResponse::Read(start.elapsed()))
    }

    /// Returns the member ID that the endpoint last reported, if any.
    async fn wait_for_first_status(&self) -> Option<MemberId> {
        let mut member = self.member.subscribe();
        member.wait_for(Option::is_some).await.ok().and_then(|id| id.flatten())
    }

    async fn scrape(&self) -> Result<ProbeResponse, RequestError> {
        // A metrics page can only be matched to a member once Status has reported this endpoint's member ID.
        let scrape = self.scraper.scrape(self.wait_for_first_status().await).await?;
        Ok(ProbeResponse::Metrics(Box::new(scrape)))
    }

    /// Classifies a timeout by checking whether the lookup is still pending, and else whether the host accepts connections.
    async fn classify_timeout(&self, kind: ProbeKind) -> ProbeError {
        if kind == ProbeKind::Status
            && let Ok(client) = &*self.client.borrow()
            && let ClientError::Timeout { last: Some(lookup), .. } =
                client.timeout_error(self.timeout)
        {
            return ProbeError { failure: Failure::NoConnection, reason: reason(&lookup) };
        }
        let silence = format!("no response within {:.1} s", self.timeout.as_secs_f64());
        let connect = |limit| try_connect(&self.config, &self.endpoint, limit);
        let connected = match kind {
            ProbeKind::Status => match connect(DIAGNOSIS_TIMEOUT).await {
                // DNS is to blame only if it takes as long as the probe did.
                Err(error) if is_lookup_failure(&reason(&error)) => connect(self.timeout).await,
                connected => connected,
            },
            _ => Ok(()),
        };
        let (failure, reason) = match connected {
            // A server that is still waiting to join its cluster accepts connections, but completes no TLS handshake.
            Ok(()) | Err(ClientError::Connect { obstacle: Obstacle::NoAnswer, .. }) => {
                (Failure::NoAnswer, silence)
            }
            Err(error) if is_lookup_failure(&reason(&error)) => {
                (Failure::NoConnection, reason(&error))
            }
            Err(_) => (Failure::NoConnection, silence),
        };
        ProbeError { failure, reason }
    }

    /// Classifies a failed request. If the error is ambiguous, a few extra connections diagnose it. That is done only
    /// for Status, which decides the member's state, and the result is cached.
    async fn explain(&self, kind: ProbeKind, error: &ClientError) -> ProbeError {
        let reason = reason(error);
        if let Some(refusal) = refusal_of(kind, error) {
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
            Obstacle::Other | Obstacle::OurCertificateRefused if kind == ProbeKind::Status => {
                self.diagnose_connection(&reason).await.unwrap_or(obstacle)
            }
            known => known,
        };
        ProbeError { failure: failure_of(obstacle), reason }
    }

    async fn diagnose_connection(&self, reason: &str) -> Option<Obstacle> {
        let cached = self.diagnosis.lock().ok()?.clone();
        if let Some((at, explained, obstacle)) = cached
            && explained == reason
            && at.elapsed() < DIAGNOSIS_TTL
        {
            return Some(obstacle);
        }
        let obstacle = diagnose(&self.config, &self.endpoint, DIAGNOSIS_TIMEOUT).await?;
        *self.diagnosis.lock().ok()? = Some((Instant::now(), reason.to_owned(), obstacle));
        Some(obstacle)
    }
}

/// Diagnoses why a server rejects requests, using a few extra connections. Returns `None` if the cause has no known
/// fix.
pub async fn diagnose_rejection(config: &Config, endpoint: &str) -> Option<Refusal> {
    match failure_of(diagnose(config, endpoint, DIAGNOSIS_TIMEOUT).await?) {
        Failure::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

const OTHER_FAILURE: Failure = Failure::Refused(Refusal::Other);

/// Classifies an error that the server itself returned.
fn refusal_of(kind: ProbeKind, error: &ClientError) -> Option<Refusal> {
    match error.etcd() {
        Some(EtcdError::UserNameIsEmpty) => return Some(Refusal::LoginNeeded),
        Some(EtcdError::AuthFailed) => return Some(Refusal::WrongPassword),
        Some(EtcdError::PermissionDenied) => return Some(Refusal::NotAllowed),
        Some(_) => return Some(Refusal::Other),
        // etcd has no error code for this.
        None if error.message().contains("given for no password user") => {
            return Some(Refusal::WrongPassword);
        }
        None => {}
    }
    match error.code() {
        Code::PermissionDenied => Some(Refusal::NotAllowed),
        // A proxy passes on only some methods.
        Code::Unimplemented if kind == ProbeKind::Commit => Some(Refusal::NotAllowed),
        Code::Unauthenticated => Some(Refusal::LoginNeeded),
        _ => None,
    }
}

fn failure_of(obstacle: Obstacle) -> Failure {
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
        // The connection broke but the diagnosis found nothing wrong, so the server is starting or stopping.
        Obstacle::Other => return Failure::NoAnswer,
    })
}

impl ProbeError {
    /// An invalid configuration or endpoint.
    pub(super) fn unusable(error: &ClientError) -> Self {
        Self { failure: OTHER_FAILURE, reason: reason(error) }
    }

    /// The placeholder before the first attempt.
    pub(super) fn not_polled() -> Self {
        Self { failure: Failure::NoConnection, reason: NO_RESPONSE_YET.into() }
    }
}

/// The cause without the endpoint, which the caller already displays.
fn reason(error: &ClientError) -> String {
    let text = match error {
        ClientError::Connect { cause, .. } | ClientError::Http { cause, .. } => cause.clone(),
        other => other.message(),
    };
    // Drop the errno from messages such as "Connection refused (os error 111)".
    let text = text.split(" (os error").next().unwrap_or(&text);
    let text = text.strip_prefix("etcdserver: ").unwrap_or(text);
    // Lower-case the first word, unless it is an acronym such as "TLS".
    let mut letters = text.chars();
    match letters.next() {
        Some(first) if letters.clone().next().is_some_and(char::is_lowercase) => {
            first.to_lowercase().chain(letters).collect()
        }
        _ => text.to_owned(),
    }
}
