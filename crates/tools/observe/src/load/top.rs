//! The request statistics that Quorate serves at `/quorate/load`: top clients and prefixes, and the slowest requests.
//!
//! Names and keys in it are chosen by clients. Escape them with [`printable`] before they are displayed.

use std::time::Duration;

use quorate_client::{Client, HttpEndpoint};
use serde::{Deserialize, Serialize};

use quorate_advice::text::printable;

/// The statistics of one member. Each list holds only the heaviest entries.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Top {
    /// The time that the counts cover.
    pub window_seconds: f64,
    pub clients: Vec<Usage>,
    pub prefixes: Vec<Usage>,
    /// By client, method and prefix together.
    pub flows: Vec<Usage>,
    /// Exact totals.
    pub methods: Vec<Usage>,
    pub slowest: Vec<SlowRequest>,
    pub slow_watchers: Vec<SlowWatcher>,
}

/// Who sent a request. The fields are empty in lists that are not grouped by client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// The IP address, or `unix` for a Unix socket.
    pub address: String,
    /// The source port of a recent request.
    pub port: Option<u16>,
    /// The authenticated user or the certificate's common name, if there is one.
    pub user: String,
}

/// The requests of a client, prefix or method. The counts are never too high.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub client: Source,
    pub method: String,
    pub prefix: String,
    pub requests: u64,
    pub errors: u64,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// At most this many further requests were not counted.
    pub max_missed_requests: u64,
    /// At most this many further bytes were not counted.
    pub max_missed_bytes: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    pub client: Source,
    pub method: String,
    /// The start of the key.
    pub key: String,
    pub seconds: f64,
    pub age_seconds: u64,
    pub response_bytes: u64,
    pub failed: bool,
}

/// A watch stream whose client does not keep up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowWatcher {
    pub client: Source,
    /// The prefix that the stream's watchers have in common.
    pub prefix: String,
    pub queued_messages: u64,
}

impl Source {
    /// `user@address` or the address alone, escaped for display.
    pub fn label(&self) -> String {
        let separator = if self.user.is_empty() { "" } else { "@" };
        printable(format!("{}{separator}{}", self.user, self.address).as_bytes())
    }
}

impl Top {
    /// Reads a member's statistics with the credentials of `auth_client`. The error is a lower-case reason.
    pub(crate) async fn fetch(
        pages: &HttpEndpoint,
        auth_client: &Client,
        timeout: Duration,
    ) -> Result<Self, String> {
        let page = pages.get_as(auth_client, "/quorate/load", timeout).await;
        let page = page.map_err(|error| error.message())?;
        match page.status {
            200 => serde_json::from_slice(&page.body)
                .map_err(|error| format!("invalid response from /quorate/load: {error}")),
            401 | 403 => Err("only root may read them; pass --user root".into()),
            404 => Err("the member does not serve /quorate/load on this port".into()),
            status => Err(format!("GET /quorate/load returned HTTP {status}")),
        }
    }
}
