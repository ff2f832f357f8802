//! Calls to a URL that is a secret, such as a heartbeat or a chat webhook. No message shows more of it than the host.

use std::fmt;
use std::time::Duration;

use aws_sdk_s3::primitives::{ByteStream, SdkBody};
use hyper::{Request, Response, Uri, header};
use quorate_advice::text::printable;
use quorate_input::environment::Environment;
use quorate_net::TrustedCas;
use rustls::CertificateError;
use serde_json::{Map, Value};
use tokio::time::{Instant, timeout_at};

use super::format::{Format, Rejection};
use crate::error::{BackupError, Result};
use crate::system::http::{Http, certificate_error, root_cause};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);
/// Caps `Retry-After`, because the next notification is waiting.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 16 << 10;
const REASON_CHARS_MAX: usize = 300;
/// Shorter parts of a URL are words such as `webhook`, which error messages need.
const TOKEN_BYTES_MIN: usize = 8;

#[derive(Clone)]
pub struct Webhook {
    url: String,
    host: String,
    format: Format,
    http: Http,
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
            BackupError::configuration(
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
        Ok(Self {
            format: Format::of_host(&host),
            url,
            host,
            http: Http::new(TrustedCas::from_system(), &Environment::current())?,
        })
    }

    /// Overrides the format that the URL's host implies.
    pub fn with_format(self, format: Option<Format>) -> Self {
        Self { format: format.unwrap_or(self.format), ..self }
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Posts an event's fields, or sends a GET without them. Gives up after at most 40 seconds, and returns the last
    /// error without the URL.
    pub async fn call(&self, fields: Option<&Map<String, Value>>) -> Result<(), String> {
        let payload = fields.map(|fields| self.format.payload(fields));
        let mut n_tries = 1;
        loop {
            let Err(rejection) = self.try_once(payload.as_deref()).await else { return Ok(()) };
            match rejection.retry_after.filter(|_| n_tries < TRIES) {
                Some(pause) => tokio::time::sleep(pause.clamp(PAUSE, PAUSE_MAX)).await,
                None => return Err(self.describe(&rejection)),
            }
            n_tries += 1;
        }
    }

    async fn try_once(&self, payload: Option<&str>) -> Result<(), Rejection> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let response = timeout_at(deadline, self.send(payload)).await;
        let timed_out = |_| failed(format!("no answer within {RESPONSE_TIMEOUT:?}"));
        let (response, body) = response.map_err(timed_out)??.into_parts();
        let (body, rejection) = match payload {
            Some(_) => {
                let body = timeout_at(deadline, read(body)).await;
                let body = body.unwrap_or_default();
                let rejection = self.format.rejection(&body);
                (body, rejection)
            }
            None => (Vec::new(), None),
        };
        let reason = match (response.status.as_u16(), rejection) {
            (200..=299, rejection) => return rejection.map_or(Ok(()), Err),
            (status @ 300..=399, _) => {
                format!("answered {status}: use the URL that it redirects to")
            }
            (status, Some(Rejection { reason, .. })) => format!("answered {status}: {reason}"),
            (status, None) => match error_word(&body) {
                Some(word) => format!("answered {status}: {word}"),
                None => format!("answered {status}"),
            },
        };
        let seconds =
            response.headers.get("retry-after").and_then(|text| text.to_str().ok()?.parse().ok());
        let retry_after = Some(seconds.map_or(PAUSE, Duration::from_secs));
        Err(Rejection { retry_after, ..failed(reason) })
    }

    async fn send(&self, payload: Option<&str>) -> Result<Response<SdkBody>, Rejection> {
        let request = match payload {
            None => Request::get(&self.url).body(SdkBody::empty()),
            Some(json) => Request::post(&self.url)
                .header(header::CONTENT_TYPE, self.format.content_type())
                .header(header::CONTENT_LENGTH, json.len())
                .body(SdkBody::from(json)),
        };
        let request = request.map_err(|_| failed("the URL is not valid".into()))?;
        self.http.send(request).await.map_err(|error| match certificate_error(&error) {
            Some(cause) => {
                let advice = (*cause == CertificateError::UnknownIssuer)
                    .then_some("add its CA to the system's, or set SSL_CERT_FILE");
                Rejection { reason: root_cause(&error), advice, retry_after: None }
            }
            None => failed(root_cause(&error)),
        })
    }

    /// One printable line. A service may quote the URL or its token, so both are removed.
    fn describe(&self, Rejection { reason, advice, .. }: &Rejection) -> String {
        let after_host = self.url.split(['/', '?', '&']).skip(3);
        let values = after_host.map(|part| part.split_once('=').map_or(part, |(_, value)| value));
        let tokens = values.filter(|value| value.len() >= TOKEN_BYTES_MIN);
        let reason = tokens
            .fold(reason.replace(&self.url, "…"), |reason, token| reason.replace(token, "…"));
        let reason = String::from_iter(reason.trim().chars().take(REASON_CHARS_MAX));
        let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
        format!("{}: {}{advice}", self.host, printable(reason.as_bytes()))
    }
}

fn failed(reason: String) -> Rejection {
    Rejection { reason, advice: None, retry_after: Some(PAUSE) }
}

/// The start of a body, as far as it can be read.
async fn read(body: SdkBody) -> Vec<u8> {
    let (mut stream, mut bytes) = (ByteStream::new(body), Vec::new());
    while bytes.len() < BODY_BYTES_MAX
        && let Ok(Some(chunk)) = stream.try_next().await
    {
        bytes.extend_from_slice(&chunk);
    }
    bytes
}

/// Slack explains an error status with one word, such as `channel_is_archived`.
fn error_word(body: &[u8]) -> Option<&str> {
    let word = str::from_utf8(body).ok()?.trim();
    let is_word = word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    (is_word && !word.is_empty()).then_some(word)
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

    /// Nothing is sent.
    #[test]
    fn the_host_chooses_the_format() {
        for (url, format) in [
            ("https://hooks.slack.com/services/T0/B0/x", Format::Generic),
            ("https://oapi.dingtalk.com/robot/send?access_token=x", Format::Dingtalk),
            ("https://OAPI.dingtalk.io.:443/robot/send?access_token=x", Format::Dingtalk),
            ("https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=x", Format::Wecom),
            ("https://open.feishu.cn/open-apis/bot/v2/hook/x", Format::Feishu),
            ("https://open.larksuite.com/open-apis/bot/v2/hook/x", Format::Feishu),
            ("https://open.feishu.cn.example.com/open-apis/bot/v2/hook/x", Format::Generic),
            ("https://example.com/robot/send?to=oapi.dingtalk.com", Format::Generic),
        ] {
            let parsed: Uri = url.parse().expect(url);
            assert_eq!(Format::of_host(parsed.host().expect(url)), format, "{url}");
        }
    }
}
