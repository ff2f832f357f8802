//! Surveys the hosts of an in-place recovery, and finds out which of them hold data of the lost cluster.

use futures::future::join_all;
use quorate_advice::{Call, Hint};
use quorate_backup::format::manifest::MemberFacts;
use quorate_control::ssh::Destination;
use quorate_control::state::{HELD_BY, state_dir};
use quorate_control::{ControlPlane, Hosts};
use quorate_host::installation::{Kind, ProblemKind};

use super::question::{Planning, Question, Stop, ask};
use crate::afterwards::add_by_hand;
use crate::error::{RecoveryError, Result};
use crate::host::{Data, MemberSurvey, Operation, Survey, ambiguous_members};
use crate::inventory::SurvivorFacts;
use crate::k3s;
use crate::member::MemberTarget;
use crate::options::Options;
use crate::sources::{Candidates, Survivor, Unreadable, Wal};

pub struct SurveyedHost {
    pub ssh: Option<Destination>,
    pub survey: Survey,
}

/// A surveyed host whose member has readable data.
#[derive(Clone, Copy)]
pub struct WithData<'a> {
    pub host: &'a SurveyedHost,
    pub member: &'a MemberSurvey,
    pub facts: &'a SurvivorFacts,
}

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
    let name = options.hosts.member.as_deref().filter(|_| ssh.is_none());
    let error = match connections.get(ssh).run(Operation::Survey(name.map(str::to_owned))).await {
        Ok(survey) => return Ok(SurveyedHost { ssh: ssh.cloned(), survey }),
        Err(error) => with_leave_out_hint(error),
    };
    if ssh.is_none()
        && let Some(names) = ambiguous_members(name)
    {
        return Err(ask(Question::Member(names), error));
    }
    Err(Stop::Fail(error))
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

fn label(ssh: Option<&Destination>) -> String {
    ssh.map_or_else(|| "this host".to_owned(), |ssh| ssh.host().to_owned())
}

pub fn local_member(survey: &Survey, by_hand: bool) -> Result<&MemberSurvey> {
    member_of(survey, &label(None), by_hand)
}

/// The host's member, if a recovery can use it. `by_hand` also accepts a member that the operator
/// has to stop and start manually, which is possible only on this host.
pub fn member_of<'a>(survey: &'a Survey, label: &str, by_hand: bool) -> Result<&'a MemberSurvey> {
    let member = survey.member.as_ref().filter(|member| member.setup.client_url().is_some());
    let member = member.filter(|member| by_hand || member.setup.is_managed());
    let member = member.filter(|member| !member.setup.installation.peer_urls.is_empty());
    member.ok_or_else(|| {
        let problems: String = survey.problems.iter().map(|problem| format!("; {problem}")).collect();
        RecoveryError::refused(
            format!("{label} has no member that runs as a static pod, a systemd unit or a container{problems}"),
            match &survey.member {
                Some(member) if !member.setup.is_managed() => add_by_hand(),
                _ => Hint::from(
                    "Install the member there first, with its own name, addresses and certificates. Do not start it. If you have \
                     moved its manifest away, move it back. ",
                )
                .code(Call::new(["ctl", "detect"]).elsewhere())
                .then(" shows what is found."),
            },
        )
    })
}

/// The host's control plane, if it uses the host's member or one of `others`.
pub fn control_plane_of(survey: &Survey, others: &[MemberFacts]) -> Option<ControlPlane> {
    let own = survey.member.as_ref().map(|member| &*member.setup.installation);
    let own_urls =
        own.iter().flat_map(|own| own.endpoints.iter().chain(&own.advertised_client_urls));
    let urls: Vec<_> =
        own_urls.chain(others.iter().flat_map(|member| &member.client_urls)).collect();
    survey.control_plane.clone().filter(|control_plane| {
        own.is_some_and(|own| own.kind == Kind::Kubeadm)
            || control_plane.etcd_servers.iter().any(|url| urls.contains(&url))
    })
}

/// Warnings about the problems found while detecting the host's member.
pub fn warnings(ssh: Option<&Destination>, survey: &Survey) -> Vec<String> {
    let problems = survey.problems.iter().filter(|problem| problem.kind != ProblemKind::Ignored);
    problems.map(|problem| format!("on {}: {problem}", label(ssh))).collect()
}

pub fn describe_member(ssh: Option<&Destination>, member: &MemberSurvey) -> String {
    let control = member.setup.supervisor().label();
    let data = match &member.data {
        Data::None => "no data".to_owned(),
        Data::Unreadable(reason) => format!("its data cannot be used: {reason}"),
        Data::Readable(..) if member.is_empty => "its data is empty".to_owned(),
        Data::Readable(facts, _) => {
            let kind = if facts.members.len() == 1 { "single-member cluster" } else { "cluster" };
            format!("data of {kind} {} up to revision {}", facts.cluster_id, facts.revision_max())
        }
    };
    let state = if member.is_running { "running" } else { "not running" };
    format!("{} on {}: {control}, {state}, {data}", member.setup.name(), label(ssh))
}

pub fn with_data(hosts: &[SurveyedHost]) -> impl Iterator<Item = WithData<'_>> {
    hosts.iter().filter_map(WithData::of)
}

impl<'a> WithData<'a> {
    pub fn of(host: &'a SurveyedHost) -> Option<Self> {
        let member = host.survey.member.as_ref()?;
        Some(Self { host, member, facts: member.facts()? })
    }

    pub fn is_among(&self, all: &[WithData<'_>]) -> bool {
        all.iter().any(|other| other.host.ssh == self.host.ssh)
    }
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
