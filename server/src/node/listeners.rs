//! Binds the client, peer and metrics ports and sets up their TLS. Connections are accepted elsewhere.

use super::error::{Context as _, Result, refuse};
use crate::api::Router;
use crate::config::{Config, ListenUrl, ListenerSecurity, Security, TlsVersion};
use crate::metrics::Metrics;
use crate::tls::{
    Acceptor, Allowed, Pair, TlsDialer, TlsOptions, TlsReloader, Version, make_self_signed,
};
use quorate_http::{Address, Bound, Listener, ListenerConfig, ServeOptions, Serves};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// File descriptors that are reserved for the server itself and unavailable to client connections, as in etcd.
const RESERVED_DESCRIPTORS: u64 = 150;

/// Timeout for the headers of an HTTP/1.1 request: etcd's `ReadHeaderTimeout`.
const HEADER_TIMEOUT: Duration = Duration::from_secs(300);
/// Minimum interval between client pings if the flag is 0. This is grpc-go's default, which etcd inherits.
const PING_MIN_DEFAULT: Duration = Duration::from_secs(300);
/// The member's client and peer TLS configuration.
pub(super) struct Tls {
    pub(super) client: Option<Arc<TlsReloader>>,
    pub(super) peer: Option<Arc<TlsReloader>>,
    /// The source address of peer connections; `None` lets the kernel choose.
    source: Option<IpAddr>,
}

impl Tls {
    /// Loads the certificates, generating them for `--auto-tls`.
    ///
    /// # Errors
    /// A file is unusable. The message names it.
    pub(super) fn open(config: &Config, metrics: &Metrics) -> Result<Tls> {
        let security = &config.security;
        let fixtures = config.data_dir.join("fixtures");
        let client_urls =
            || config.listen_client_urls.iter().chain(&config.listen_client_http_urls);
        let serves_tls = client_urls().chain(&config.listen_metrics_urls).any(ListenUrl::is_tls);
        let mut client = None;
        if serves_tls {
            let hosts = hosts(client_urls());
            let dir = fixtures.join("client");
            let pair = key_pair(&security.client, &dir, &hosts, security.self_signed_years)?;
            client = Some(tls_reloader("client", &security.client, security, pair, metrics)?);
        }
        let mut peer = None;
        // Outgoing peer connections need TLS settings even if this member's peer URLs are plaintext.
        if !security.peer.is_empty() {
            let hosts = hosts(config.listen_peer_urls.iter());
            let dir = fixtures.join("peer");
            let pair = key_pair(&security.peer, &dir, &hosts, security.self_signed_years)?;
            peer = Some(tls_reloader("peer", &security.peer, security, pair, metrics)?);
        }
        Ok(Tls { client, peer, source: source_address(config) })
    }

    pub(super) fn dialer(&self) -> TlsDialer {
        TlsDialer::new(self.peer.clone()).with_source_address(self.source)
    }
}

/// With the `SetMemberLocalAddr` gate, peer connections originate from the first advertised address that is neither loopback
/// nor unspecified. A multi-homed member needs this if its certificate names only one address.
fn source_address(config: &Config) -> Option<IpAddr> {
    if !config.feature_gates.is_on("SetMemberLocalAddr") {
        return None;
    }
    let urls = &config.initial_advertise_peer_urls;
    let hosts = urls.iter().filter_map(ListenUrl::host_and_port).map(|(host, _)| host);
    let mut addresses = hosts.filter_map(|host| host.parse::<IpAddr>().ok());
    let source = addresses.find(|ip| !ip.is_loopback() && !ip.is_unspecified());
    match source {
        Some(address) => tracing::info!(%address, "setting member local address"),
        None => tracing::warn!(
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
    source
}

fn hosts<'a>(urls: impl Iterator<Item = &'a ListenUrl>) -> Vec<String> {
    let mut hosts: Vec<String> =
        urls.filter_map(|url| url.host_and_port()).map(|(host, _)| host.to_owned()).collect();
    hosts.sort();
    hosts.dedup();
    hosts.retain(|host| !host.is_empty());
    hosts
}

/// The configured certificate and key, or else a self-signed pair for `hosts` in `dir`.
fn key_pair(listener: &ListenerSecurity, dir: &Path, hosts: &[String], years: u32) -> Result<Pair> {
    match (&listener.cert_file, &listener.key_file) {
        (Some(cert), Some(key)) => {
            if listener.auto_tls {
                tracing::warn!("ignoring auto TLS since certs given");
            }
            Ok(Pair { cert: cert.clone(), key: key.clone() })
        }
        _ => make_self_signed(dir, hosts, years).context("auto TLS"),
    }
}

fn tls_reloader(
    name: &'static str,
    listener: &ListenerSecurity,
    security: &Security,
    pair: Pair,
    metrics: &Metrics,
) -> Result<Arc<TlsReloader>> {
    let version = |version| match version {
        TlsVersion::Tls12 => Version::Tls12,
        TlsVersion::Tls13 => Version::Tls13,
    };
    let is_self_signed = listener.cert_file.is_none();
    let allowed = match (&listener.allowed_cns[..], &listener.allowed_hostnames[..]) {
        ([], []) => Allowed::Any,
        ([], hosts) => Allowed::Hosts(hosts.to_vec()),
        (names, _) => Allowed::CommonNames(names.to_vec()),
    };
    // Members cannot verify each other's self-signed certificates. etcd ignores these flags silently.
    let is_unverified = name == "peer" && is_self_signed;
    if is_unverified && (listener.client_cert_auth || listener.trusted_ca_file.is_some()) {
        tracing::warn!(
            "--peer-auto-tls: members cannot verify each other, so --peer-client-cert-auth and --peer-trusted-ca-file have no effect; use certificates signed by a CA"
        );
    }
    let options = TlsOptions {
        listener: name,
        pair,
        client_pair: match (&listener.client_cert_file, &listener.client_key_file) {
            (Some(cert), Some(key)) => Some(Pair { cert: cert.clone(), key: key.clone() }),
            _ => None,
        },
        trusted_ca: listener.trusted_ca_file.clone().filter(|_| !is_unverified),
        client_cert_auth: listener.client_cert_auth && !is_unverified,
        crl: listener.crl_file.clone().filter(|_| !is_unverified),
        allowed: if is_unverified { Allowed::Any } else { allowed },
        cipher_suites: security.cipher_suites.clone(),
        min_version: version(security.min_version),
        max_version: version(security.max_version),
        is_self_signed,
        checks_address: !listener.skip_client_san_verification && !is_unverified,
        server_name: None,
    };
    tracing::info!(
        cert = %options.pair.cert.display(),
        key = %options.pair.key.display(),
        trusted_ca = %display_path(&options.trusted_ca),
        client_cert_auth = options.client_cert_auth,
        crl_file = %display_path(&options.crl),
        "starting with {name} TLS"
    );
    TlsReloader::open(options, metrics.clone()).with_context(|| format!("{name} TLS"))
}

/// Formats an optional path for the log. As in etcd, an unset path is empty.
fn display_path(path: &Option<PathBuf>) -> std::path::Display<'_> {
    path.as_deref().unwrap_or(Path::new("")).display()
}

/// A client port. It listens from the beginning of startup. As with etcd, clients of a starting member then wait instead of
/// getting "connection refused".
pub(super) struct ClientPort {
    address: String,
    serves: Serves,
    acceptor: Acceptor,
    listener: Listener,
}

impl ClientPort {
    /// Metrics ports are served before the member is ready, so that an operator can see why it is not ready.
    pub(super) fn opens_early(&self) -> bool {
        self.serves == Serves::Metrics
    }

    /// Logs etcd's "serving" messages and returns the listener with its service.
    pub(super) fn open(self, router: &Router) -> (Listener, ListenerConfig<Router>) {
        let ClientPort { address, serves, acceptor, listener } = self;
        let traffic = serves.traffic();
        if serves == Serves::Metrics {
            tracing::info!(address, "serving metrics");
            return (listener, ListenerConfig { service: router.clone(), acceptor, serves });
        }
        if acceptor.accepts_plaintext() {
            tracing::info!(
                traffic,
                address,
                "serving client traffic insecurely; this is strongly discouraged!"
            );
        }
        if acceptor.is_secure() {
            tracing::info!(traffic, address, "serving client traffic securely");
        }
        (listener, ListenerConfig { service: router.clone(), acceptor, serves })
    }
}

/// Binds the client and metrics ports. An address listed as both `http` and `https` becomes one port that serves both.
///
/// # Errors
/// A port is in use.
pub(super) fn bind_client_ports(config: &Config, tls: &Tls) -> Result<Vec<ClientPort>> {
    let is_split = !config.listen_client_http_urls.is_empty();
    let traffic = if is_split { Serves::Grpc } else { Serves::All };
    let client_urls = config.listen_client_urls.iter().map(|url| (url, traffic));
    let http_urls = config.listen_client_http_urls.iter().map(|url| (url, Serves::Http));
    let metrics = config.listen_metrics_urls.iter().map(|url| (url, Serves::Metrics));
    // One group per address and kind of traffic: (URL, traffic, accepts TLS, accepts plaintext).
    let mut groups: Vec<(&ListenUrl, Serves, bool, bool)> = Vec::new();
    for (url, serves) in client_urls.chain(http_urls).chain(metrics) {
        // Do not warn about a plaintext metrics port. Having one next to TLS client ports is common, and kubeadm sets it up
        // that way.
        if serves != Serves::Metrics {
            warn_plaintext_url(url, &config.security.client, "client");
        }
        let known =
            groups.iter_mut().find(|group| group.0.address == url.address && group.1 == serves);
        let (_, _, is_secure, is_plain) = match known {
            Some(group) => group,
            None => groups.push_mut((url, serves, false, false)),
        };
        *is_secure |= url.is_tls();
        *is_plain |= !url.is_tls();
    }
    let open = |(url, serves, is_secure, is_plain): (&ListenUrl, _, _, _)| {
        let acceptor = match (&tls.client, is_secure) {
            (Some(reloader), true) => Acceptor::with_tls(reloader.clone(), is_plain),
            _ => Acceptor::plain(),
        };
        let socket = bind(url, config.socket_reuse_port).context("failed to bind a port")?;
        let listener = socket.listen().context("failed to listen")?;
        Ok(ClientPort { address: url.address.clone(), serves, acceptor, listener })
    };
    groups.into_iter().map(open).collect()
}

/// Binds a URL's address. Errors include the URL.
fn bind(url: &ListenUrl, reuse_port: bool) -> io::Result<Bound> {
    let address = match url.host_and_port() {
        Some((host, port)) => Address::Tcp(host, port),
        None => Address::Unix(&url.address),
    };
    Listener::bind(address, reuse_port).map_err(|error| {
        // `doctor` and operators search the log for etcd's words. musl has others.
        let cause = match error.kind() {
            io::ErrorKind::AddrInUse => {
                "address already in use. Stop the process that listens there, or choose another port.".to_owned()
            }
            io::ErrorKind::AddrNotAvailable => "cannot assign requested address".to_owned(),
            _ => error.to_string(),
        };
        io::Error::new(error.kind(), format!("listen {url}: {cause}"))
    })
}

/// Logs etcd's warnings for a plaintext URL that is configured together with certificates.
fn warn_plaintext_url(url: &ListenUrl, listener: &ListenerSecurity, kind: &str) {
    if url.is_tls() {
        return;
    }
    if !listener.is_empty() {
        tracing::warn!(
            url = %url,
            "scheme is http or unix while key and cert files are present; ignoring key and cert files for this {kind} url"
        );
    }
    if listener.client_cert_auth {
        tracing::warn!(
            url = %url,
            "scheme is http or unix while client cert auth is enabled; ignoring client cert auth for this {kind} url"
        );
    }
}

pub(super) fn bind_peer_ports(config: &Config, tls: &Tls) -> Result<Vec<(Bound, Acceptor)>> {
    let open = |url: &ListenUrl| {
        warn_plaintext_url(url, &config.security.peer, "peer");
        let acceptor = match &tls.peer {
            Some(reloader) if url.is_tls() => Acceptor::with_tls(reloader.clone(), false),
            _ => Acceptor::plain(),
        };
        let socket = bind(url, config.socket_reuse_port).context("failed to bind a port")?;
        Ok((socket, acceptor))
    };
    config.listen_peer_urls.iter().map(open).collect()
}

/// Raises the open file limit to the hard limit, and returns the maximum number of client connections.
///
/// # Errors
/// The limit leaves nothing for clients.
pub(super) fn connections_max() -> Result<usize> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    // Go's runtime does the same at startup. If it is not permitted, the current limit applies.
    let limit = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    };
    let limit = limit.unwrap_or(u64::MAX);
    if limit <= RESERVED_DESCRIPTORS {
        refuse!(
            "file descriptor limit of etcd process is too low; please set higher: it is {limit} and must be above \
             {RESERVED_DESCRIPTORS}"
        );
    }
    // Stay within the capacity of a semaphore. No host allows more descriptors anyway.
    Ok(usize::try_from(limit - RESERVED_DESCRIPTORS).unwrap_or(usize::MAX).min(1 << 30))
}

/// One serving thread per two cores, up to eight. The `serve` module of `quorate_http` describes these threads.
fn api_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    (cores / 2).clamp(1, 8)
}

/// Starts listening on bound ports.
///
/// # Errors
/// Another process started listening on one of them first.
pub(super) fn listen_all(bound: Vec<(Bound, Acceptor)>) -> Result<Vec<(Listener, Acceptor)>> {
    let listen = |(bound, acceptor): (Bound, Acceptor)| {
        Ok((bound.listen().context("failed to listen")?, acceptor))
    };
    bound.into_iter().map(listen).collect()
}

pub(super) fn serve_options(config: &Config, connections_max: usize) -> ServeOptions {
    let (interval, timeout) = (config.grpc_keepalive_interval, config.grpc_keepalive_timeout);
    ServeOptions {
        threads: api_threads(),
        concurrent_streams_max: config.concurrent_streams_max,
        ping_min: match config.grpc_keepalive_min_time {
            Duration::ZERO => PING_MIN_DEFAULT,
            time => time,
        },
        keepalive_interval: (!interval.is_zero() && !timeout.is_zero()).then_some(interval),
        keepalive_timeout: timeout,
        reuse_port: config.socket_reuse_port,
        connections_max,
        header_timeout: HEADER_TIMEOUT,
    }
}
