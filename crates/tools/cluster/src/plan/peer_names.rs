//! Checks that the host names in a member's new peer URLs resolve. A mistyped name cuts the member off from its peers.
//!
//! It needs DNS, so it is not part of [`super::plan`], which only reads a snapshot.

use std::time::Duration;

use futures::future::join_all;
use quorate_net::{MemberUrl, lookup_host_within};

use super::{Check, Verdict};
use quorate_advice::text::printable;
use quorate_observe::{ClusterSnapshot, MemberId};

/// Enough for a second name server, if the first is down.
const LOOKUP_LIMIT: Duration = Duration::from_secs(8);

/// `None` if every name in `peer_urls` resolves from this host.
pub async fn unresolved_peer_name(
    cluster: &ClusterSnapshot,
    id: MemberId,
    peer_urls: &[String],
) -> Option<Check> {
    let name = unresolved(host_names(peer_urls)).await.into_iter().next()?;
    let known = names_in_use(cluster, id);
    let n_known = known.len();
    let n_unresolved = unresolved(known).await.len();
    Some(judge(&name, n_known, n_unresolved))
}

/// If none of the names in use resolves, this host is outside the members' network, as with containers, and cannot tell.
fn judge(name: &str, n_known: usize, n_unresolved: usize) -> Check {
    let name = printable(name.as_bytes());
    let (found, verdict) = if n_known > 0 && n_unresolved == n_known {
        (
            format!("{name} cannot be checked: the members' names do not resolve on this host"),
            Verdict::Warns,
        )
    } else {
        (
            format!(
                "{name} does not resolve: correct the name, or add it to DNS or /etc/hosts first"
            ),
            Verdict::Blocks,
        )
    };
    Check::new("peer host names resolve", found, false, verdict)
}

/// The other members' names. The member's own may be the very mistake to correct, so it counts only if it is alone.
fn names_in_use(cluster: &ClusterSnapshot, id: MemberId) -> Vec<String> {
    let is_alone = cluster.members.len() == 1;
    let members = cluster.members.iter().filter(|member| is_alone || member.id != id);
    members.flat_map(|member| host_names(&member.peer_urls)).collect()
}

fn host_names(urls: &[String]) -> Vec<String> {
    let urls = urls.iter().map(|url| MemberUrl::new(url));
    let named = urls.filter(|url| !url.is_unix() && url.ip().is_none());
    named.map(|url| url.host.to_owned()).collect()
}

async fn unresolved(names: Vec<String>) -> Vec<String> {
    join_all(names.into_iter().map(unless_resolved)).await.into_iter().flatten().collect()
}

async fn unless_resolved(name: String) -> Option<String> {
    let is_missing = lookup_host_within(&name, 0, LOOKUP_LIMIT).await.is_err();
    is_missing.then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples::{self, IDS};

    #[test]
    fn a_name_is_rejected_unless_no_members_name_resolves() {
        let verdict = |n_known, n_unresolved| judge("etcd9", n_known, n_unresolved).verdict;
        assert_eq!([verdict(0, 0), verdict(2, 0), verdict(2, 1)], [Verdict::Blocks; 3]);
        assert_eq!(verdict(2, 2), Verdict::Warns);
    }

    #[test]
    fn a_members_own_name_counts_only_if_it_is_alone() {
        let mut cluster = samples::healthy();
        cluster.members[0].peer_urls = vec!["http://etcd1:2380".into(), "unix://peer:1".into()];
        assert!(names_in_use(&cluster, IDS[0]).is_empty());
        assert_eq!(names_in_use(&cluster, IDS[1]), ["etcd1"]);
        cluster.members.truncate(1);
        assert_eq!(names_in_use(&cluster, IDS[0]), ["etcd1"]);
    }
}
