//! Calls to a URL that is a secret, such as a heartbeat or a chat webhook. No message shows more of it than the host.

use std::fmt;
use std::time::Duration;

use aws_sdk_s3::primitives::SdkBody;
use aws_smithy_runtime_api::client::http::{HttpConnector, SharedHttpConnector};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use axum::http::{Request, Uri, header};

use crate::error::{AgentError, Result};
use crate::system::http::{connector, root_cause};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Webhook {
    url: String,
    host: String,
    connector: SharedHttpConnector,
}

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host)
    }
}

impl Webhook {
    /// Checks the URL without calling it. `purpose` names it in errors.
    pub fn new(purpose: &str, url: &str) -> Result<Self> {
        let url = quorate_input::tidy(url).value.to_owned();
        let invalid = |what: &str| {
            AgentError::configuration(
                format!("the {purpose} URL {what}"),
                "Use the complete URL, for example https://host/path.",
            )
        };
        let parsed: Uri = url.parse().map_err(|_| invalid("is not a valid URL"))?;
        if !matches!(parsed.scheme_str(), Some("http" | "https")) {
            return Err(invalid("begins with neither https:// nor http://"));
        }
        if parsed.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err(invalid("contains credentials, which are not supported"));
        }
        let host = parsed.host().ok_or_else(|| invalid("has no host"))?.to_owned();
        Ok(Self { url, host, connector: connector(None)? })
    }

    /// Posts `json`, or sends a GET without it. Gives up after 20 seconds, and returns the last error without the URL.
    pub async fn call(&self, json: Option<&str>) -> Result<(), String> {
        let mut n_tries = 1;
        loop {
            let error = match tokio::time::timeout(RESPONSE_TIMEOUT, self.send(json)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error,
                Err(_) => format!("no answer within {RESPONSE_TIMEOUT:?}"),
            };
            if n_tries == TRIES {
                return Err(format!("{}: {}", self.host, error.replace(&self.url, "…")));
            }
            n_tries += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn send(&self, json: Option<&str>) -> Result<(), String> {
        let request = match json {
            None => Request::get(&self.url).body(SdkBody::empty()),
            Some(json) => Request::post(&self.url)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::CONTENT_LENGTH, json.len())
                .body(SdkBody::from(json)),
        };
        let request = request.ok().and_then(|request| HttpRequest::try_from(request).ok());
        let request = request.ok_or("the URL is not valid")?;
        let answer = self.connector.call(request).await.map_err(|error| root_cause(&error))?;
        match answer.status().as_u16() {
            200..=299 => Ok(()),
            status @ 300..=399 => {
                Err(format!("answered {status}: use the URL that it redirects to"))
            }
            status => Err(format!("answered {status}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invalid URLs are rejected, and no message contains the secret.
    #[test]
    fn the_url_is_never_shown() {
        for url in ["ftp://host/s3cret", "s3cret", "https://", "https://me:s3cret@host/"] {
            let error = Webhook::new("heartbeat", url).expect_err(url);
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{error}");
        }
        let heartbeat =
            Webhook::new("heartbeat", " https://hc.example.com/s3cret\r\n").expect("a URL");
        assert_eq!(format!("{heartbeat:?}"), "hc.example.com");
    }
}
