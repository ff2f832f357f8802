//! Bootstrap through a discovery service (`--discovery-endpoints`). Members register under a token in another etcd
//! cluster, and the first `size` of them form the initial cluster.
//!
//! Source: `etcd:server/etcdserver/api/v3discovery/discovery.go`. etcd watches the registry; Quorate polls it.

use super::error::{Context as _, Result};
use crate::config::DiscoveryService;
use crate::tls::{DialError, Pair, UnverifiedDialer};
use hyper_util::rt::TokioIo;
use quorate_etcd_files::datadir::{InitialCluster, InitialUrls};
use quorate_host::MemberUrl;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::auth_client::AuthClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Uri};
use tonic::{Request, Status};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum backoff after a failed request.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A discovery error with etcd's wording, followed by a hint.
fn refusal(reason: &str, hint: &str) -> super::error::NodeError {
    super::error::NodeError::Refused(format!("discovery: {reason}. {hint}"))
}

/// The registry of one discovery token.
struct Registry<'a> {
    service: &'a DiscoveryService,
    channel: Channel,
    auth_token: Option<MetadataValue<Ascii>>,
}

/// Registers this member and waits until the cluster is complete.
///
/// # Errors
/// The service rejects a request, the registry is invalid, or the cluster is already full. An unreachable service is
/// retried forever.
pub(super) async fn initial_cluster(
    service: &DiscoveryService,
    member_id: u64,
    name: &str,
    advertised: &[String],
) -> Result<InitialUrls> {
    let mut registry = Registry { service, channel: connect(service)?, auth_token: None };
    let pairs: Vec<String> = advertised.iter().map(|url| format!("{name}={url}")).collect();
    let (key, value) = (registry.key(&format!("members/{member_id:x}")), pairs.join(","));
    if !service.user.is_empty() {
        registry
            .with_retries("authenticate", async |registry| registry.authenticate().await)
            .await?;
    }
    let size = registry.size().await?;
    tracing::info!(size, "found the discovery registry");
    registry.check_not_full(&key, size).await?;
    registry
        .with_retries("register", async |registry| registry.register(&key, &value).await)
        .await?;
    // Other members may have taken the last places since the first check.
    registry.check_not_full(&key, size).await?;
    let mut n_seen = 0;
    loop {
        let members = registry.members().await?;
        if members.len() != n_seen {
            n_seen = members.len();
            tracing::info!(registered = n_seen, size, "waiting for peers to register");
        }
        if members.len() >= size {
            let list: Vec<String> =
                members.into_iter().take(size).map(|(_, value)| value).collect();
            return InitialCluster::parse(&list.join(",")).map_err(|error| {
                let hint =
                    "A registered value is not of the form name=url. Use a new discovery token.";
                refusal(&error.to_string(), hint)
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn connect(service: &DiscoveryService) -> Result<Channel> {
    let is_tls = |url: &str| url.starts_with("https://") || !service.is_insecure_transport;
    if service.skips_tls_verify && service.endpoints.iter().any(|url| is_tls(url)) {
        return connect_unverified(service);
    }
    let mut endpoints = Vec::new();
    for url in &service.endpoints {
        let endpoint = endpoint(service, url)?;
        endpoints.push(if is_tls(url) {
            endpoint
                .tls_config(tls(service)?)
                .context("invalid TLS settings for the discovery service")?
        } else {
            endpoint
        });
    }
    Ok(Channel::balance_list(endpoints.into_iter()))
}

fn endpoint(service: &DiscoveryService, url: &str) -> Result<Endpoint> {
    // tonic ignores its TLS settings unless the scheme is https.
    let url = match MemberUrl::new(url).scheme {
        Some(_) => url.to_owned(),
        None if service.is_insecure_transport => format!("http://{url}"),
        None => format!("https://{url}"),
    };
    let endpoint = Endpoint::from_shared(url.clone())
        .with_context(|| format!("--discovery-endpoints {url}"))?
        .connect_timeout(service.dial_timeout)
        .timeout(service.request_timeout)
        .http2_keep_alive_interval(service.keepalive_time)
        .keep_alive_timeout(service.keepalive_timeout);
    Ok(endpoint)
}

/// Connects to the first endpoint that responds, without verifying its certificate.
fn connect_unverified(service: &DiscoveryService) -> Result<Channel> {
    tracing::warn!("--discovery-insecure-skip-tls-verify: the discovery service is not verified");
    let pair = match (&service.cert, &service.key) {
        (Some(cert), Some(key)) => Some(Pair { cert: cert.clone(), key: key.clone() }),
        _ => None,
    };
    let dialer = UnverifiedDialer::new(pair.as_ref())
        .context("invalid TLS settings for the discovery service")?;
    let address = |url: &String| MemberUrl::new(url).address.to_owned();
    let addresses: Arc<[String]> = service.endpoints.iter().map(address).collect();
    let limit = service.dial_timeout;
    let connect = tower::service_fn(move |_: Uri| {
        let (dialer, addresses) = (dialer.clone(), Arc::clone(&addresses));
        async move {
            let mut last_error = DialError::Timeout(limit);
            for address in addresses.iter() {
                match dialer.dial(address, limit).await {
                    Ok(socket) => return Ok(TokioIo::new(socket)),
                    Err(error) => last_error = error,
                }
            }
            Err(last_error)
        }
    });
    // The scheme is http because the connector adds TLS itself.
    Ok(endpoint(service, "http://discovery")?.connect_with_connector_lazy(connect))
}

fn tls(service: &DiscoveryService) -> Result<ClientTlsConfig> {
    let read = |path: &std::path::Path| {
        std::fs::read(path).with_context(|| format!("failed to read {}", path.display()))
    };
    let mut tls = ClientTlsConfig::new();
    if let Some(ca) = &service.cacert {
        tls = tls.ca_certificate(Certificate::from_pem(read(ca)?));
    }
    if let (Some(cert), Some(key)) = (&service.cert, &service.key) {
        tls = tls.identity(Identity::from_pem(read(cert)?, read(key)?));
    }
    Ok(tls)
}

impl Registry<'_> {
    fn key(&self, rest: &str) -> String {
        format!("/_etcd/registry/{}/{rest}", self.service.token)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.auth_token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    /// Retries transient errors with backoff. Any other error is final.
    async fn with_retries<T>(
        &mut self,
        what: &str,
        call: impl AsyncFn(&mut Self) -> std::result::Result<T, Status>,
    ) -> Result<T> {
        let mut pause = POLL_INTERVAL;
        loop {
            match call(self).await {
                Ok(answer) => return Ok(answer),
                Err(status) if is_transient(&status) => {
                    let reason = status.message();
                    tracing::warn!(what, reason, "discovery service is not responding; retrying");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(RETRY_PAUSE_MAX);
                }
                Err(status) => {
                    let hint = "Check --discovery-token, --discovery-user and the service.";
                    return Err(refusal(status.message(), hint));
                }
            }
        }
    }

    async fn authenticate(&mut self) -> std::result::Result<(), Status> {
        let service = self.service;
        for candidate in quorate_input::password_candidates(&service.password) {
            let request =
                AuthenticateRequest { name: service.user.clone(), password: candidate.to_owned() };
            match AuthClient::new(self.channel.clone()).authenticate(request).await {
                Ok(answer) => {
                    self.auth_token = answer.into_inner().token.parse().ok();
                    return Ok(());
                }
                Err(status) if status.message() == EtcdError::AuthFailed.text() => {}
                Err(status) => return Err(status),
            }
        }
        Err(EtcdError::AuthFailed.into())
    }

    /// Returns the create revision, key and value of each match.
    async fn range(
        &mut self,
        key: String,
        range_end: String,
    ) -> Result<Vec<(i64, String, String)>> {
        self.with_retries("read the registry", async |registry| {
            let request = RangeRequest {
                key: key.clone().into(),
                range_end: range_end.clone().into(),
                ..RangeRequest::default()
            };
            let mut kv = KvClient::new(registry.channel.clone());
            let answer = kv.range(registry.request(request)).await?.into_inner();
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            Ok(answer
                .kvs
                .iter()
                .map(|kv| (kv.create_revision, text(&kv.key), text(&kv.value)))
                .collect())
        })
        .await
    }

    async fn size(&mut self) -> Result<usize> {
        let found = self.range(self.key("_config/size"), String::new()).await?;
        let hint = "Set the key to the cluster size, a positive integer.";
        let Some((_, key, size)) = found.into_iter().next() else {
            return Err(refusal("size key not found", hint));
        };
        let size = size.parse::<usize>().ok().filter(|size| *size > 0);
        size.ok_or_else(|| refusal("size key is bad", &format!("{key}: {hint}")))
    }

    /// The key and value of each registered member, in registration order.
    async fn members(&mut self) -> Result<Vec<(String, String)>> {
        let prefix = self.key("members/");
        // `0` is the byte after `/`, so this is the range end for the prefix.
        let end = format!("{}0", prefix.trim_end_matches('/'));
        let mut found = self.range(prefix, end).await?;
        found.sort();
        Ok(found.into_iter().map(|(_, key, value)| (key, value)).collect())
    }

    /// Fails if the cluster is full and this member is not part of it.
    async fn check_not_full(&mut self, own_key: &str, size: usize) -> Result<()> {
        let members = self.members().await?;
        let own_position = members.iter().position(|(key, _)| key == own_key);
        if own_position.unwrap_or(members.len()) >= size {
            let hint =
                "Join the running cluster with `member add` and --initial-cluster-state=existing.";
            return Err(refusal("cluster is full", hint));
        }
        Ok(())
    }

    async fn register(&self, key: &str, value: &str) -> std::result::Result<(), Status> {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let request = PutRequest { key, value, ..PutRequest::default() };
        KvClient::new(self.channel.clone()).put(self.request(request)).await.map(drop)
    }
}

/// An unreachable or leaderless service may recover soon.
fn is_transient(status: &Status) -> bool {
    use tonic::Code;
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
}
