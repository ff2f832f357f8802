//! Gives the AWS SDK the agent's HTTP client, and tells it which failures to retry.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use aws_smithy_runtime_api::client::connection::{CaptureSmithyConnection, ConnectionMetadata};
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use quorate_input::environment::Environment;
use quorate_net::{TrustedCas, find_cause, is_lookup_failure};
use rustls::CertificateError;

use super::aws_settings::ca_bundle_variable;
use crate::error::{Result, StoreCause};
use crate::system::http::{Http, ProxyError, certificate_error, lacks_tls, read_cas, root_cause};

pub fn http_client(ca_file: Option<&Path>) -> Result<SharedHttpClient> {
    let environment = Environment::current();
    with_bundle(&environment, ca_file, ca_bundle_variable(&environment).as_deref())
}

/// `bundle` is the AWS CLI's file of CAs, which counts only without `ca_file`.
pub(super) fn with_bundle(
    environment: &Environment,
    ca_file: Option<&Path>,
    bundle: Option<&Path>,
) -> Result<SharedHttpClient> {
    let cas = ca_file.map_or_else(|| Ok(default_cas(environment, bundle)), read_cas)?;
    let http = Http::new(cas, environment)?;
    Ok(http_client_fn(move |settings, _| {
        SharedHttpConnector::new(Connector { http: http.clone(), timeout: settings.read_timeout() })
    }))
}

/// The bundle may be meant for another program or store, so it never takes the system's CAs away.
fn default_cas(environment: &Environment, bundle: Option<&Path>) -> TrustedCas {
    match bundle.map(read_cas) {
        Some(Ok(cas)) => return cas.with_system(environment),
        Some(Err(error)) => {
            tracing::warn!(%error, "ignoring AWS_CA_BUNDLE or the profile's ca_bundle")
        }
        None => {}
    }
    TrustedCas::from_system_in(environment)
}

#[derive(Debug)]
struct Connector {
    http: Http,
    /// The SDK sets this for a metadata service, which most hosts do not have.
    timeout: Option<Duration>,
}

impl HttpConnector for Connector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let response = send(self.http.clone(), request);
        let Some(timeout) = self.timeout else { return HttpConnectorFuture::new(response) };
        HttpConnectorFuture::new(async move {
            let timed = tokio::time::timeout(timeout, response).await;
            timed.map_err(|elapsed| ConnectorError::timeout(elapsed.into()))?
        })
    }
}

async fn send(http: Http, request: HttpRequest) -> Result<HttpResponse, ConnectorError> {
    let mut request =
        request.try_into_http1x().map_err(|error| ConnectorError::user(error.into()))?;
    let connection = capture_connection(&mut request);
    if let Some(capture) = request.extensions().get::<CaptureSmithyConnection>() {
        capture.set_connection_retriever(move || metadata(connection.clone()));
    }
    let response = http.send(request).await.map_err(|error| {
        let is_ours = find_cause(&error).is_some_and(hyper::Error::is_user);
        // The SDK retries only I/O errors.
        match is_ours || certificate_error(&error).is_some() || lacks_tls(&error) {
            true => ConnectorError::other(error.into(), None),
            false => ConnectorError::io(error.into()),
        }
    })?;
    response.try_into().map_err(|error| ConnectorError::other(Box::new(error), None))
}

/// Lets the SDK give up a connection after a server error, so that its retry can reach another server.
fn metadata(connection: CaptureConnection) -> Option<ConnectionMetadata> {
    let is_proxied = connection.connection_metadata().as_ref()?.is_proxied();
    let poison = move || connection.connection_metadata().iter().for_each(|it| it.poison());
    Some(ConnectionMetadata::builder().proxied(is_proxied).poison_fn(poison).build())
}

/// The cause of a failed connection, if it has its own remedy.
pub(super) fn cause_of(error: &(dyn Error + 'static)) -> Option<StoreCause> {
    use CertificateError as C;
    match certificate_error(error) {
        Some(
            C::Expired | C::ExpiredContext { .. } | C::NotValidYet | C::NotValidYetContext { .. },
        ) => Some(StoreCause::CertificateExpired),
        Some(C::NotValidForName | C::NotValidForNameContext { .. }) => {
            Some(StoreCause::CertificateName)
        }
        Some(C::UnknownIssuer | C::BadSignature) => Some(StoreCause::CertificateUntrusted),
        Some(_) => Some(StoreCause::CertificateInvalid),
        None if find_cause::<ProxyError>(error).is_some() => Some(StoreCause::Proxy),
        None if lacks_tls(error) => Some(StoreCause::NoTls),
        None => is_lookup_failure(&root_cause(error)).then_some(StoreCause::Unresolved),
    }
}
