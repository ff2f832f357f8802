//! A host that a recovery or a rejoin has examined, and what its survey says of its member.

use quorate_advice::{Call, Hint};
use quorate_backup::format::manifest::MemberFacts;
use quorate_control::ControlPlane;
use quorate_control::ssh::Destination;
use quorate_host::installation::{Kind, ProblemKind};

use crate::afterwards::add_by_hand;
use crate::error::{RecoveryError, Result};
use crate::host::{Data, HostSurvey, MemberSurvey};
use crate::inventory::SurvivorFacts;

pub struct SurveyedHost {
    pub ssh: Option<Destination>,
    pub survey: HostSurvey,
}

/// A surveyed host whose member has readable data.
#[derive(Clone, Copy)]
pub struct WithData<'a> {
    pub host: &'a SurveyedHost,
    pub member: &'a MemberSurvey,
    pub facts: &'a SurvivorFacts,
}

pub fn label(ssh: Option<&Destination>) -> String {
    ssh.map_or_else(|| "this host".to_owned(), |ssh| ssh.host().to_owned())
}

pub fn local_member(survey: &HostSurvey, by_hand: bool) -> Result<&MemberSurvey> {
    member_of(survey, &label(None), by_hand)
}

/// The host's member, if a recovery can use it. `by_hand` also accepts a member that the operator
/// has to stop and start manually, which is possible only on this host.
pub fn member_of<'a>(
    survey: &'a HostSurvey,
    label: &str,
    by_hand: bool,
) -> Result<&'a MemberSurvey> {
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
                .then(" shows what is found. If systemd ran the member and the backups are encrypted, ")
                .code(Call::new(["recover"]).as_root().elsewhere())
                .then(" on a blank host can install the member from them."),
            },
        )
    })
}

/// The host's control plane, if it uses the host's member or one of `others`.
pub fn control_plane_of(survey: &HostSurvey, others: &[MemberFacts]) -> Option<ControlPlane> {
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
pub fn warnings(ssh: Option<&Destination>, survey: &HostSurvey) -> Vec<String> {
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
