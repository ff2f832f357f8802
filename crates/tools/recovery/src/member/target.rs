//! A member of the new cluster.

use quorate_control::MemberSetup;
use quorate_net::is_loopback;
use serde::{Deserialize, Serialize};

use crate::error::RecoveryError;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTarget {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Required by every step that connects to the member.
    pub client_url: Option<String>,
}

impl MemberTarget {
    pub fn of(member: &MemberSetup) -> Self {
        Self {
            name: member.name().to_owned(),
            peer_urls: member.installation.peer_urls.clone(),
            client_url: member.client_url().cloned(),
        }
    }

    /// The client URL. If that is not known, an empty one, to which no connection succeeds.
    pub fn endpoint(&self) -> &str {
        self.client_url.as_deref().unwrap_or_default()
    }

    /// Ignores the order.
    pub fn has_peer_urls(&self, urls: &[String]) -> bool {
        self.peer_urls.len() == urls.len() && urls.iter().all(|url| self.peer_urls.contains(url))
    }

    pub fn shares_peer_url(&self, urls: &[String]) -> bool {
        urls.iter().any(|url| self.peer_urls.contains(url))
    }

    /// True if other hosts cannot reach it, as with a package's default settings.
    pub fn is_local_only(&self) -> bool {
        self.peer_urls.iter().all(|url| is_loopback(url))
    }

    /// The error for a member that [is local only](Self::is_local_only).
    pub fn unreachable(&self) -> RecoveryError {
        RecoveryError::refused(
            format!("other hosts cannot reach {} at {}", self.name, self.peer_urls.join(",")),
            "Set its listen and advertise URLs, for peers and for clients, to the host's address.",
        )
    }

    pub fn is_same_member(&self, other: &Self) -> bool {
        self.name == other.name && self.has_peer_urls(&other.peer_urls)
    }

    /// The error for an attempt to change a member that is already part of the new cluster.
    pub fn has_joined(name: &str, peer_urls: &[String]) -> RecoveryError {
        let pairs: Vec<_> = peer_urls.iter().map(|url| format!("{name}={url}")).collect();
        RecoveryError::refused(
            format!("cannot change {name} or leave it out: it is already part of the new cluster"),
            format!(
                "Keep {} in --initial-cluster and replace the member after the recovery, or start over with --undo.",
                pairs.join(",")
            ),
        )
    }
}
