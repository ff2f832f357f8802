//! Connections to stores, webhooks and the Kubernetes API, directly or through the proxy that the environment names.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use aws_sdk_s3::primitives::SdkBody;
use futures::future::{BoxFuture, TryFutureExt};
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::http::uri::Scheme;
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy::Error as RequestError;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use quorate_input::environment::Environment;
use quorate_net::{
    BoxError, Duplex, HttpClient, HttpConnection, ServerTrust, TrustedCas, connect_any,
    describe_handshake_error, find_cause, http_client, lookup_host_within,
};
use rustls::CertificateError;
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower::ServiceExt;

use super::no_proxy::NoProxy;
use crate::error::{BackupError, Result};

/// Some firewalls reject a request without one.
const DEFAULT_USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));
/// The limit for each step of a connection attempt, after the lookup.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A dead name server costs 5 s for each search domain.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone)]
pub struct Http {
    client: HttpClient<SdkBody>,
    dialer: Arc<Dialer>,
}

impl Http {
    /// Honours `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.
    pub fn new(cas: TrustedCas, environment: &Environment) -> Result<Self> {
        let variable = |name: &str| {
            let value = environment.var(name).or_else(|| environment.var(&name.to_lowercase()));
            value.unwrap_or_default()
        };
        let proxies = Matcher::builder()
            .all(variable("ALL_PROXY"))
            .http(variable("HTTP_PROXY"))
            .https(variable("HTTPS_PROXY"))
            .no(variable("NO_PROXY"));
        // In a CGI program, a request's header can set HTTP_PROXY.
        if environment.var_os("REQUEST_METHOD").is_some() {
            return Self::direct(cas);
        }
        Self::with_proxies(cas, proxies.build(), NoProxy::of(environment))
    }

    /// For a server inside the cluster, which a proxy for the store cannot reach.
    pub fn direct(cas: TrustedCas) -> Result<Self> {
        Self::with_proxies(cas, Matcher::builder().build(), NoProxy::default())
    }

    fn with_proxies(cas: TrustedCas, proxies: Matcher, no_proxy: NoProxy) -> Result<Self> {
        let mut config = ServerTrust::verifying(cas).client_config(None).map_err(|error| {
            BackupError::system(format!("cannot set up TLS: {error}"), "Report this as a bug.")
        })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let dialer = Arc::new(Dialer { tls: Arc::new(config).into(), proxies, no_proxy });
        Ok(Self {
            dialer: dialer.clone(),
            client: http_client(move |uri| dialer.clone().dial(uri)),
        })
    }

    pub async fn send(
        &self,
        mut request: Request<SdkBody>,
    ) -> Result<Response<SdkBody>, RequestError> {
        request
            .headers_mut()
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(DEFAULT_USER_AGENT));
        // In a tunnel, the proxy's password would reach the server.
        if !is_https(request.uri())
            && let Some(proxy) = self.dialer.proxy_for(request.uri())
            && let Some(credentials) = proxy.basic_auth()
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        Ok(self.client.request(request).await?.map(SdkBody::from_body_1_x))
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}

struct Dialer {
    tls: TlsConnector,
    proxies: Matcher,
    no_proxy: NoProxy,
}

impl Dialer {
    fn proxy_for(&self, server: &Uri) -> Option<Intercept> {
        self.proxies.intercept(server).filter(|_| !self.no_proxy.includes(server))
    }

    async fn dial(self: Arc<Self>, server: Uri) -> Result<HttpConnection, BoxError> {
        let Some(proxy) = self.proxy_for(&server) else {
            return Ok(HttpConnection::new(self.connect(&server).await?));
        };
        let stream = self.connect(proxy.uri()).await.map_err(ProxyError)?;
        if !is_https(&server) {
            return Ok(HttpConnection::to_proxy(stream));
        }
        let tunnel = timeout(CONNECT_TIMEOUT, open_tunnel(stream, &proxy, server.clone())).await;
        let stream = tunnel.unwrap_or_else(|_| Err("no response".into())).map_err(ProxyError)?;
        Ok(HttpConnection::new(self.secure(&server, stream).await?))
    }

    async fn connect(&self, to: &Uri) -> Result<Box<dyn Duplex>, BoxError> {
        let default_port = match to.scheme_str().unwrap_or_default() {
            "https" => 443,
            "http" => 80,
            other => return Err(format!("the scheme {other} is not supported").into()),
        };
        let port = to.port_u16().unwrap_or(default_port);
        let addresses = lookup_host_within(host_of(to), port, LOOKUP_TIMEOUT).await?;
        let stream = Box::new(connect_any(&addresses, None, CONNECT_TIMEOUT).await?);
        // Otherwise the kernel can accept megabytes at once, and a slow upload looks stalled. Not every sandbox has the option.
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(&*stream).set_tcp_notsent_lowat(128 << 10).ok();
        if is_https(to) { self.secure(to, stream).await } else { Ok(stream) }
    }

    async fn secure(&self, to: &Uri, stream: Box<dyn Duplex>) -> Result<Box<dyn Duplex>, BoxError> {
        let handshake = self.tls.connect(ServerName::try_from(host_of(to).to_owned())?, stream);
        let stream = timeout(CONNECT_TIMEOUT, handshake).await;
        Ok(Box::new(stream.map_err(|_| "TLS handshake timed out")?.map_err(HandshakeError)?))
    }
}

/// Sends `CONNECT` on a connection to the proxy.
fn open_tunnel(
    stream: Box<dyn Duplex>,
    proxy: &Intercept,
    server: Uri,
) -> BoxFuture<'static, Result<Box<dyn Duplex>, BoxError>> {
    let mut stream = Some(TokioIo::new(stream));
    let connected = tower::service_fn(move |_: Uri| {
        std::future::ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connected);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    Box::pin(tunnel.oneshot(server).map_ok(TokioIo::into_inner).err_into())
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme() == Some(&Scheme::HTTPS)
}

fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use the proxy")]
pub struct ProxyError(#[source] BoxError);

#[derive(Debug, thiserror::Error)]
#[error("{}", describe_handshake_error(.0))]
struct HandshakeError(io::Error);

/// Why a certificate was rejected, if that is the cause of `error`. Another attempt would get the same certificate.
pub fn certificate_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a CertificateError> {
    match tls_error(error)? {
        rustls::Error::InvalidCertificate(cause) => Some(cause),
        _ => None,
    }
}

/// Whether the server has answered the handshake in plain text.
pub fn lacks_tls(error: &(dyn Error + 'static)) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidMessage(_)))
}

fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    find_cause::<HandshakeError>(error)?.0.get_ref()?.downcast_ref()
}

/// The innermost error's message. The outer errors say only that a request has failed.
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    let cause = quorate_net::causes(error).last().unwrap_or(error);
    match find_cause::<ProxyError>(error) {
        Some(proxy) => format!("{proxy}: {cause}"),
        None => cause.to_string(),
    }
}

pub fn read_cas(file: &Path) -> Result<TrustedCas> {
    let pem = std::fs::read(file).map_err(BackupError::io("read", file))?;
    TrustedCas::from_pem(&pem).map_err(|error| {
        BackupError::configuration(
            format!("certificate authorities in {} are not usable: {error}", file.display()),
            "Use a complete PEM file with at least one certificate.",
        )
    })
}
