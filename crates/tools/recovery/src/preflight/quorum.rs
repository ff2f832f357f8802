//! Decides whether the old cluster is lost. Each running member that the recovery controls must
//! itself show that it has no quorum, because the silence of the others proves nothing.

use std::time::{Duration, Instant};

use futures::future::{OptionFuture, join, join_all};
use quorate_advice::{Call, Hint};
use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_cluster::membership::is_majority;
use quorate_control::{ControlOperation, Hosts};
use quorate_net::{host_of, is_local};
use quorate_observe::{MemberView, Standing};
use tokio::time::sleep;

use super::certificates::check_certificates;
use super::old_members::{OldMember, find_old_members};
use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::host::MemberSurvey;
use crate::in_place::{HostPlan, InPlace, LossEvidence};
use crate::inventory::count_voters;
use crate::prober::{Prober, Reply};
use crate::question::{Planning, Question, Stop, ask};
use crate::situation::not_lost;

/// An interrupted recovery may have begun to stop a member. Container engines kill it after 10 s.
const EXIT_WAIT: Duration = Duration::from_secs(15);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(500);
const OTHER_SERVICE: &str = "If the ports belong to another service, pass --others-are-off.";

/// Fails if the cluster has a quorum, if a running member cannot be asked, or if an old member runs
/// that the recovery cannot stop. `is_fenced` (`--others-are-off`) waives all but the first.
/// A rollback accepts a quorum of the members that it controls.
///
/// `surveys` is `None` if an earlier check has ruled out a mere election and wrong certificates.
pub async fn check_lost(
    (access, hosts, prober): (&Access, &Hosts, &Prober),
    in_place: &InPlace,
    is_fenced: bool,
    surveys: Option<&[&MemberSurvey]>,
) -> Planning<LossEvidence> {
    let is_confirmed = surveys.is_none();
    let mut evidence = LossEvidence::default();
    let controlled = in_place.hosts.iter().filter(|host| !host.is_standalone);
    let exit_wait = if is_confirmed && !is_fenced { EXIT_WAIT } else { Duration::ZERO };
    let standings = join_all(
        controlled.map(|host| standing_of((access, hosts, prober), host, is_confirmed, exit_wait)),
    );
    let others = async {
        if is_fenced { Vec::new() } else { find_old_members(access, prober, in_place).await }
    };
    let (standings, others) = join(standings, others).await;
    let standings =
        standings.into_iter().filter_map(Result::transpose).collect::<Result<Vec<_>>>()?;
    let present = &in_place.present_members;
    let is_asked = |old: &&MemberFacts| standings.iter().any(|(name, ..)| *name == old.name);
    let controls_quorum = in_place.unreached().is_empty()
        || is_majority(count_voters(present.iter().filter(is_asked)), count_voters(present));
    for (name, endpoint, standing) in standings {
        match standing {
            _ if in_place.may_serve() && controls_quorum => {}
            // Whether or not they respond here, the others must be running.
            Standing::InQuorum if in_place.may_serve() => {
                reject_running(&others, in_place)?;
                return Err(uncontrolled(&in_place.unreached(), in_place));
            }
            Standing::InQuorum => {
                let cluster_id = cluster_of(in_place.inventory.cluster_id()).to_owned();
                return Err(ask(Question::Purpose { cluster_id }, not_lost(&name)));
            }
            Standing::Unknown(reason) if !is_fenced => {
                // Wrong certificates are the usual cause, and their check names the file.
                surveys.into_iter().try_for_each(|members| check_certificates(members, access))?;
                return Err(cannot_ask(&name, &endpoint, &reason).into());
            }
            Standing::Leaderless { is_restarted } => {
                evidence.restarted.extend(is_restarted.then(|| name.clone()));
                evidence.leaderless.push(name);
            }
            Standing::Unknown(_) | Standing::Learner => {}
        }
    }
    reject_running(&others, in_place)?;
    for OldMember { member, reply, is_local: is_container, .. } in others {
        let is_here = || is_container || member.peer_urls.iter().any(|url| is_local(url));
        match reply {
            Reply::Unresolved => evidence.unresolved.push(member.id.clone()),
            Reply::Refused if !is_here() => evidence.stopped.push(member.id.clone()),
            _ => {}
        }
    }
    Ok(evidence)
}

/// The name, endpoint and standing of the host's member. `None` unless it is running. One that does not respond gets
/// `exit_wait` to exit.
async fn standing_of(
    (access, hosts, prober): (&Access, &Hosts, &Prober),
    host: &HostPlan,
    is_confirmed: bool,
    exit_wait: Duration,
) -> Result<Option<(String, String, Standing)>> {
    let Some(member) = &host.member else { return Ok(None) };
    let connection = hosts.get(host.ssh.as_ref());
    let is_running =
        async || connection.run::<bool, _>(ControlOperation::IsRunning(member.clone())).await;
    if !is_running().await? {
        return Ok(None);
    }
    let ports = member.ports(host.ssh.is_none()).await;
    let config = access.config([&ports.endpoint]);
    let first = OptionFuture::from(is_confirmed.then(|| MemberView::glance(&config, &ports))).await;
    let view = match first.filter(|view| !matches!(view.standing, Standing::Unknown(_))) {
        Some(view) => view,
        None => prober.confirm(&config, &ports).await,
    };
    // A member in a crash loop has its data open for moments only, and one that is stopping closes its ports first.
    if matches!(view.standing, Standing::Unknown(_)) {
        let deadline = Instant::now() + exit_wait;
        loop {
            if !is_running().await? {
                return Ok(None);
            }
            if Instant::now() >= deadline {
                break;
            }
            sleep(EXIT_POLL_INTERVAL).await;
        }
    }
    Ok(Some((member.name().to_owned(), ports.endpoint, view.standing)))
}

fn cannot_ask(name: &str, endpoint: &str, reason: &str) -> RecoveryError {
    RecoveryError::refused(
        format!("cannot ask {name} at {endpoint} whether it has a quorum: {reason}"),
        "It is running, so the cluster may be healthy. Make its client port reachable from this \
         host, and pass any --cacert, --cert, --key or --user that it needs. If you have verified \
         that the other members are off, add --others-are-off.",
    )
}

fn reject_running(others: &[OldMember<'_>], in_place: &InPlace) -> Planning<()> {
    let running: Vec<_> =
        others.iter().filter_map(|other| Some((other, other.view.as_ref()?))).collect();
    if let Some((OldMember { member, .. }, view)) =
        running.iter().find(|(other, view)| view.has_quorum() && !in_place.is_present(other.member))
    {
        return Err(Stop::from(match view.n_members {
            1 => separate_cluster(&member.name, view.revision, in_place.inventory.revision_max()),
            _ if in_place.may_serve() => RecoveryError::refused(
                format!(
                    "the backup's cluster still runs without this host: {} has a quorum",
                    member.name
                ),
                Hint::from("Run ")
                    .code(Call::new(["rejoin"]))
                    .then(" on this host, or roll back on one of that cluster's hosts."),
            ),
            _ => not_lost(&member.name),
        }));
    }
    let members = Vec::from_iter(running.iter().map(|(other, _)| other.member));
    match running.iter().all(|(other, _)| other.is_local) {
        _ if running.is_empty() => Ok(()),
        true if in_place.may_serve() => Err(RecoveryError::refused(
            format!(
                "a rollback controls one member on each host, and these run here too: {}",
                names(&members)
            ),
            "Stop them, and run this command with --roll-back. It then shows how to add them again.",
        ).into()),
        true => Err(RecoveryError::refused(
            format!("old members are still running on this host: {}", names(&members)),
            format!(
                "Stop them, and select the one with the newest data with --member. {OTHER_SERVICE}"
            ),
        ).into()),
        false => Err(uncontrolled(&members, in_place)),
    }
}

fn names(members: &[&MemberFacts]) -> String {
    Vec::from_iter(members.iter().map(|member| member.label())).join(", ")
}

fn uncontrolled(members: &[&MemberFacts], in_place: &InPlace) -> Stop {
    let urls = members.iter().filter_map(|member| member.peer_urls.first());
    let hosts = in_place
        .named_hosts
        .iter()
        .map(ToString::to_string)
        .chain(urls.map(|url| host_of(url).to_owned()));
    let refusal = match in_place.may_serve() {
        true => RecoveryError::refused(
            format!("a rollback must also stop the members on other hosts: {}", names(members)),
            "Add their hosts to --ssh. Without ssh, stop those members yourself, run this command \
             with --roll-back, and then `rejoin` them.",
        ),
        false => RecoveryError::refused(
            format!("old members are still running on other hosts: {}", names(members)),
            format!(
                "Add their hosts to --ssh, so that their data is compared too, or stop them. {OTHER_SERVICE}"
            ),
        ),
    };
    ask(Question::Hosts(hosts.collect()), refusal)
}

/// kubeadm's first node lists only itself as the initial cluster. If it loses its data, it bootstraps an empty cluster with a quorum.
pub fn separate_cluster(name: &str, revision: i64, source_revision: i64) -> RecoveryError {
    let recover = format!("stop {name} or add its host to --ssh, and run this command again");
    RecoveryError::refused(
        format!(
            "{name} runs a single-member cluster at revision {revision}, and the source of this recovery reaches {source_revision}"
        ),
        match revision < source_revision {
            true => format!(
                "{name} has probably lost its data and started an empty cluster. Do not join it. Instead, {recover}."
).into(),
            false => Hint::from("If that cluster is the result of an earlier recovery, run ").code(Call::new(["rejoin"]))
.then(format!(" on this host. If {name} was started without its data, do not join it: {recover}.")),
        },
    )
}
