//! The HTTP(S) connector. It trusts the system's CAs or a CA file, and honours `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and
//! `NO_PROXY`.

use std::path::Path;
use std::time::Duration;

use aws_smithy_http_client::Connector;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_runtime_api::client::http::{HttpConnectorSettings, SharedHttpConnector};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustls::RootCertStore;

use crate::error::{AgentError, Result};

/// Timeout of one connection attempt.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub fn connector(ca_file: Option<&Path>) -> Result<SharedHttpConnector> {
    build(ca_file, ProxyConfig::from_env())
}

/// For a server inside the cluster, which a proxy for the store cannot reach.
pub fn direct_connector(ca_file: &Path) -> Result<SharedHttpConnector> {
    build(Some(ca_file), ProxyConfig::disabled())
}

/// The innermost error's message. The connector's outer errors say only that a request has failed.
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn build(ca_file: Option<&Path>, proxy: ProxyConfig) -> Result<SharedHttpConnector> {
    let context = match ca_file {
        Some(path) => tls_context(path)?,
        None => TlsContext::default(),
    };
    let settings = HttpConnectorSettings::builder().connect_timeout(CONNECT_TIMEOUT).build();
    let connector = Connector::builder()
        .connector_settings(settings)
        .proxy_config(proxy)
        .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
        .tls_context(context)
        .build();
    Ok(SharedHttpConnector::new(connector))
}

fn tls_context(ca_file: &Path) -> Result<TlsContext> {
    let unusable = |error: String| {
        AgentError::configuration(
            format!("certificate authorities in {} are not usable: {error}", ca_file.display()),
            "Use a complete PEM file with at least one certificate.",
        )
    };
    let text = std::fs::read(ca_file).map_err(AgentError::io("read", ca_file))?;
    let mut trust = TrustStore::empty();
    // The SDK panics on anything that it cannot parse, so it only gets certificates that rustls has accepted.
    for certificate in quorate_host::certificates(&text).map_err(unusable)? {
        let encoded = BASE64.encode(&certificate);
        RootCertStore::empty().add(certificate).map_err(|error| unusable(error.to_string()))?;
        let pem = format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n");
        trust = trust.with_pem_certificate(pem);
    }
    let context = TlsContext::builder().with_trust_store(trust).build();
    context.map_err(|error| unusable(error.to_string()))
}
