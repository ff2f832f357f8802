//! Bootstrap through a discovery service (`--discovery-endpoints`). Members register under a token in another etcd
//! cluster, and the first `size` of them form the initial cluster.
//!
//! Source: `etcd:server/etcdserver/api/v3discovery/discovery.go`. etcd watches the registry; Quorate polls it.

use super::error::{Context as _, Result};
use crate::config::DiscoveryService;
use crate::tls::{DiscoveryDialer, Pair};
use hyper_util::rt::TokioIo;
use quorate_etcd_files::datadir::{InitialCluster, InitialUrls};
use quorate_net::{MemberUrl, ServerTrust, TrustedCas};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::auth_client::AuthClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint, Uri};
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
    /// The first is in use. There is at least one.
    channels: Vec<Channel>,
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
    let mut registry = Registry { service, channels: connect(service)?, auth_token: None };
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

/// One channel for each endpoint. None connects before it is used.
fn connect(service: &DiscoveryService) -> Result<Vec<Channel>> {
    let default_scheme = if service.is_insecure_transport { "http" } else { "https" };
    let channel = |text: &String| {
        let MemberUrl { scheme, address, .. } = MemberUrl::new(text);
        let url = format!("{}://{address}", scheme.unwrap_or(default_scheme).to_lowercase());
        let (dialer, limit) = (dialer(service, &url)?, service.dial_timeout);
        let ping_timeout = service.keepalive_timeout;
        let connect = tower::service_fn(move |_: Uri| {
            let (dialer, url) = (dialer.clone(), url.clone());
            async move { dialer.dial(&url, limit, ping_timeout).await.map(TokioIo::new) }
        });
        // The scheme is http because the connector adds TLS itself.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .with_context(|| format!("--discovery-endpoints {address}"))?
            .timeout(service.request_timeout)
            .http2_keep_alive_interval(service.keepalive_time)
            .keep_alive_timeout(service.keepalive_timeout);
        Ok(endpoint.connect_with_connector_lazy(connect))
    };
    service.endpoints.iter().map(channel).collect()
}

/// The TLS files are read only if `url` needs them.
fn dialer(service: &DiscoveryService, url: &str) -> Result<DiscoveryDialer> {
    let is_tls = url.starts_with("https://");
    let trust = match &service.cacert {
        _ if !is_tls => ServerTrust::verifying(TrustedCas::none()),
        _ if service.skips_tls_verify => {
            tracing::warn!(
                url,
                "--discovery-insecure-skip-tls-verify: the service is not verified"
            );
            ServerTrust::insecure()
        }
        Some(path) => {
            let failed = || format!("failed to read {}", path.display());
            let pem = std::fs::read(path).with_context(failed)?;
            ServerTrust::verifying(TrustedCas::from_pem(&pem).with_context(failed)?)
        }
        None => ServerTrust::verifying(TrustedCas::from_system()),
    };
    let files = service.cert.clone().zip(service.key.clone()).filter(|_| is_tls);
    DiscoveryDialer::new(trust, files.map(|(cert, key)| Pair { cert, key }).as_ref())
        .context("invalid TLS settings for the discovery service")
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
                    self.channels.rotate_left(1);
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
            match AuthClient::new(self.channels[0].clone()).authenticate(request).await {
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
            let mut kv = KvClient::new(registry.channels[0].clone());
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
        KvClient::new(self.channels[0].clone()).put(self.request(request)).await.map(drop)
    }
}

/// An unreachable or leaderless service may recover soon.
fn is_transient(status: &Status) -> bool {
    use tonic::Code;
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
}
