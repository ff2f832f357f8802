//! A dead man's switch: a URL that is called after each successful backup, so that a monitor can alert when the calls stop. The URL
//! is a secret, so messages show only its host.

use crate::error::Result;
use crate::notify::webhook::Webhook;

#[derive(Clone, Debug)]
pub struct Heartbeat(Webhook);

impl Heartbeat {
    /// Checks the URL without calling it. Errors never contain the URL.
    pub fn new(url: &str) -> Result<Self> {
        Webhook::new("heartbeat", url).map(Self)
    }

    /// Gives up after 20 seconds, and returns the last error without the URL.
    pub async fn beat(&self) -> Result<(), String> {
        self.0.call(None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invalid URLs are rejected, and no message contains the secret.
    #[test]
    fn the_url_is_never_shown() {
        for url in ["ftp://host/s3cret", "s3cret", "https://", "https://me:s3cret@host/"] {
            let error = Heartbeat::new(url).expect_err(url);
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{error}");
        }
        let heartbeat = Heartbeat::new(" https://hc.example.com/s3cret\r\n").expect("a URL");
        assert_eq!(format!("{heartbeat:?}"), "Heartbeat(hc.example.com)");
    }
}
