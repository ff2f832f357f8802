//! A survey that does not call for a recovery, or not yet, and the gentler things that can be done about it.

use std::time::Duration;

use futures::future::try_join_all;
use quorate_advice::progress::report_step;
use quorate_advice::text::short_id;
use quorate_advice::{Call, Hint};
use quorate_backup::system::waiting::Waiting;
use quorate_control::ssh::Destination;
use quorate_control::{Hosts, Managed, MemberSetup, check_start};
use quorate_observe::member_address::ListedBy;

use crate::afterwards::rejoin_at;
use crate::decision::{Better, Decision};
use crate::error::{RecoveryError, Result};
use crate::examined::{SurveyedHost, member_of};
use crate::facts::{ClusterSurvey, Data, Host, Serving};
use crate::host::{HostSurvey, Operation};
use crate::in_place::new_id;
use crate::operator::Operator;
use crate::options::{Options, absolute};
use crate::text::list;

const START_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Debug)]
pub struct Situation {
    pub survey: ClusterSurvey,
    pub decision: Decision,
    /// How to reach and control the examined hosts, which come first in the survey.
    examined: Vec<(Option<Destination>, Option<MemberSetup>)>,
}

/// What other hosts need to join a cluster that has too few members.
#[derive(Clone, Debug)]
pub struct Growth {
    pub endpoint: String,
    pub cluster_id: String,
    /// The hosts of former members that are up.
    pub returned: Vec<Destination>,
}

impl Situation {
    pub(crate) fn new(
        survey: ClusterSurvey,
        decision: Decision,
        examined: &[SurveyedHost],
    ) -> Self {
        let examined = examined.iter().map(|host| {
            (host.ssh.clone(), host.survey.member.as_ref().map(|member| member.setup.clone()))
        });
        Self { survey, decision, examined: examined.collect() }
    }

    pub fn names(&self, hosts: &[usize]) -> String {
        list(&Vec::from_iter(hosts.iter().map(|index| self.survey.hosts[*index].address.label())))
    }

    /// Why these hosts should be examined, as a sentence without its full stop.
    pub fn reason_to_examine(&self, hosts: &[usize]) -> String {
        let ClusterSurvey { hosts: all, replacements, .. } = &self.survey;
        let names = self.names(hosts);
        // The recovery has given up their data. A rejoin's plan reports any writes that only they have.
        let is_recovered = all[0].serving().is_some_and(|cluster| {
            replacements.iter().any(|replacement| replacement.new == cluster.cluster_id)
        });
        let has_returned = |index: &usize| all[*index].address.listed_by == ListedBy::Recovery;
        if !is_recovered || !hosts.iter().all(has_returned) {
            return format!("{names} may have newer data");
        }
        let (is, has) = if hosts.len() == 1 { ("is", "has") } else { ("are", "have") };
        format!("{names} {is} back, and {has} not joined the recovered cluster")
    }

    pub fn holder(&self, better: Better) -> String {
        match better {
            Better::Host(index) => self.names(&[index]),
            Better::Backup => "the backup".to_owned(),
        }
    }

    /// How ssh reaches a host. `None` for this one.
    pub fn destination(&self, index: usize) -> Option<Destination> {
        match self.examined.get(index) {
            Some((ssh, _)) => ssh.clone(),
            None => self.survey.hosts[index].address.login_host().parse().ok(),
        }
    }

    /// `None` if the cluster has enough members, or if those on other hosts could not join this host's.
    pub fn growth(&self, cluster: &Serving) -> Option<Growth> {
        if cluster.n_members >= 3 || self.members(&[0]).any(|(_, own)| !own.accepts_other_hosts()) {
            return None;
        }
        let has_returned =
            |host: &&Host| host.address.listed_by == ListedBy::Recovery && host.is_examinable();
        let hosts = self.survey.hosts.iter().filter(has_returned);
        Some(Growth {
            endpoint: cluster.url.clone(),
            cluster_id: cluster.cluster_id.clone(),
            returned: hosts.filter_map(|host| host.address.login_host().parse().ok()).collect(),
        })
    }

    /// The hosts that serve in another cluster than `current`.
    pub fn rivals(&self, current: &Serving) -> Vec<usize> {
        let is_rival = |host: &Host| host.serving().is_some_and(|it| !it.is_same_cluster(current));
        (0..self.survey.hosts.len()).filter(|index| is_rival(&self.survey.hosts[*index])).collect()
    }

    /// The command that starts this host's member.
    pub fn start_command(&self) -> Option<String> {
        self.members(&[0]).next().map(|(_, own)| own.supervisor().commands().start)
    }

    /// Starts these members, and waits until each is part of a quorum.
    pub async fn start(
        &self,
        hosts: &[usize],
        options: &Options,
        operator: &dyn Operator,
    ) -> Result<()> {
        let connections = &connections(options, operator)?;
        let id = &new_id();
        let Some((_, own)) = self.members(&[0]).next() else { return Ok(()) };
        let access = &operator.access_to(own)?;
        for (ssh, member) in self.members(hosts) {
            check_start(&connections.get(ssh), member).await?;
        }
        // None has a quorum before a majority runs, so they start together.
        let starts = self.members(hosts).map(async |(ssh, member)| {
            let started = Managed { host: connections.get(ssh), id, member }.start().await?;
            let goal = started.goal(&format!("{} to serve", member.name()));
            let serving = async {
                let mut waiting = Waiting::new(goal, START_TIMEOUT, report_step);
                while !access.view(&member.ports(ssh.is_none()).await.endpoint).await.has_quorum() {
                    waiting.pause("it has no quorum").await?;
                }
                Ok(())
            };
            started.unless_it_fails(Box::pin(serving)).await
        });
        try_join_all(starts).await.map(drop)
    }

    fn members(
        &self,
        hosts: &[usize],
    ) -> impl Iterator<Item = (Option<&Destination>, &MemberSetup)> {
        let examined = hosts.iter().filter_map(|index| self.examined.get(*index));
        examined.filter_map(|(ssh, member)| Some((ssh.as_ref(), member.as_ref()?)))
    }

    /// What a script gets, and whoever leaves the question.
    pub(crate) fn refusal(&self) -> RecoveryError {
        let recover = || Hint::default().code(Call::new(["recover"]).as_root());
        match &self.decision {
            Decision::Examine(hosts) => {
                let ssh = hosts.iter().filter_map(|index| self.destination(*index));
                let ssh = Vec::from_iter(ssh.map(|host| host.to_string())).join(",");
                RecoveryError::refused(
                    self.reason_to_examine(hosts),
                    format!("Add --ssh {ssh}, or run this command there."),
                )
            }
            Decision::Serves(cluster) | Decision::Rejoin { cluster, .. } => self.serves(cluster),
            Decision::Stale { cluster, better } => {
                let holder = self.holder(*better);
                RecoveryError::refused(
                    format!("cluster {} has a quorum, but {holder} has newer data", short_id(&cluster.cluster_id)),
                    Hint::from("Run ").then(recover()).then(
                        " on a terminal to choose between them. In a script, stop the cluster's members first.",
                    ),
                )
            }
            Decision::Start(_) | Decision::Recover(_) => RecoveryError::refused(
                "nothing was changed",
                Hint::default().code(Call::new(["doctor"]).as_root()).then(" shows more."),
            ),
        }
    }

    fn serves(&self, cluster: &Serving) -> RecoveryError {
        let rivals = self.rivals(cluster);
        let rejoin = rejoin_at(&cluster.url).elsewhere();
        if !rivals.is_empty() {
            let rivals = self.names(&rivals);
            return RecoveryError::refused(
                format!(
                    "two clusters are running: {} at {} is current, and an obsolete one runs on {rivals}",
                    short_id(&cluster.cluster_id),
                    cluster.url
                ),
                Hint::from("Run ")
                    .code(rejoin)
                    .then(format!(
                        " on {rivals}, one after the other; --dry-run shows its plan. Or run "
                    ))
                    .code(Call::new(["recover"]).as_root())
                    .then(
                        " on a terminal, without --yes or --dry-run, which offers to rejoin them.",
                    ),
            );
        }
        let mut hosts = self.survey.hosts.iter();
        let witness = hosts.find(|host| host.serving().is_some());
        let error = not_lost(witness.map_or("", |host| host.address.label()));
        if cluster.n_members > 1 {
            return error;
        }
        let hint = Hint::from(
            "It is a single-member cluster. If it was started without its data, restore a backup with \
             --from-backup latest. To restore over newer data, add --roll-back. To add a host, run ",
        );
        error.with_hint(hint.code(Call::new(["rejoin"]).elsewhere()).then(" on that host."))
    }
}

pub fn not_lost(name: &str) -> RecoveryError {
    RecoveryError::refused(
        format!("the cluster is not lost: {name} has a quorum"),
        Hint::from("To replace a failed member or to add a host, run ").code(Call::new(["rejoin"]).elsewhere()).then(
            " on that host. To bring back some keys, use `restore-keys`. To return the whole cluster to an earlier state, add \
             --roll-back with --time, --from-backup or --from-file. To practise on a spare host, add --rehearsal there."),
    )
}

pub fn connections(options: &Options, operator: &dyn Operator) -> Result<Hosts> {
    Ok(operator.hosts(options.hosts.ssh_config.as_deref().map(absolute).transpose()?))
}

/// Logs in to a host. Unless it has a member that a recovery can control, fails with what the survey shows of it, and a hint.
pub async fn visit(
    connections: &Hosts,
    destination: &Destination,
) -> Result<(), (Data, Option<Hint>)> {
    let unavailable = |error: RecoveryError| (Data::Unavailable(error.to_string()), error.hint());
    let host = connections.get(Some(destination));
    let is_blank: bool = host.run(Operation::IsBlank).await.map_err(unavailable)?;
    let unusable = |error: RecoveryError| {
        if is_blank {
            (Data::Unprepared(error.to_string()), error.hint())
        } else {
            unavailable(error)
        }
    };
    let found: HostSurvey = host.run(Operation::Survey(None)).await.map_err(unusable)?;
    if found.member.is_none() && found.problems.is_empty() {
        return Err((Data::NotInstalled, None));
    }
    member_of(&found, destination.host(), false).map(drop).map_err(unusable)
}
