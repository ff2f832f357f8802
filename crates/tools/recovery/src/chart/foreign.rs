//! Recognises data that was not written for this pod, such as a copy from another namespace or the
//! volume of another chart.
//!
//! A server takes its peers from its data. On a copy, it would therefore join the original's Raft
//! group, as a second instance of one of its members.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_etcd_files::datadir::{FIRST_TERM, TailPolicy};
use quorate_storage::{StoppedError, StoppedMember};

use super::{Pod, Release};

const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a pod must not start on its data.
#[derive(Clone, Debug, PartialEq, Eq, strum::Display)]
pub enum Foreign {
    /// The data's member has this peer URL, which is not the pod's.
    #[strum(to_string = "belongs to the member at {0}")]
    PeerUrl(String),
    /// This server wrote the data, and the release runs the other one. Quorate would convert etcd's
    /// files, and etcd cannot read Quorate's.
    #[strum(to_string = "was written with server={0}")]
    Server(&'static str),
}

impl Foreign {
    /// `None` for the pod's own data. Reads the whole log, so the server should not be running.
    pub fn of(pod: &Pod) -> Result<Option<Self>, StoppedError> {
        let data_dir = pod.data_dir();
        // Quorate was interrupted between the two renames that convert this pod's restored data.
        if !data_dir.member().exists() {
            return Ok(None);
        }
        let stopped = StoppedMember::new(data_dir.root(), None, Some(LOCK_TIMEOUT));
        let member = stopped.ignoring_lock().salvage_outline()?;
        let files = member.salvage.survivor();
        let members = files.membership_with_pending(TailPolicy::KeepTail)?.members.into_iter();
        let members = members.map(|(id, member)| (id, member.peer_urls)).collect();
        let id = files.replay().metadata.node_id;
        let url = other_url(&members, id, &pod.release, pod.ordinal);
        // Restored data is in etcd's format for both servers, and has not had an election yet.
        let has_run = files.log_end().0 > FIRST_TERM;
        let writer = if member.is_quorate { Some("quorate") } else { has_run.then_some("etcd") };
        let writer = writer.filter(|writer| pod.server.as_ref().is_some_and(|own| own != writer));
        Ok(url.map(Self::PeerUrl).or(writer.map(Self::Server)))
    }

    /// Whether the data comes from other pods than this release's, which may still be running.
    pub fn is_copy(&self, release: &Release) -> bool {
        let domain = |url| quorate_net::host_of(url).split_once('.').map(|(_, domain)| domain);
        matches!(self, Self::PeerUrl(url) if domain(url) != Some(&release.domain))
    }
}

/// The peer URL of the member `id`, unless it is the pod's. The data of a member that was removed,
/// or that has only begun to join, does not list that member. The others then show where it is from.
fn other_url(
    members: &BTreeMap<u64, Vec<String>>,
    id: Option<u64>,
    release: &Release,
    ordinal: u32,
) -> Option<String> {
    match id.and_then(|id| members.get(&id)) {
        Some(urls) => urls.first().filter(|_| !urls.contains(&release.peer_url(ordinal))).cloned(),
        None if members.values().any(|urls| release.ordinal_of(urls).is_some()) => None,
        None => members.values().flatten().next().cloned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_list_shows_whose_data_it_is() {
        let release = Release::example();
        let (own, sibling) = (&*release.peer_url(0), &*release.peer_url(1));
        let (plain, elsewhere) = (&*own.replace("https", "http"), &*own.replace("apps", "prod"));
        // The data is that of member 0. A result is the URL, and whether it makes the data a copy.
        for (case, members, expected) in [
            ("own", &[(0, own), (1, sibling)][..], None),
            ("swapped volumes", &[(0, sibling), (1, own)], Some((sibling, false))),
            ("written without TLS", &[(0, plain)], Some((plain, false))),
            ("another namespace", &[(0, elsewhere)], Some((elsewhere, true))),
            ("removed", &[(1, sibling)], None),
            ("removed in another namespace", &[(1, elsewhere)], Some((elsewhere, true))),
            ("joining", &[], None),
        ] {
            let members = members.iter().map(|(id, url)| (*id, vec![(*url).to_owned()])).collect();
            let found = other_url(&members, Some(0), &release, 0);
            let is_copy = |url: &str| Foreign::PeerUrl(url.to_owned()).is_copy(&release);
            assert_eq!(found.as_deref().map(|url| (url, is_copy(url))), expected, "{case}");
        }
    }
}
