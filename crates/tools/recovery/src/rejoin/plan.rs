//! Checks that this host's member can join, and finds out what it would lose.

use std::fs::File;
use std::time::Duration;

use futures::future::join;
use quorate_advice::text::short_id;
use quorate_advice::{Call, Hint, Place};
use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::policy::quota::quota_for;
use quorate_cluster::audit::compare_voters;
use quorate_cluster::findings::Agreement;
use quorate_cluster::membership::Membership;
use quorate_cluster::plan::Feature;
use quorate_control::Host;
use quorate_control::state::{require_permission, state_dir};
use quorate_files::durable::create_private_dir;
use quorate_net::is_loopback;
use quorate_observe::{ClusterSnapshot, Collector, MemberState};

use super::cluster::{
    LiveCluster, find_cluster, has_borrowed_data, known_members, list_as_root,
    reject_listed_elsewhere, split_members,
};
use super::losses::count_lacking;
use super::steps::Rejoin;
use crate::access::{Access, cannot};
use crate::error::{RecoveryError, Result};
use crate::examined::{control_plane_of, describe_member, local_member, warnings};
use crate::host::{HostSurvey, MemberSurvey, Operation, check_data_space, kept_path};
use crate::in_place::new_id;
use crate::inventory::{SurvivorFacts, count_voters};
use crate::member::MemberTarget;
use crate::operator::Operator;
use crate::preflight::{check_certificates, check_peer_connection, check_storage};

/// How long a member may take to respond while the voters are compared.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(3);

/// The flags of `rejoin`, whose help describes them.
#[derive(Default)]
pub struct Options {
    pub endpoints: Vec<String>,
    /// `None` lets the plan propose the removal of a single failed member.
    pub replace: Option<Vec<String>>,
    pub member: Option<String>,
    pub without_later_writes: bool,
    /// The survey has shown that the member's own cluster is obsolete.
    pub leaves_cluster: bool,
    /// Names the directory of the old data. An earlier dry run may have shown it.
    pub id: Option<String>,
    /// The caller schedules this host's backups next.
    pub setup_follows: bool,
    pub wait: Duration,
    pub is_verbose: bool,
    pub dry_run: bool,
    pub undo: bool,
    pub place: Place,
}

/// What the checks have found, as lines for the operator. Empty for a resumed rejoin.
#[derive(Default)]
pub struct Findings {
    pub found: Vec<String>,
    pub warnings: Vec<String>,
    pub lost: Vec<String>,
    pub n_voters: usize,
    /// If there is nothing to do, the voters that were not seen to serve.
    pub doubtful_voters: Vec<String>,
}

pub struct Prepared {
    /// `None` if the member is a healthy voter already.
    pub rejoin: Option<(Rejoin, Access)>,
    pub findings: Findings,
    _lock: Option<File>,
}

/// A question has the error with which the command fails unless somebody answers.
pub enum Next {
    Plan(Box<Prepared>),
    AskCredentials(RecoveryError),
    /// Asks for a client URL of the cluster to join.
    AskEndpoints(RecoveryError),
}

/// Takes the saved plan of an unfinished rejoin, or makes a new one. Changes nothing.
pub async fn prepare(options: &Options, operator: &dyn Operator) -> Result<Next> {
    require_permission("rejoin", options.member.as_deref())?;
    let _lock = if options.dry_run { None } else { Some(lock()?) };
    let mut findings = Findings::default();
    let matches_endpoints = |saved: &Rejoin| {
        options.endpoints.is_empty() || options.endpoints.contains(&saved.endpoint)
    };
    if let Some(saved) = Rejoin::saved().filter(matches_endpoints) {
        let access = operator.access_to(&saved.member)?;
        if operator.is_present()
            && let Err(denied) = list_as_root(&access, &saved.endpoint).await
            && denied.needs_credentials()
        {
            return Ok(Next::AskCredentials(denied));
        }
        if options.undo || !saved.is_stale(&access).await {
            operator.notify(&format!("Found the unfinished rejoin of {}.", saved.id));
            let rejoin = Some((saved, access));
            return Ok(Next::Plan(Box::new(Prepared { rejoin, findings, _lock })));
        }
    }
    if options.undo {
        return Err(RecoveryError::refused(
            "there is no unfinished rejoin on this host",
            Hint::from("To take a member out of its cluster, use ")
                .code(Call::new(["ctl", "member", "remove"]))
                .then("."),
        ));
    }
    let survey: HostSurvey = Host::Local.run(Operation::Survey(options.member.clone())).await?;
    let member = local_member(&survey, false)?;
    if member.setup.is_embedded() {
        return Err(RecoveryError::refused(
            "k3s and RKE2 manage the members of their etcd themselves",
            "Stop the service, move server/db in its data directory away, and start it with `server:` \
             set to a healthy server.",
        ));
    }
    let access = operator.access_to(&member.setup)?;
    let urls = if options.endpoints.is_empty() {
        known_members(member)
    } else {
        options.endpoints.clone()
    };
    let cluster = match Box::pin(find_cluster(&access, &urls)).await {
        Ok(cluster) => cluster,
        Err(denied) if denied.needs_credentials() => return Ok(Next::AskCredentials(denied)),
        Err(refusal) => return Ok(Next::AskEndpoints(refusal)),
    };
    let names: Vec<_> = cluster.members.iter().map(|member| member.name.as_str()).collect();
    let (id, endpoint, names) = (cluster.id, &cluster.endpoint, names.join(", "));
    findings.found = vec![
        format!("cluster {id} at {endpoint} has a quorum, and the members {names}"),
        describe_member(None, member),
    ];
    findings.warnings = warnings(None, &survey);
    findings.n_voters = count_voters(&cluster.members);
    let guard = async {
        if options.endpoints.is_empty() || options.leaves_cluster {
            return Ok(());
        }
        reject_listed_elsewhere(&access, member, options.member.as_deref(), &cluster).await
    };
    let planning = plan(options, &access, &survey, cluster.clone(), &mut findings);
    let (verdict, rejoin) = join(Box::pin(guard), Box::pin(planning)).await;
    verdict?;
    let rejoin = rejoin?.map(|rejoin| (rejoin, access));
    Ok(Next::Plan(Box::new(Prepared { rejoin, findings, _lock })))
}

async fn plan(
    options: &Options,
    access: &Access,
    survey: &HostSurvey,
    cluster: LiveCluster,
    findings: &mut Findings,
) -> Result<Option<Rejoin>> {
    let member = local_member(survey, false)?;
    let own = MemberTarget::of(&member.setup);
    let endpoint = member.setup.ports(true).await.endpoint;
    let state = match member.is_running {
        true => access.confirmed_view(&endpoint).await,
        false => access.view(&endpoint).await,
    };
    let membership = Membership::new(access.connect([&cluster.endpoint]).await?);
    let is_in_cluster = state.has_quorum() && state.cluster_id == Some(cluster.id);
    if is_in_cluster
        && !is_separate(member, &cluster)
        && !has_borrowed_data(member, &cluster.members)
    {
        let observed = membership.observe().await;
        findings.doubtful_voters = doubtful_voters(&observed, &own, &cluster.members);
        return Ok(None);
    }
    if !options.without_later_writes {
        reject_newer_data(member, &cluster)?;
    }
    if state.has_quorum() && !options.leaves_cluster {
        reject_other_cluster(member, &cluster)?;
    }
    let observed = membership.observe().await;
    let (remaining, removed) =
        split_members(&observed, member, &cluster.members, options.replace.as_deref())?;
    if own.is_local_only()
        && !remaining.iter().flat_map(|other| &other.peer_urls).all(|url| is_loopback(url))
    {
        return Err(own.unreachable());
    }
    check_storage(&member.setup)?;
    check_certificates(&[member], access)?;
    for url in remaining.iter().filter_map(|other| other.peer_urls.first()) {
        check_peer_connection(member, url).await?;
    }
    let status = access.connect([&cluster.endpoint]).await?.maintenance().status().await;
    let status = status.map_err(cannot("read the cluster's status"))?;
    if Feature::Learners.is_missing_in(&status.version) && remaining.len() == 1 {
        findings.warnings.push(format!(
            "etcd {} has no learners, so writes fail until this member has started",
            status.version
        ));
    }
    let size = status.db_size.unsigned_abs();
    check_data_space(member, size, 0)?;
    let id = options.id.clone().unwrap_or_else(new_id);
    findings.lost = Box::pin(losses(access, (&id, member), &cluster, state.has_quorum())).await;
    let rejoin = Rejoin {
        id,
        member: member.setup.clone(),
        control_plane: control_plane_of(survey, &[]),
        cluster_id: cluster.id.0,
        quota_bytes: cluster_quota(&observed, &remaining).or(quota_for(size)),
        remaining,
        removed,
        endpoint: cluster.endpoint,
        has_foreign_data: !findings.lost.is_empty(),
    };
    compare_remaining(access, &options.place, &rejoin, findings).await?;
    Ok(Some(rejoin))
}

fn doubtful_voters(
    observed: &ClusterSnapshot,
    own: &MemberTarget,
    members: &[MemberFacts],
) -> Vec<String> {
    let serves = |member: &MemberFacts| {
        observed.member(member.member_id()).is_some_and(|found| {
            // A member that serves clients only on its own host is known through its peers.
            matches!(found.state, MemberState::Healthy | MemberState::Unreachable { .. })
                && observed.is_dependable(found)
        })
    };
    let others = members.iter().filter(|member| !own.shares_peer_url(&member.peer_urls));
    let doubtful = others.filter(|member| !member.is_learner && !serves(member));
    doubtful
        .map(|member| if member.name.is_empty() { &member.id } else { &member.name })
        .cloned()
        .collect()
}

/// The largest quota of the members that stay. Before etcd 3.6, only their metrics show it.
fn cluster_quota(observed: &ClusterSnapshot, remaining: &[MemberFacts]) -> Option<u64> {
    let members = remaining.iter().filter_map(|member| observed.member(member.member_id()));
    members.filter_map(|member| member.db_quota.last().copied()).filter(|bytes| *bytes > 0).max()
}

/// Whether the member is a cluster by itself, and `cluster` does not list it. The IDs do not show that, because all members
/// that were started with the defaults have the same ones.
fn is_separate(member: &MemberSurvey, cluster: &LiveCluster) -> bool {
    let own = MemberTarget::of(&member.setup);
    let is_own =
        |listed: &MemberFacts| listed.name == own.name || own.shares_peer_url(&listed.peer_urls);
    let is_stored = |listed: &MemberFacts, only: &MemberFacts| {
        (&listed.name, &listed.client_urls) == (&only.name, &only.client_urls)
    };
    let Some([only]) = member.facts().map(|facts| &facts.members[..]) else { return false };
    !cluster.members.iter().any(|listed| is_own(listed) || is_stored(listed, only))
}

/// Fails if the voters that stay hold different data.
async fn compare_remaining(
    access: &Access,
    place: &Place,
    rejoin: &Rejoin,
    findings: &mut Findings,
) -> Result<()> {
    if rejoin.remaining.len() < 2 {
        return Ok(());
    }
    let client = access.connect([&rejoin.endpoint]).await?;
    let collector = Collector::start_once(client.config().clone(), &[], place, COMPARE_TIMEOUT);
    let cluster = Box::pin(compare_voters(&client, &collector)).await;
    let removed: Vec<_> = rejoin.removed.iter().map(|old| old.member_id()).collect();
    let is_observed = !cluster.members.is_empty();
    match if is_observed { Agreement::of(&cluster, &removed) } else { Agreement::Unknown } {
        Agreement::Different => {
            return Err(RecoveryError::refused(
                "the other voters hold different data, and this member would copy the leader's, which may be the wrong data",
                Hint::from("Keep this host's data directory. Run ")
                    .code(Call::new(["doctor"]))
                    .then(", and follow its consistency finding first."),
            ));
        }
        Agreement::Same(statement) => findings.found.push(statement),
        other => findings.warnings.extend(other.caution(place)),
    }
    Ok(())
}

/// The writes in the member's old data that the cluster lacks, and where they will be. `id` is the rejoin's.
async fn losses(
    access: &Access,
    (id, member): (&str, &MemberSurvey),
    cluster: &LiveCluster,
    has_quorum: bool,
) -> Vec<String> {
    let is_foreign = |facts: &&SurvivorFacts| {
        // A member that was started without its data may bootstrap a cluster with the old ID.
        let is_listed = cluster.members.iter().any(|listed| facts.is_own(listed))
            && !is_separate(member, cluster);
        let is_ahead = facts.database_revision > Some(cluster.revision);
        (facts.cluster_id != cluster.id.to_string() || !is_listed || is_ahead) && !member.is_empty
    };
    let Some(facts) = member.facts().filter(is_foreign) else { return Vec::new() };
    let old = &facts.cluster_id;
    let kept = kept_path(id, &member.setup);
    let place = format!("on {} in {}", member.setup.name(), kept.display());
    let mut lines = match count_lacking(access, member, cluster, &state_dir()).await {
        Ok(_) if facts.revision_max() <= 1 => {
            vec![format!("any users and v2 keys that the cluster lacks, kept {place}")]
        }
        Ok(lacking) => {
            Vec::from_iter(lacking.describe().map(|keys| format!("{keys}, kept {place}")))
        }
        Err(error) => vec![format!(
            "data up to revision {}, kept {place}. It cannot be compared with the cluster: {error}",
            facts.revision_max()
        )],
    };
    let warning = format!(
        "cluster {} still has a quorum. Any writes that it gets from now on are set aside too.",
        short_id(&old)
    );
    lines.extend(has_quorum.then_some(warning));
    lines
}

/// Rejects a cluster whose revision is lower than that of this host's data. The member's own cluster, or one recovered
/// from it, would have at least that revision.
fn reject_newer_data(survey: &MemberSurvey, cluster: &LiveCluster) -> Result<()> {
    let revision = cluster.revision;
    let own = survey.facts().and_then(|facts| facts.database_revision).unwrap_or_default();
    if own <= revision {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "this host has newer data than the cluster at {}: revision {own}, and the cluster only {revision}",
            cluster.endpoint
        ),
        Hint::from("That cluster may have been started without its data. In that case, run ")
            .code(Call::new(["recover"]))
            .then(" on this host. If this host's data is obsolete, add --without-later-writes."),
    ))
}

/// Rejects moving a member out of a working multi-member cluster, unless the target cluster replaces that one. A shared
/// peer URL is taken as evidence of a replacement.
fn reject_other_cluster(survey: &MemberSurvey, cluster: &LiveCluster) -> Result<()> {
    let old = survey.facts().map_or(&[][..], |facts| &facts.members);
    let new_urls: Vec<_> = cluster.members.iter().flat_map(|member| &member.peer_urls).collect();
    let is_replaced =
        old.iter().flat_map(|member| &member.peer_urls).any(|url| new_urls.contains(&url));
    if old.len() == 1 || is_replaced || survey.is_empty {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!("{} is a member of another cluster, which has a quorum", survey.setup.name()),
        format!(
            "If that cluster is obsolete, stop the member first: {}",
            survey.setup.supervisor().commands().stop
        ),
    ))
}

fn lock() -> Result<File> {
    let path = state_dir().join("rejoin.lock");
    create_private_dir(&state_dir())?;
    let file = File::create(&path).map_err(RecoveryError::io("create", &path))?;
    file.try_lock().map(|()| file).map_err(|_| {
        RecoveryError::refused(
            "a rejoin is already running on this host",
            "Wait for it, or stop it.",
        )
    })
}
