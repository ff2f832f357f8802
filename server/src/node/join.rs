//! Joining a cluster that runs: its members tell who belongs to it, and that must be what the flags say.
//!
//! Asked over HTTP at the peer URLs, as etcd does it (`/members`, cluster id in a header), with TLS where they have it.

use super::error::{Context as _, Result, refuse};
use crate::tls::TlsDialer;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_etcd_files::datadir::{InitialCluster, InitialUrls};
use quorate_etcd_files::rows::Member;
use quorate_host::same_urls;
use std::time::Duration;

/// Header with the cluster id in hex.
pub(super) const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
/// Largest answer that is read, in bytes.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Time limit for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for the response, as in etcd. It includes the member's DNS lookups for our certificate.
const ANSWER_TIME: Duration = Duration::from_secs(10);
/// How long a new member waits for the others to say whether it has run before. They usually are not running yet.
const BOOTSTRAP_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a `GET`; the connection lives as long as the answer is read.
async fn get(dialer: &TlsDialer, peer_url: &str, path: &str) -> Result<Response<Incoming>> {
    let socket =
        dialer.dial(peer_url, b"http/1.1", CONNECT_TIMEOUT).await.context("no connection")?;
    let host = peer_url.split_once("://").map_or(peer_url, |(_, address)| address);
    let request = Request::get(path)
        .header(http::header::HOST, host)
        .body(Empty::<Bytes>::new())
        .context("peer URL cannot be asked")?;
    let (mut sender, driver) = http1::handshake(TokioIo::new(socket)).await.context("no answer")?;
    tokio::spawn(driver);
    let answer = tokio::time::timeout(ANSWER_TIME, sender.send_request(request)).await;
    answer.context("no answer in time")?.context("no answer")
}

/// Asks one member for the list of members.
async fn ask(dialer: &TlsDialer, peer_url: &str) -> Result<(u64, Vec<Member>)> {
    let response = get(dialer, peer_url, "/members").await?;
    let id = response
        .headers()
        .get(CLUSTER_ID_HEADER)
        .ok_or("no cluster id in the answer")
        .context("answer")?;
    let cluster_id = u64::from_str_radix(id.to_str().unwrap_or_default(), 16)
        .context("cluster id is no hex number")?;
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
    let body = tokio::time::timeout(ANSWER_TIME, body).await.context("answer broke off")?;
    let body = body.context("answer broke off")?.to_bytes();
    Ok((cluster_id, serde_json::from_slice(&body).context("answer is no list of members")?))
}

/// Finds the cluster that `existing` means, and this member in it by `own_urls`, its entry in `urls`.
///
/// # Errors
/// No member answers, or the running cluster is not the one of the flags.
pub(super) async fn find_cluster(
    dialer: &TlsDialer,
    urls: &InitialUrls,
    own_urls: &[String],
) -> Result<(InitialCluster, u64)> {
    let mut reason = "--initial-cluster names no other member".to_owned();
    for peer_url in urls.values().flatten().filter(|url| !own_urls.contains(url)) {
        match ask(dialer, peer_url).await {
            Ok((cluster_id, members)) => {
                let (urls, own_urls) = (urls.clone(), own_urls.to_vec());
                let check = move || check(cluster_id, members, &urls, &own_urls);
                return tokio::task::spawn_blocking(check)
                    .await
                    .context("cannot match peer URLs")?;
            }
            Err(error) => reason = format!("{peer_url}: {error}"),
        }
    }
    refuse!(
        "cannot fetch cluster info from peer urls: {reason}. Is the cluster up, and is \
         --initial-cluster-state=existing right?"
    )
}

/// Pairs each entry of `urls` with a different member. Blocks while it resolves names.
fn check(
    cluster_id: u64,
    mut members: Vec<Member>,
    urls: &InitialUrls,
    own_urls: &[String],
) -> Result<(InitialCluster, u64)> {
    if members.len() != urls.len() {
        refuse!(
            "member count is unequal: the cluster has {}, --initial-cluster {}. Use the line that `member add` printed.",
            members.len(),
            urls.len()
        );
    }
    // Identical text takes precedence, so that such members are neither resolved nor confused with others.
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
            "{listed} in --initial-cluster resolves to several members. Use the line that `member add` printed."
        ),
    }
}

/// A `new` start is refused where a running member knows this one as started: its data was lost, and as a new member
/// it could vote a second time for what it has forgotten.
///
/// # Errors
/// The cluster runs already with this member in it.
pub(super) async fn refuse_if_bootstrapped(
    dialer: &TlsDialer,
    cluster: &InitialCluster,
    id: u64,
) -> Result<()> {
    let others = cluster.members.iter().filter(|member| member.id != id);
    let asked = others.flat_map(|member| &member.peer_urls).map(|url| async move {
        tokio::time::timeout(BOOTSTRAP_CHECK_TIMEOUT, ask(dialer, url)).await.ok()?.ok()
    });
    let answers = futures::future::join_all(asked).await;
    for (cluster_id, members) in answers.into_iter().flatten() {
        let is_started =
            members.iter().any(|member| member.id == id && !member.client_urls.is_empty());
        if cluster_id == cluster.cluster_id && is_started {
            refuse!(
                "member {id:x} has already been bootstrapped. Its data is not here: remove the member, add it again \
                 and start it with --initial-cluster-state=existing."
            );
        }
    }
    Ok(())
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
        let (cluster, id) = check(7, members.clone(), &urls, &own).unwrap();
        assert_eq!((id, cluster.cluster_id, cluster.members[0].id), (9, 7, 3));
        assert!(check(7, members[..1].to_vec(), &urls, &own).is_err());
        let other = vec![member(9, "http://h:2"), member(3, "http://h:4")];
        assert!(check(7, other, &urls, &own).is_err());
    }
}
