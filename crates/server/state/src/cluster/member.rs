//! A member's representations in rows, log entries and client responses. `etcd-files` defines its JSON form.

use bytes::Bytes;
use quorate_etcd_files::datadir::ListenUrl;
use quorate_etcd_files::rows;
pub use quorate_etcd_files::rows::Member;
use quorate_proto::etcdserverpb;
use serde::{Deserialize, Serialize};

/// Row key in the `members` keyspaces: lower-case hex without leading zeros.
pub fn member_row_key(id: u64) -> Bytes {
    rows::member_key(id).into_bytes().into()
}

/// True once the member has published its name.
pub fn is_started(member: &Member) -> bool {
    !member.name.is_empty()
}

/// Converts a member for a client response.
pub fn to_wire(member: &Member) -> etcdserverpb::Member {
    etcdserverpb::Member {
        id: member.id,
        name: member.name.clone(),
        peer_ur_ls: member.peer_urls.clone(),
        client_ur_ls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}

/// Context of a configuration change: the member, and whether a learner is being promoted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfChangeContext {
    /// The member that is added or changed.
    #[serde(flatten)]
    pub member: Member,
    /// The change turns a learner into a voter.
    #[serde(rename = "isPromote", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_promote: bool,
}

/// Whether there is at least one URL, and all are valid. Unlike in a flag, an IPv6 address needs its brackets.
pub fn peer_urls_are_valid(urls: &[String]) -> bool {
    let is_unambiguous = |url: ListenUrl| {
        url.address.starts_with('[')
            || url.host_and_port().is_none_or(|(host, _)| !host.contains(':'))
    };
    !urls.is_empty() && urls.iter().all(|url| ListenUrl::parse(url).is_ok_and(is_unambiguous))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A promotion's `isPromote` flag is at the same level as the member's fields.
    #[test]
    fn promotion_context_is_flat() {
        let text = r#"{"id":7,"peerURLs":null,"isPromote":true}"#;
        let context: ConfChangeContext = serde_json::from_str(text).unwrap();
        assert!(context.is_promote);
        assert_eq!(context.member.id, 7);
    }

    /// URLs with a path, without a port or with another scheme are rejected.
    #[test]
    fn invalid_peer_urls_are_rejected() {
        for bad in ["", "127.0.0.1:2380", "http://h", "http://h:1/x", "ftp://h:1", "http://h:p"] {
            assert!(!peer_urls_are_valid(&[bad.to_owned()]), "{bad}");
        }
        assert!(!peer_urls_are_valid(&[]));
        assert!(!peer_urls_are_valid(&["http://fd00::1:2".to_owned()]));
        for good in ["http://127.0.0.1:2380", "https://[::1]:1", "unix://localhost:20000"] {
            assert!(peer_urls_are_valid(&[good.to_owned()]), "{good}");
        }
    }
}
