//! Finds the cluster to join, and decides which of its members stay.

use std::time::Duration;

use futures::future::join_all;
use quorate_advice::text::short_id;
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::MemberFacts;
use quorate_client::EtcdError;
use quorate_cluster::membership::is_majority;
use quorate_control::state::detect_members;
use quorate_net::is_wildcard;
use quorate_observe::member_address::Address;
use quorate_observe::{ClusterId, ClusterSnapshot, MemberState, MemberView, Refusal, Standing};
use tokio::time::timeout;

use crate::access::{Access, cannot};
use crate::addresses::known_to;
use crate::decision::is_raised;
use crate::error::{RecoveryError, Result};
use crate::host::MemberSurvey;
use crate::inventory::count_voters;
use crate::member::MemberTarget;
use crate::steps::member_list;

/// How long a member may take to show that this host belongs to another cluster. A lost host is given up sooner.
const OWN_CLUSTER_TIMEOUT: Duration = Duration::from_secs(3);

/// A cluster that has just confirmed its member list with a quorum.
#[derive(Clone)]
pub struct LiveCluster {
    pub id: ClusterId,
    pub endpoint: String,
    pub members: Vec<MemberFacts>,
    pub revision: i64,
}

/// The one cluster with a quorum behind these client URLs.
pub async fn find_cluster(access: &Access, urls: &[String]) -> Result<LiveCluster> {
    let lists = urls.iter().map(|url| async move {
        let (id, members) = list_as_root(access, url).await?;
        // etcd 3.4 returns its list without asking the other members.
        let MemberView { standing, revision, .. } = access.confirmed_view(url).await;
        let what = match standing {
            Standing::InQuorum => {
                return Ok(LiveCluster { id, endpoint: url.clone(), members, revision });
            }
            Standing::Leaderless { .. } => "no quorum".into(),
            Standing::Learner => "it is a learner".into(),
            Standing::Unknown(reason) => reason,
        };
        Err(RecoveryError::from(BackupError::Cluster { what }))
    });
    let (mut found, mut errors) = (Vec::<LiveCluster>::new(), Vec::new());
    let mut denied = None;
    for (url, result) in urls.iter().zip(join_all(lists).await) {
        match result {
            Ok(cluster) if found.iter().any(|known| known.id == cluster.id) => {}
            Ok(cluster) => found.push(cluster),
            Err(error) if error.needs_credentials() => denied = Some(error),
            Err(error) => errors.push(format!("{url}: {error}")),
        }
    }
    // The cluster that a recovery has made is the current one.
    let newest = found.iter().map(|cluster| cluster.revision).max().unwrap_or(0);
    found.retain(|cluster| !is_raised(newest, cluster.revision));
    if let [one, other, ..] = &found[..] {
        return Err(RecoveryError::refused(
            format!(
                "two clusters have a quorum: {} at {} and {} at {}",
                one.id, one.endpoint, other.id, other.endpoint
            ),
            Hint::default().code(Call::new(["recover"]).as_root()).then(
                " shows which is current. Or pass --endpoints with a client URL of the one to join.",
            ),
        ));
    }
    if let Some(denied) = denied.filter(|_| found.is_empty()) {
        return Err(denied);
    }
    found.pop().ok_or_else(|| {
        let reason = if urls.is_empty() { "no other member is known".into() } else { errors.join("; ") };
        RecoveryError::refused(
            format!("found no cluster with a quorum: {reason}"),
            Hint::from("Pass --endpoints with the client URL of a healthy member. If the quorum is lost, run ")
                .code(Call::new(["recover"]))
                .then(" first."),
        )
    })
}

/// Rejects moving a host without data out of a working cluster, whose clients would then read from `named`. A host with
/// data may be of an old majority that has returned after a recovery, and must be able to leave that.
pub async fn reject_listed_elsewhere(
    access: &Access,
    member: &MemberSurvey,
    selected: Option<&str>,
    named: &LiveCluster,
) -> Result<()> {
    // A shared peer URL shows that `named` is this host's cluster, or replaces it.
    let is_in_named = |url: &String| named.members.iter().any(|it| it.peer_urls.contains(url));
    let has_data = member.facts().is_some() && !member.is_empty;
    if has_data || known_to(member).iter().flat_map(|it| &it.peer_urls).any(is_in_named) {
        return Ok(());
    }
    let urls = known_members(member);
    let probes = urls.iter().map(|url| timeout(OWN_CLUSTER_TIMEOUT, glance_at(access, url)));
    let own = MemberTarget::of(&member.setup);
    for cluster in join_all(probes).await.into_iter().flatten().flatten() {
        if cluster.members.iter().flat_map(|it| &it.peer_urls).any(is_in_named) {
            continue;
        }
        let Some(listed) = cluster.members.iter().find(|it| own.shares_peer_url(&it.peer_urls))
        else {
            continue;
        };
        let rejoin = Call::new(["rejoin"]).with_each(Flag::Member, selected);
        let remove = Call::new(["ctl", "member", "remove"]).with(&listed.id).with(Flag::Local);
        return Err(RecoveryError::refused(
            format!(
                "{} is a member of cluster {} at {}, which has a quorum, and not of {} at {}",
                own.name,
                short_id(&cluster.id),
                cluster.endpoint,
                short_id(&named.id),
                named.endpoint
            ),
            Hint::from("To rejoin this host's cluster, run ")
                .code(rejoin.as_root())
                .then(" without --endpoints or --profile. To move this host, first run ")
                .code(remove.as_root().elsewhere())
                .then(" on another host of its cluster."),
        ));
    }
    Ok(())
}

/// Like [`find_cluster`], but does not wait for a member that is down or has no leader.
async fn glance_at(access: &Access, url: &str) -> Option<LiveCluster> {
    if !access.view(url).await.has_quorum() {
        return None;
    }
    Box::pin(find_cluster(access, &[url.to_owned()])).await.ok()
}

/// Some releases let anyone list the members, but only root may change them.
pub async fn list_as_root(access: &Access, url: &str) -> Result<(ClusterId, Vec<MemberFacts>)> {
    let client = access.connect([url]).await?;
    let listed = member_list(&client).await?;
    let Err(error) = client.auth().user_list().await else { return Ok(listed) };
    // The client certificate's name is not a user.
    if error.etcd() == Some(EtcdError::UserNameNotFound) {
        let what = format!("cannot change the members: {error}");
        return Err(BackupError::Denied { what, refusal: Refusal::LoginNeeded }.into());
    }
    Some(cannot("change the members")(error))
        .filter(RecoveryError::needs_credentials)
        .map_or(Ok(listed), Err)
}

/// The client URLs of the other members, as far as this host knows them.
pub fn known_members(member: &MemberSurvey) -> Vec<String> {
    let setup = &member.setup;
    let known = known_to(member);
    let mut urls = Vec::from_iter(known.iter().flat_map(Address::endpoints));
    let mut peers = Vec::from_iter(known.into_iter().flat_map(|address| address.peer_urls));
    peers.retain(|url| !setup.installation.peer_urls.contains(url));
    urls.extend(container_endpoints(&peers));
    let own = &setup.installation;
    urls.retain(|url| {
        let is_own = own.advertised_client_urls.contains(url) || own.endpoints.contains(url);
        !is_own && Some(url) != setup.client_url() && !is_wildcard(url)
    });
    urls.sort();
    urls.dedup();
    urls
}

/// Where this host reaches its containers that have one of these peer URLs. They may advertise
/// names that only they resolve.
pub fn container_endpoints(peer_urls: &[String]) -> Vec<String> {
    let members = detect_members().installations.into_iter().filter(|member| {
        member.container.as_ref().is_some_and(|container| container.has_own_network)
            && member.peer_urls.iter().any(|url| peer_urls.contains(url))
    });
    members.filter_map(|member| member.endpoints.into_iter().next()).collect()
}

/// Whether it has the data of another member than the one that the cluster lists at its peer URL, as after a disk was cloned.
pub fn has_borrowed_data(survey: &MemberSurvey, members: &[MemberFacts]) -> bool {
    let listed = members.iter().find(|listed| survey.setup.is_listed_at(&listed.peer_urls));
    survey.facts().zip(listed).is_some_and(|(facts, listed)| {
        !facts.is_own(listed) && members.iter().any(|other| facts.is_own(other))
    })
}

pub fn describe(member: &MemberFacts) -> String {
    let name = if member.name.is_empty() { "never started" } else { &member.name };
    format!("{} ({name}, {})", member.id, member.peer_urls.join(","))
}

/// Returns the members that stay, and those to remove. `replace` has the names or IDs of failed members
/// that may be removed. With `None`, a failed voter is removed if no other member has failed or is replaced.
pub fn split_members(
    observed: &ClusterSnapshot,
    survey: &MemberSurvey,
    members: &[MemberFacts],
    replace: Option<&[String]>,
) -> Result<(Vec<MemberFacts>, Vec<MemberFacts>)> {
    let (own, named) = (MemberTarget::of(&survey.setup), replace.unwrap_or_default());
    let is_named = |member: &MemberFacts, name: &String| {
        member.name == *name || member.id.eq_ignore_ascii_case(name)
    };
    if let Some(name) =
        named.iter().find(|name| !members.iter().any(|member| is_named(member, name)))
    {
        let all: Vec<_> = members.iter().map(describe).collect();
        let hint = format!("Its members are {}.", all.join(", "));
        return Err(RecoveryError::configuration(
            format!("the cluster has no member {name:?}"),
            hint,
        ));
    }
    let (mut remaining, mut removed, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    let is_copy = has_borrowed_data(survey, members);
    for member in members {
        let state = observed.member(member.member_id()).map(|member| &member.state);
        let is_here = survey.setup.is_listed_at(&member.peer_urls);
        // A server with a copy of a member's data publishes its own name for that member.
        let is_owner = is_copy && survey.facts().is_some_and(|facts| facts.is_own(member));
        let is_replaced = is_here
            || (member.name == own.name && !is_owner)
            || named.iter().any(|name| is_named(member, name));
        // This host's member counts as down: it is stopped first, and its removal checks its state again.
        let is_down = (is_here
            && (survey.is_running || !state.is_some_and(MemberState::is_reached)))
            || state.is_some_and(MemberState::is_removable);
        let list = match (is_down, is_replaced) {
            (true, true) => &mut removed,
            (true, false) => &mut failed,
            (false, false) if state.is_some_and(MemberState::is_alive) => &mut remaining,
            (false, true) if state.is_some_and(MemberState::is_running) => {
                return Err(RecoveryError::refused(
                    format!("cannot replace member {}: it is running", describe(member)),
                    "Stop it first. To add this host as a further member, give it a unique name and address.",
                ));
            }
            (false, _) => {
                let state = state.map_or("unknown", MemberState::label);
                return Err(RecoveryError::refused(
                    format!("cannot tell whether member {} works: it is {state}", describe(member)),
                    Hint::from("Run ")
                        .code(Call::new(["doctor"]))
                        .then(", and run this command again when that member is up or down."),
                ));
            }
        };
        list.push(member.clone());
    }
    if replace.is_none() && removed.is_empty() && failed.len() == 1 && !failed[0].is_learner {
        removed.append(&mut failed);
    }
    reject_obstacles((&remaining, &failed), members, named)?;
    Ok((remaining, removed))
}

fn reject_obstacles(
    (remaining, failed): (&[MemberFacts], &[MemberFacts]),
    all: &[MemberFacts],
    named: &[String],
) -> Result<()> {
    if let Some(learner) = remaining.iter().chain(failed).find(|member| member.is_learner) {
        return Err(RecoveryError::refused(
            format!("the learner {} has not been promoted yet", describe(learner)),
            format!(
                "Members join one at a time, so wait for it. If its `rejoin` was interrupted, run that \
                 again on its host. If it is abandoned, pass --replace {}.",
                learner.id
            ),
        ));
    }
    if !failed.is_empty() {
        let ids: Vec<_> =
            named.iter().chain(failed.iter().map(|member| &member.id)).cloned().collect();
        let failed: Vec<_> = failed.iter().map(describe).collect();
        return Err(RecoveryError::refused(
            format!("cannot add a member while others do not respond: {}", failed.join(", ")),
            format!("Repair them. If they are gone for good, pass --replace {}.", ids.join(",")),
        ));
    }
    // This host's member is stopped before it is removed, so the others must be a quorum without it.
    let (n_left, n_voters) = (remaining.len(), count_voters(all));
    if is_majority(n_left, n_voters) {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "the cluster would lose its quorum: without this host, only {n_left} of its {n_voters} voters respond"
        ),
        "Repair or replace the other failed members first. If this host's member is healthy, check that \
         its client URL is reachable from here.",
    ))
}
