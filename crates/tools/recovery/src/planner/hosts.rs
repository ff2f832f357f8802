//! Surveys the hosts of an in-place recovery, and finds out which of them hold data of the lost cluster.

use futures::future::join_all;
use quorate_control::Hosts;
use quorate_control::ssh::Destination;
use quorate_control::state::{HELD_BY, state_dir};

use crate::error::{RecoveryError, Result};
use crate::examined::{SurveyedHost, WithData, describe_member, label, member_of};
use crate::host::{Data, MemberSurvey, Operation, ambiguous_members};
use crate::k3s;
use crate::member::MemberTarget;
use crate::options::Options;
use crate::question::{Planning, Question, ask};
use crate::sources::{Candidates, Survivor, Unreadable, Wal};

/// Surveys this host and the `--ssh` hosts, and returns them in that order.
/// `abandoned` is the ID of an earlier recovery that may still keep members stopped.
pub async fn survey_hosts(
    connections: &Hosts,
    options: &Options,
    abandoned: Option<&str>,
) -> Planning<Vec<SurveyedHost>> {
    let all = [None].into_iter().chain(options.hosts.ssh.iter().map(Some));
    let surveys = all.map(|ssh| survey_host(connections, ssh, options));
    let mut hosts: Vec<SurveyedHost> = Vec::new();
    for host in join_all(surveys).await.into_iter().collect::<Planning<Vec<_>>>()? {
        // The list may name a host twice, or include this one.
        let is_same = |known: &SurveyedHost| known.survey.identity == host.survey.identity;
        if !hosts.iter().any(is_same) {
            check_host(&host, &hosts, abandoned)?;
            hosts.push(host);
        }
    }
    Ok(hosts)
}

async fn survey_host(
    connections: &Hosts,
    ssh: Option<&Destination>,
    options: &Options,
) -> Planning<SurveyedHost> {
    let name = if ssh.is_none() { options.hosts.member.as_deref() } else { None };
    let error = match connections.get(ssh).run(Operation::Survey(name.map(str::to_owned))).await {
        Ok(survey) => return Ok(SurveyedHost { ssh: ssh.cloned(), survey }),
        Err(error) => with_leave_out_hint(error),
    };
    if ssh.is_none()
        && let Some(names) = ambiguous_members(name)
    {
        return Err(ask(Question::Member(names), error));
    }
    Err(error.into())
}

/// Suggests leaving the host out of `--ssh`. That is safe at this point, because nothing has been changed yet.
fn with_leave_out_hint(error: RecoveryError) -> RecoveryError {
    let RecoveryError::Host { what, hint } = error else { return error };
    RecoveryError::refused(what, hint.then(" If a host is lost, leave it out of --ssh."))
}

/// Rejects a host that another recovery holds, or whose member is unusable or conflicts with an `earlier` one.
fn check_host(
    host: &SurveyedHost,
    earlier: &[SurveyedHost],
    abandoned: Option<&str>,
) -> Result<()> {
    let (label, survey) = (label(host.ssh.as_ref()), &host.survey);
    if let Some(id) = survey.held_by.as_deref().filter(|id| Some(*id) != abandoned) {
        return Err(RecoveryError::refused(
            format!("{label} is stopped by the unfinished recovery or rejoin of {id}"),
            format!(
                "Finish that one, or roll it back with --undo, where it was started. If that is impossible, delete {} on {label}.",
                state_dir().join(HELD_BY).display()
            ),
        ));
    }
    // A remote host may run only a control plane, without a member.
    if survey.member.is_none() && host.ssh.is_some() && survey.control_plane.is_some() {
        return Ok(());
    }
    let own = MemberTarget::of(&member_of(survey, &label, host.ssh.is_none())?.setup);
    for other in earlier.iter().filter_map(|host| host.survey.member.as_ref()) {
        let other = MemberTarget::of(&other.setup);
        if let Some(local) = [&own, &other].into_iter().find(|member| member.is_local_only()) {
            return Err(local.unreachable());
        }
        if other.name == own.name || other.shares_peer_url(&own.peer_urls) {
            return Err(RecoveryError::refused(
                format!("{label} has the same member name or peer URL as {}", other.name),
                "Give every member a unique name and peer URL.",
            ));
        }
    }
    Ok(())
}

/// The error for two survivors of which neither is known to be obsolete.
pub fn different_clusters(hosts: [&SurveyedHost; 2]) -> RecoveryError {
    let members = hosts.into_iter().filter_map(WithData::of);
    let lines = members.map(|data| describe_member(data.host.ssh.as_ref(), data.member));
    RecoveryError::refused(
        format!("the hosts hold data of different clusters: {}", Vec::from_iter(lines).join("; ")),
        "Stop the member whose data is obsolete, and move that data away. To restore a backup instead, pass --from-backup latest.",
    )
}

pub fn candidates(
    connections: &Hosts,
    hosts: &[SurveyedHost],
    survivors: &[WithData<'_>],
) -> Candidates {
    let survivors = survivors.iter().map(|WithData { host, member, facts }| Survivor {
        name: member.setup.name().to_owned(),
        host: connections.get(host.ssh.as_ref()),
        path: member.setup.installation.data_dir.clone(),
        wal_dir: member.setup.installation.wal_dir.clone(),
        facts: (*facts).clone(),
        examined: None,
        is_restored_here: host.ssh.is_none() && !member.setup.is_embedded(),
    });
    let members = || hosts.iter().filter_map(|host| host.survey.member.as_ref());
    let (mut unreadable, mut wals) = (Vec::new(), Vec::new());
    for SurveyedHost { ssh, survey } in hosts {
        let Some(MemberSurvey { setup, data: Data::Unreadable(reason), .. }) = &survey.member
        else {
            continue;
        };
        let (name, path) = (setup.name(), &setup.installation.data_dir);
        let mut reason = format!("{name}: {reason}");
        match ssh {
            Some(ssh) => {
                reason += &format!(". To apply its WAL to a backup, run `recover` on {ssh}")
            }
            None => {
                let (name, wal_dir) = (Some(name.to_owned()), setup.installation.wal_dir.clone());
                wals.push(Wal { name, path: path.clone(), wal_dir });
            }
        }
        unreadable.push(Unreadable { path: path.clone(), reason });
    }
    let files = members().take(1).flat_map(|local| k3s::snapshots(&local.setup.installation));
    let empty = members().filter(|member| member.is_empty);
    let empty = empty.map(|member| member.setup.name().to_owned()).collect();
    Candidates { survivors: survivors.collect(), unreadable, wals, files: files.collect(), empty }
}
