//! Joins a running cluster: fetches its member list and checks it against the flags.
//!
//! As in etcd, the list comes from `/members` on a peer URL, over HTTP or HTTPS, with the cluster ID in a header.

use super::error::{Context as _, Result, refuse};
use crate::tls::TlsDialer;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use quorate_etcd_files::datadir::{InitialCluster, InitialUrls, url_to_dial};
use quorate_etcd_files::rows::Member;
use quorate_net::{HttpClient, HttpConnection, MemberUrl, http_client, same_urls};
use std::error::Error as _;
use std::time::Duration;

/// Header with the cluster id in hex.
pub(super) const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
/// Header that says whether the member leads: `true` or `false`.
pub(super) const IS_LEADER_HEADER: &str = "x-quorate-is-leader";
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Time limit for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for the response. It includes the DNS lookups of both sides: the other member makes some to verify this member's
/// certificate.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a new member waits for the other members to report whether it has already been bootstrapped. Usually they
/// are not running yet.
const BOOTSTRAP_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// One member's response to `/members`.
struct MemberList {
    cluster_id: u64,
    members: Vec<Member>,
    is_from_leader: bool,
}

/// Sends a `GET`. The connection stays open until the response has been read.
async fn get(dialer: &TlsDialer, peer_url: &str, path: &str) -> Result<Response<Incoming>> {
    let (dialer, url) = (dialer.clone(), url_to_dial(peer_url));
    let request = Request::get(format!("http://peer{path}"))
        .header(http::header::HOST, MemberUrl::new(&url).address)
        .body(Full::default())
        .context("invalid peer URL")?;
    let client: HttpClient = http_client(move |_| {
        let (dialer, url) = (dialer.clone(), url.clone());
        async move { dialer.dial(&url, b"http/1.1", CONNECT_TIMEOUT).await.map(HttpConnection::new) }
    });
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.request(request)).await;
    response.context("request timed out")?.or_else(|error| {
        let what = if error.is_connect() { "failed to connect" } else { "no response" };
        Err(error.source().unwrap_or(&error).to_string()).context(what)
    })
}

/// Fetches the cluster ID and the member list from one peer.
async fn fetch_members(dialer: &TlsDialer, peer_url: &str) -> Result<MemberList> {
    let response = get(dialer, peer_url, "/members").await?;
    let id = response
        .headers()
        .get(CLUSTER_ID_HEADER)
        .ok_or("the cluster ID header is missing")
        .context("invalid response")?;
    let cluster_id = u64::from_str_radix(id.to_str().unwrap_or_default(), 16)
        .context("cluster ID is not hexadecimal")?;
    let is_from_leader =
        response.headers().get(IS_LEADER_HEADER).is_some_and(|value| value == "true");
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect();
    let body = tokio::time::timeout(RESPONSE_TIMEOUT, body)
        .await
        .context("timed out reading the response")?;
    let body = body.context("failed to read the response")?.to_bytes();
    let members = serde_json::from_slice(&body).context("response is not a member list")?;
    Ok(MemberList { cluster_id, members, is_from_leader })
}

/// The responses of the members of `cluster` other than `id`.
async fn ask_others(dialer: &TlsDialer, cluster: &InitialCluster, id: u64) -> Vec<MemberList> {
    let others = cluster.members.iter().filter(|member| member.id != id);
    let asked = others.flat_map(|member| &member.peer_urls).map(|url| async move {
        tokio::time::timeout(BOOTSTRAP_CHECK_TIMEOUT, fetch_members(dialer, url)).await.ok()?.ok()
    });
    let responses = futures::future::join_all(asked).await.into_iter().flatten();
    responses.filter(|list| list.cluster_id == cluster.cluster_id).collect()
}

/// Fetches the existing cluster and this member's ID in it. `own_urls` is this member's entry in `urls`.
///
/// # Errors
/// No member responds, or the running cluster does not match the flags.
pub(super) async fn find_cluster(
    dialer: &TlsDialer,
    urls: &InitialUrls,
    own_urls: &[String],
) -> Result<(InitialCluster, u64)> {
    let mut reason = "--initial-cluster names no other member".to_owned();
    for peer_url in urls.values().flatten().filter(|url| !own_urls.contains(url)) {
        match fetch_members(dialer, peer_url).await {
            Ok(MemberList { cluster_id, members, .. }) => {
                let (urls, own_urls) = (urls.clone(), own_urls.to_vec());
                let check = move || match_members(cluster_id, members, &urls, &own_urls);
                return tokio::task::spawn_blocking(check)
                    .await
                    .context("cannot match peer URLs")?;
            }
            Err(error) => reason = format!("{peer_url}: {error}"),
        }
    }
    refuse!(
        "cannot fetch cluster info from peer urls: {reason}. Check that the cluster is running and that \
         --initial-cluster-state=existing is correct."
    )
}

/// Pairs each entry of `urls` with a different member, and returns the cluster and this member's ID. Blocks on DNS.
fn match_members(
    cluster_id: u64,
    mut members: Vec<Member>,
    urls: &InitialUrls,
    own_urls: &[String],
) -> Result<(InitialCluster, u64)> {
    if members.len() != urls.len() {
        refuse!(
            "member count is unequal: the cluster has {}, --initial-cluster lists {}. Use the value that `member add` printed.",
            members.len(),
            urls.len()
        );
    }
    // First match the members whose URLs are identical as text. They need no DNS lookup, and cannot be confused with
    // another member that resolves to the same address.
    let mut unmatched: Vec<&Member> = members.iter().collect();
    let (mut matched, mut to_resolve) = (Vec::new(), Vec::new());
    for listed in urls.values() {
        match unmatched.iter().position(|member| is_identical(&member.peer_urls, listed)) {
            Some(index) => matched.push((listed, unmatched.swap_remove(index).id)),
            None => to_resolve.push(listed),
        }
    }
    for listed in to_resolve {
        let index = find_by_address(&unmatched, listed)?;
        matched.push((listed, unmatched.swap_remove(index).id));
    }
    let Some(&(_, id)) = matched.iter().find(|(listed, _)| is_identical(listed, own_urls)) else {
        refuse!(
            "no member of the cluster has the peer URLs {}. Run `member add` first.",
            own_urls.join(",")
        );
    };
    members.sort_by_key(|member| member.id);
    Ok((InitialCluster { members, cluster_id }, id))
}

fn is_identical(left: &[String], right: &[String]) -> bool {
    left.len() == right.len() && left.iter().all(|url| right.contains(url))
}

/// Returns the index of the only member whose peer URLs resolve to the same addresses as `listed`.
fn find_by_address(members: &[&Member], listed: &[String]) -> Result<usize> {
    let mut found = Vec::new();
    for (index, member) in members.iter().enumerate() {
        if same_urls(&member.peer_urls, listed).context("cannot match peer URLs")? {
            found.push(index);
        }
    }
    let listed = listed.join(",");
    match found[..] {
        [index] => Ok(index),
        [] => refuse!("unmatched member while checking PeerURLs: no member has {listed}"),
        // A guess could give this process the identity of another member.
        _ => refuse!(
            "{listed} in --initial-cluster resolves to several members. Use the value that `member add` printed."
        ),
    }
}

/// Rejects `--initial-cluster-state=new` if a running member reports that this one has started before. In that case this
/// member has lost its data, including its votes, and could vote twice in the same term.
///
/// # Errors
/// The cluster is already running with this member in it.
pub(super) async fn reject_if_bootstrapped(
    dialer: &TlsDialer,
    cluster: &InitialCluster,
    id: u64,
) -> Result<()> {
    if ask_others(dialer, cluster, id).await.iter().any(|list| has_started(&list.members, id)) {
        refuse!(
            "member {id:x} has already been bootstrapped. Its data directory is empty: remove the member, add it again \
             and start it with --initial-cluster-state=existing."
        );
    }
    Ok(())
}

/// Keeps a voter that has lost its data out of an election. It could vote for a member that lacks acknowledged
/// writes, and the new leader would then overwrite them on the member that has them. A leader that was elected
/// without this voter has all acknowledged writes.
///
/// # Errors
/// This voter has started before, and the others elect no leader within a few election timeouts.
pub(super) async fn require_leader_if_data_is_lost(
    dialer: &TlsDialer,
    cluster: &InitialCluster,
    id: u64,
    election_timeout: Duration,
) -> Result<()> {
    let voters =
        Vec::from_iter(cluster.members.iter().filter(|member| !member.is_learner).cloned());
    // With fewer than three voters, every voter has all acknowledged writes, so no vote can discard any.
    if voters.len() < 3 || !has_started(&voters, id) {
        return Ok(());
    }
    let deadline = tokio::time::Instant::now() + 5 * election_timeout;
    while !ask_others(dialer, cluster, id).await.iter().any(|list| list.is_from_leader) {
        if tokio::time::Instant::now() >= deadline {
            refuse!(
                "member {id:x} has lost its data, and the other members have no leader. Its vote could discard \
                 acknowledged writes. Start the other members first. If a majority has lost its data, run \
                 `quorate recover` on a survivor."
            );
        }
        tokio::time::sleep(election_timeout / 4).await;
    }
    Ok(())
}

/// A member publishes its client URLs when it first starts.
fn has_started(members: &[Member], id: u64) -> bool {
    members.iter().any(|member| member.id == id && !member.client_urls.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, url: &str) -> Member {
        Member { id, peer_urls: vec![url.to_owned()], ..Member::default() }
    }

    /// The running cluster and the flags must agree, and this member must have been added.
    #[test]
    fn flags_must_describe_the_running_cluster() {
        let urls: InitialUrls = [("a", "http://h:1"), ("b", "http://h:2")]
            .map(|(n, u)| (n.to_owned(), vec![u.to_owned()]))
            .into();
        let own = vec!["http://h:2".to_owned()];
        let members = vec![member(9, "http://h:2"), member(3, "http://h:1")];
        let (cluster, id) = match_members(7, members.clone(), &urls, &own).unwrap();
        assert_eq!((id, cluster.cluster_id, cluster.members[0].id), (9, 7, 3));
        assert!(match_members(7, members[..1].to_vec(), &urls, &own).is_err());
        let other = vec![member(9, "http://h:2"), member(3, "http://h:4")];
        assert!(match_members(7, other, &urls, &own).is_err());
    }
}
