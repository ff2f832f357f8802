//! Why a server cannot be talked to: the kinds that need different remedies, told apart by what network and TLS say.

use crate::config::{Config, Tls};
use crate::dial::{Connection, Dialer};
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::http_get::http_get;
use rustls::{AlertDescription, CertificateError};
use std::io;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// What stands between us and a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Obstacle {
    /// The machine answers: nobody listens on this port.
    ConnectionRefused,
    /// No connection: no route, no such name, or silence.
    NoConnection,
    /// The connection is taken, and then nothing comes.
    NoAnswer,
    /// The server's certificate has ended, or has not begun.
    CertificateExpired,
    /// The server's certificate is signed by nobody we trust.
    CertificateUntrusted,
    /// The server's certificate is for another name.
    CertificateName,
    /// Our own certificate has ended.
    OurCertificateExpired,
    /// The server wants another client certificate than ours, or one at all.
    OurCertificateRefused,
    /// The server speaks TLS and was asked without it.
    SpeaksTls,
    /// The server speaks no TLS and was asked with it.
    SpeaksPlain,
    /// Members talk to each other on this port; clients have another one.
    PeerPort,
    /// Something else answers.
    NotEtcd,
    /// Another failure; its text is all that is known.
    Other,
}

/// By the error of a connection attempt.
pub(crate) fn of_io(error: &io::Error) -> Obstacle {
    if let Some(tls) = tls_error(error) {
        return of_tls(tls);
    }
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Obstacle::ConnectionRefused,
        io::ErrorKind::TimedOut
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable => Obstacle::NoConnection,
        // The server has closed the connection under the TLS handshake.
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => Obstacle::Other,
        // The resolver's errors have neither a kind nor a number.
        _ if error.raw_os_error().is_none() => Obstacle::NoConnection,
        _ => Obstacle::Other,
    }
}

/// The error of rustls inside an I/O error.
pub(crate) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// By the error of a TLS connection.
pub(crate) fn of_tls(error: &rustls::Error) -> Obstacle {
    match error {
        rustls::Error::InvalidCertificate(wrong) => match wrong {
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

/// Opens a connection and closes it again.
///
/// # Errors
/// What stands in the way.
pub async fn knock(config: &Config, endpoint: &str, limit: Duration) -> Result<(), Obstacle> {
    let config = Config { dial_timeout: limit, ..config.clone() };
    let endpoint = Endpoint::parse(endpoint, &config).map_err(|_| Obstacle::Other)?;
    let dialer = Dialer::new(&endpoint, &config, b"h2").map_err(|_| Obstacle::Other)?;
    dialer.dial().await.map(drop).map_err(|error| error.obstacle)
}

/// Looks for the reason why calls to `endpoint` fail, with a few connections of its own and no request that needs a login.
/// Takes up to three times `limit`. `None` means that there is none: it speaks as a client expects it.
pub async fn diagnose(config: &Config, endpoint: &str, limit: Duration) -> Option<Obstacle> {
    let config = Config { dial_timeout: limit, ..config.clone() };
    let parsed = Endpoint::parse(endpoint, &config).ok()?;
    let dialer = Dialer::new(&parsed, &config, b"h2").ok()?;
    match dialer.dial().await {
        Err(error) if error.obstacle == Obstacle::OurCertificateRefused => {
            return Some(ours(config.tls.as_ref()));
        }
        // A server without TLS hangs up on a handshake, or answers it in its own words.
        Err(error) if matches!(error.obstacle, Obstacle::Other | Obstacle::SpeaksPlain) => {
            let plain = format!("http://{}", parsed.authority());
            let speaks =
                parsed.secure && http_get(&config, &plain, "/version", limit).await.is_ok();
            return Some(if speaks { Obstacle::SpeaksPlain } else { error.obstacle });
        }
        Err(error) => return Some(error.obstacle),
        // With TLS 1.3 the server refuses our certificate only now; nothing is sent, so its word is not lost.
        Ok(connection) if parsed.secure => {
            if let Some(obstacle) = refusal(connection, limit).await {
                return Some(match obstacle {
                    Obstacle::OurCertificateRefused => ours(config.tls.as_ref()),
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
    speaks_http(&config, endpoint, limit).await
}

/// Our certificate is refused: because it has ended?
fn ours(tls: Option<&Tls>) -> Obstacle {
    let path = tls.and_then(|tls| tls.cert.as_deref());
    match path.and_then(crate::tls::ends) {
        Some(ends) if ends < unix_now() => Obstacle::OurCertificateExpired,
        _ => Obstacle::OurCertificateRefused,
    }
}

fn unix_now() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs().cast_signed())
}

/// What the server says against us before we have said anything.
async fn refusal(mut connection: Connection, limit: Duration) -> Option<Obstacle> {
    let first = tokio::time::timeout(limit.min(REFUSAL_WAIT), connection.read_u8()).await;
    match first {
        Ok(Err(error)) => tls_error(&error).map(of_tls),
        Ok(Ok(_)) | Err(_) => None,
    }
}

/// How long a server may take to refuse a client certificate.
const REFUSAL_WAIT: Duration = Duration::from_millis(300);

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

/// Both ports of a member answer HTTP; only that of the members lists them.
async fn speaks_http(config: &Config, endpoint: &str, limit: Duration) -> Option<Obstacle> {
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
