//! Diagnoses connection failures, and classifies them by the fix that they need.

use crate::config::{Config, Tls};
use crate::dial::{Connection, Dialer};
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::http_get::http_get;
use rustls::{AlertDescription, CertificateError};
use std::io;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// Why a server cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Obstacle {
    /// The host is up, but nothing listens on this port.
    ConnectionRefused,
    /// No route to the host, an unknown host name, or a connect timeout.
    NoConnection,
    /// The server accepts the connection but does not respond.
    NoAnswer,
    /// The server's certificate has expired or is not yet valid.
    CertificateExpired,
    /// The server's certificate is not signed by a trusted CA.
    CertificateUntrusted,
    /// The server's certificate is for another name.
    CertificateName,
    /// The client certificate has expired.
    OurCertificateExpired,
    /// The server rejected the client certificate, or requires one.
    OurCertificateRefused,
    /// The server requires TLS, but the client did not use it.
    SpeaksTls,
    /// The client used TLS, but the server does not support it.
    SpeaksPlain,
    /// This is a peer port, not a client port.
    PeerPort,
    /// The server is not etcd.
    NotEtcd,
    /// Any other failure. Only its message is known.
    Other,
}

/// Classifies the error of a connection attempt.
pub(crate) fn of_io(error: &io::Error) -> Obstacle {
    if let Some(tls) = tls_error(error) {
        return of_tls(tls);
    }
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Obstacle::ConnectionRefused,
        io::ErrorKind::TimedOut
        // A local firewall or route forbids the connection.
        | io::ErrorKind::PermissionDenied
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable => Obstacle::NoConnection,
        // The server closed the connection during the TLS handshake.
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => Obstacle::Other,
        // DNS resolver errors have neither a kind nor an OS error code.
        _ if error.raw_os_error().is_none() => Obstacle::NoConnection,
        _ => Obstacle::Other,
    }
}

/// The rustls error inside an I/O error.
pub(crate) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Classifies a TLS error.
pub(crate) fn of_tls(error: &rustls::Error) -> Obstacle {
    match error {
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => Obstacle::CertificateExpired,
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                Obstacle::CertificateName
            }
            _ => Obstacle::CertificateUntrusted,
        },
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateExpired => Obstacle::OurCertificateExpired,
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::CertificateRequired => Obstacle::OurCertificateRefused,
            _ => Obstacle::Other,
        },
        rustls::Error::InvalidMessage(_) => Obstacle::SpeaksPlain,
        _ => Obstacle::Other,
    }
}

/// Tests whether a connection can be opened.
///
/// # Errors
/// Why the connection failed.
pub async fn knock(config: &Config, endpoint: &str, limit: Duration) -> Result<(), Obstacle> {
    try_connect(config, endpoint, limit).await.map_err(|error| match error {
        ClientError::Connect { obstacle, .. } => obstacle,
        _ => Obstacle::Other,
    })
}

/// Like [`knock`], with the error's message.
///
/// # Errors
/// The configuration is invalid, or the connection failed.
pub async fn try_connect(config: &Config, endpoint: &str, limit: Duration) -> crate::Result<()> {
    let config = Config { dial_timeout: limit, ..config.clone() };
    let endpoint = Endpoint::parse(endpoint, &config)?;
    let dialer = Dialer::new(&endpoint, &config, b"h2")?.with_timed_lookup();
    dialer.dial().await.map(drop).map_err(|error| error.at(&endpoint.text))
}

/// Finds out why requests to `endpoint` fail, using a few separate connections and no login. Takes
/// up to three times `limit`. Returns `None` if the endpoint looks fine.
pub async fn diagnose(config: &Config, endpoint: &str, limit: Duration) -> Option<Obstacle> {
    let config = Config { dial_timeout: limit, ..config.clone() };
    let parsed = Endpoint::parse(endpoint, &config).ok()?;
    let dialer = Dialer::new(&parsed, &config, b"h2").ok()?.with_timed_lookup();
    match dialer.dial().await {
        Err(error) if error.obstacle == Obstacle::OurCertificateRefused => {
            return Some(client_certificate_failure(config.tls.as_ref()));
        }
        // A server without TLS either closes the connection or responds in plain text.
        Err(error) if matches!(error.obstacle, Obstacle::Other | Obstacle::SpeaksPlain) => {
            let plain = format!("http://{}", parsed.authority());
            let is_plain =
                parsed.secure && http_get(&config, &plain, "/version", limit).await.is_ok();
            return Some(if is_plain { Obstacle::SpeaksPlain } else { error.obstacle });
        }
        Err(error) => return Some(error.obstacle),
        // With TLS 1.3, a client certificate is rejected after the handshake. Send nothing, so that
        // the alert is not lost.
        Ok(connection) if parsed.secure => {
            if let Some(obstacle) = read_rejection(connection, limit).await {
                return Some(match obstacle {
                    Obstacle::OurCertificateRefused => {
                        client_certificate_failure(config.tls.as_ref())
                    }
                    other => other,
                });
            }
        }
        Ok(_) => {
            if speaks_tls(&parsed, &config).await {
                return Some(Obstacle::SpeaksTls);
            }
        }
    }
    check_client_port(&config, endpoint, limit).await
}

/// Determines whether the client certificate was rejected because it expired.
fn client_certificate_failure(tls: Option<&Tls>) -> Obstacle {
    let path = tls.and_then(|tls| tls.cert.as_deref());
    match path.and_then(crate::tls::expiry) {
        Some(expiry) if expiry < unix_now() => Obstacle::OurCertificateExpired,
        _ => Obstacle::OurCertificateRefused,
    }
}

fn unix_now() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs().cast_signed())
}

/// Waits for a TLS alert from the server, without sending anything.
async fn read_rejection(mut connection: Connection, limit: Duration) -> Option<Obstacle> {
    let first = tokio::time::timeout(limit.min(REJECTION_WAIT), connection.read_u8()).await;
    match first {
        Ok(Err(error)) => tls_error(&error).map(of_tls),
        Ok(Ok(_)) | Err(_) => None,
    }
}

/// How long a server may take to reject a client certificate.
const REJECTION_WAIT: Duration = Duration::from_millis(300);

async fn speaks_tls(endpoint: &Endpoint, config: &Config) -> bool {
    let secure = Endpoint { secure: true, ..endpoint.clone() };
    let tls = Tls { skip_verify: true, ..Tls::default() };
    let config = Config { tls: Some(tls), ..config.clone() };
    let Ok(dialer) = Dialer::new(&secure, &config, b"h2") else { return false };
    match dialer.dial().await {
        Ok(_) => true,
        Err(error) => error.obstacle == Obstacle::OurCertificateRefused,
    }
}

/// Returns `None` for an etcd client port. A peer port also serves HTTP, but it alone has `/members`.
async fn check_client_port(config: &Config, endpoint: &str, limit: Duration) -> Option<Obstacle> {
    match http_get(config, endpoint, "/members", limit).await {
        Ok(page) if page.status == 200 && page.text().contains("peerURLs") => {
            return Some(Obstacle::PeerPort);
        }
        Ok(_) => {}
        Err(ClientError::Http { timed_out: true, .. }) => return Some(Obstacle::NoAnswer),
        Err(_) => return Some(Obstacle::NotEtcd),
    }
    match http_get(config, endpoint, "/version", limit).await {
        Ok(page) if page.text().contains("etcdserver") => None,
        _ => Some(Obstacle::NotEtcd),
    }
}
