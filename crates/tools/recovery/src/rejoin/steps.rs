//! Runs or undoes a rejoin. It needs no journal: every step is idempotent, and the member list shows
//! whether the member has been added.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_advice::progress::{report_step, report_warning};
use quorate_advice::{Call, Hint, Place};
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::system::waiting::Waiting;
use quorate_client::Client;
use quorate_cluster::membership::Membership;
use quorate_control::edit::Reconfiguration;
use quorate_control::state::{held_by, state_dir};
use quorate_control::{Action, ControlPlane, Host, Managed, MemberSetup};
use quorate_files::durable::write_atomic;
use quorate_observe::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

use super::cluster::{container_endpoints, describe};
use super::reclaim::Reclaim;
use crate::access::Access;
use crate::afterwards::{enable_at_boot, leftovers_of, list_old_keys};
use crate::error::{RecoveryError, Result};
use crate::host::{
    DataAction, change_data, discard_if_empty, has_backup_service, kept_path, revert_member,
    start_control_plane, stop_control_plane, wait_for_edits,
};
use crate::inventory::count_voters;
use crate::journal::StepId;
use crate::member::MemberTarget;
use crate::steps::{Step, execute, member_list, retry};
use crate::unprotected::setup_everywhere;

/// A confirmed plan. It is saved from before the first change until the rejoin is finished or undone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rejoin {
    pub id: String,
    pub member: MemberSetup,
    pub control_plane: Option<ControlPlane>,
    /// Saved as a number, whereas a [`ClusterId`] is serialised as a string.
    pub(super) cluster_id: u64,
    /// The voters that stay.
    pub remaining: Vec<MemberFacts>,
    pub removed: Vec<MemberFacts>,
    /// The client URL through which the cluster was found.
    pub endpoint: String,
    pub quota_bytes: Option<u64>,
    /// The old data may have keys that the cluster lacks.
    #[serde(default)]
    pub(super) has_foreign_data: bool,
}

/// What the steps need besides the plan.
#[derive(Clone, Copy)]
struct Run<'a> {
    rejoin: &'a Rejoin,
    access: &'a Access,
    /// The timeout of each wait.
    wait: Duration,
}

fn plan_file() -> PathBuf {
    state_dir().join("rejoin.json")
}

impl Rejoin {
    pub(super) fn saved() -> Option<Self> {
        serde_json::from_slice(&std::fs::read(plan_file()).ok()?).ok()
    }

    /// Discards an unfinished rejoin, whose cluster a recovery has replaced.
    pub fn forget() -> Result<()> {
        Ok(quorate_control::config_file::remove(&plan_file())?)
    }

    pub fn cluster_id(&self) -> ClusterId {
        ClusterId(self.cluster_id)
    }

    /// Whether the cluster has been replaced since, or the member became a voter and lost its data.
    pub(super) async fn is_stale(&self, access: &Access) -> bool {
        match self.added_member(access).await {
            // Before etcd 3.4, a member is a voter even before it has started.
            Ok(Some(own)) => {
                !own.is_learner && !own.name.is_empty() && !self.member.data_dir().member().exists()
            }
            Ok(None) => false,
            Err(error) => matches!(error, RecoveryError::Refused { .. }),
        }
    }

    /// The plan in a few lines.
    pub fn changes(&self) -> Result<Vec<String>> {
        let (label, kept) = (self.member.supervisor().label(), kept_path(&self.id, &self.member));
        let mut lines = vec![format!("stop {label}, and keep any data in {}", kept.display())];
        let edits = self.reconfiguration(&self.remaining)?;
        lines.extend(edits.summary());
        let by_hand = "wait until you have changed its settings";
        lines.extend((!edits.by_hand.is_empty()).then(|| by_hand.to_owned()));
        let removed = self.removed.iter().map(describe);
        lines.extend(removed.map(|old| format!("remove member {old} for good")));
        lines.push(format!("add {} as a learner, and promote it", self.member.name()));
        let restart = "restart the Kubernetes control plane";
        lines.extend(self.control_plane.iter().map(|_| restart.to_owned()));
        Ok(lines)
    }

    /// Whether the rejoin waits for edits that only the operator can make.
    pub fn needs_edits(&self) -> Result<bool> {
        Ok(!self.reconfiguration(&self.remaining)?.by_hand.is_empty())
    }

    /// The edits as lines for the operator: a diff, and then the manual changes.
    pub fn edits(&self) -> Result<Vec<String>> {
        let edits = self.reconfiguration(&self.remaining)?;
        Ok([edits.diff(&self.member), edits.instructions(&self.member)].concat())
    }

    pub fn steps(&self, access: &Access) -> Vec<String> {
        let run = Run { rejoin: self, access, wait: Duration::ZERO };
        run.leave_steps()
            .into_iter()
            .chain(run.join_steps())
            .map(|step| step.planned.title)
            .collect()
    }

    /// `setup_follows` omits the advice to schedule backups.
    pub async fn afterwards(
        &self,
        access: &Access,
        place: &Place,
        setup_follows: bool,
    ) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        let alarms = access.connect([&self.endpoint]).await?.maintenance().alarm_list().await;
        if alarms.is_ok_and(|listed| !listed.alarms.is_empty()) {
            let doctor = Call::new(["doctor"]).as_root().line(place);
            lines.push(format!("warning: an alarm is active, so writes fail. Run `{doctor}` now."));
        }
        lines.extend(enable_at_boot(&self.member, str::to_owned));
        // The other hosts' agents know only the members that existed at their `setup`.
        if !setup_follows && !has_backup_service() {
            lines.push(setup_everywhere(self.member.name(), place));
        }
        if self.has_foreign_data {
            let list = list_old_keys(&kept_path(&self.id, &self.member));
            lines.push(format!(
                "The old data may have keys that this cluster lacks. Before you remove it, list them with `{}`. The list includes \
                 keys that were deleted on purpose, so copy only those that you need, with a prefix in place of --all-keys.",
                list.line(place)
            ));
        }
        let had_data = kept_path(&self.id, &self.member).exists();
        let edits = self.reconfiguration(&self.remaining)?;
        lines.extend(leftovers_of(&self.id, &self.member, &edits, had_data));
        Ok(lines)
    }

    /// Runs the steps, and returns the resulting number of voters.
    pub async fn run(&self, access: &Access, wait: Duration, is_verbose: bool) -> Result<usize> {
        write_atomic(&plan_file(), &serde_json::to_vec(self).expect("a plan is plain data"))?;
        let run = Run { rejoin: self, access, wait };
        // A member that an earlier run added may already be a voter, and must not be stopped again.
        let mut steps =
            if self.added_member(access).await?.is_none() { run.leave_steps() } else { Vec::new() };
        steps.extend(run.join_steps());
        execute(steps, None, is_verbose).await?;
        let n_voters = count_voters(&self.members(access).await?);
        std::fs::remove_file(plan_file()).map_err(RecoveryError::io("remove", &plan_file()))?;
        discard_if_empty(&self.id, &self.member);
        Ok(n_voters)
    }

    /// Removes the learner, and gives this host its old data and settings back. Removed members stay removed.
    pub async fn undo(&self, access: &Access, wait: Duration, place: &Place) -> Result<()> {
        let added = match self.added_member(access).await {
            // This rejoin still keeps the member stopped, so the member cannot have become a voter.
            Err(error) if held_by().as_ref() == Some(&self.id) => {
                let remove = Call::new(["ctl", "member", "remove"]).line(place);
                report_warning(&format!(
                    "cannot check whether a learner was added: {error}. If so, remove it with `{remove}`."
                ));
                None
            }
            added => added?,
        };
        if added.as_ref().is_some_and(|added| !added.is_learner) {
            let what = format!("{} is a voter already", self.member.name());
            return Err(RecoveryError::refused(
                what,
                Hint::from("Run ").code(Call::new(["rejoin"])).then(" to finish."),
            ));
        }
        report_step(&revert_member(&self.managed(), self.reconfiguration(&self.remaining)?).await?);
        if let Some(learner) = &added {
            report_step(&Run { rejoin: self, access, wait }.remove(learner).await?);
        }
        report_step(&self.apply(Action::Release).await?);
        if let Some(control_plane) = &self.control_plane {
            start_control_plane(control_plane, &Host::Local, None).await?;
        }
        std::fs::remove_file(plan_file()).map_err(RecoveryError::io("remove", &plan_file()))
    }

    fn managed(&self) -> Managed<'_> {
        Managed { host: Host::Local, id: &self.id, member: &self.member }
    }

    async fn apply(&self, action: Action) -> Result<String> {
        Ok(self.managed().change(action).await?)
    }

    /// A joining member must list exactly the cluster's members.
    fn reconfiguration(&self, others: &[MemberFacts]) -> Result<Reconfiguration> {
        let own = &self.member.installation;
        let others = others.iter().map(|other| {
            let has_name = !other.name.is_empty() && other.name != own.name;
            (if has_name { &other.name } else { &other.id }, &other.peer_urls)
        });
        let all = others.chain([(&own.name, &own.peer_urls)]);
        let pairs =
            all.flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        Ok(self.member.reconfiguration(pairs.collect::<Vec<_>>().join(","), self.quota_bytes)?)
    }

    async fn members(&self, access: &Access) -> Result<Vec<MemberFacts>> {
        match member_list(&access.connect([&self.endpoint]).await?).await? {
            (id, members) if id == self.cluster_id() => Ok(members),
            _ => Err(RecoveryError::refused(
                format!("{} has left cluster {}", self.endpoint, self.cluster_id()),
                Hint::from("Run ").code(Call::new(["rejoin"])).then(" again, to make a new plan."),
            )),
        }
    }

    /// Finds the member that this rejoin has added in the member list.
    async fn added_member(&self, access: &Access) -> Result<Option<MemberFacts>> {
        let own = MemberTarget::of(&self.member);
        let is_new = |listed: &MemberFacts| {
            own.shares_peer_url(&listed.peer_urls)
                && self.removed.iter().all(|old| old.id != listed.id)
        };
        Ok(self.members(access).await?.into_iter().find(is_new))
    }
}

impl<'a> Run<'a> {
    /// The steps before the member is added.
    fn leave_steps(self) -> Vec<Step<'a>> {
        let Rejoin { id, member, control_plane, removed, remaining, .. } = self.rejoin;
        let (name, commands) = (member.name(), member.supervisor().commands());
        let mut steps = Vec::from_iter(control_plane.iter().map(|control_plane| {
            let title = "stop the Kubernetes control plane on this host";
            Step::new(
                StepId::StopKubernetes,
                title,
                "",
                stop_control_plane(control_plane, &Host::Local),
            )
        }));
        let (title, stop) =
            (format!("stop {name}: {}", commands.stop), self.rejoin.apply(Action::Stop));
        // The step also keeps a member from starting, so it runs in either case.
        let stop = Step::new(StepId::Stop, title, "", stop);
        steps.push(if member.was_started { stop.brief(format!("stopped {name}")) } else { stop });
        let edit = async move {
            self.wait_for_edits(remaining).await.map(|_| "they are ready".to_owned())
        };
        steps.push(Step::new(StepId::Edit, "wait for any edits that only you can make", "", edit));
        steps.extend(removed.iter().map(|old| {
            let title = format!("remove member {}; this cannot be undone", describe(old));
            Step::new(StepId::OfMember(format!("remove-{}", old.id)), title, "", self.remove(old))
                .brief("{}")
        }));
        let title = format!("move the old data to {}", kept_path(id, member).display());
        let set_aside =
            async move { change_data(&self.rejoin.managed(), DataAction::SetAside(None)).await };
        steps.push(Step::new(StepId::SetAside, title, "", set_aside));
        steps
    }

    fn join_steps(self) -> Vec<Step<'a>> {
        let Rejoin { member, control_plane, .. } = self.rejoin;
        let (name, peers) = (member.name(), member.installation.peer_urls.join(","));
        let start =
            format!("make the edits, and start it: {}", member.supervisor().commands().start);
        let add = async move { Ok(format!("member {}", self.add().await?)) };
        let mut steps = vec![
            Step::new(StepId::AddLearner, format!("add {name} at {peers} as a learner"), "", add),
            Step::new(StepId::StartFirst, start, "", self.start()).brief(format!("started {name}")),
            Step::new(StepId::join(name), "promote it once it has caught up", "", self.promote())
                .brief("it has caught up, and votes"),
        ];
        steps.extend(control_plane.iter().map(|control_plane| {
            let title = "start the API server, then the controllers, and restart the kubelet";
            let run = start_control_plane(
                control_plane,
                &Host::Local,
                Some(self.waiting("the API server")),
            );
            Step::new(StepId::StartKubernetes, title, "", run).brief("started the control plane")
        }));
        steps
    }

    fn waiting(self, what: &str) -> Waiting {
        Waiting::new(what, self.wait, report_step)
    }

    async fn membership(self) -> Result<Membership> {
        Ok(Membership::new(self.access.connect([&self.rejoin.endpoint]).await?))
    }

    async fn remove(self, old: &MemberFacts) -> Result<String> {
        let (membership, id) = (self.membership().await?, old.member_id());
        let waiting = self.waiting("the cluster to remove a member");
        retry(waiting, async || Ok(membership.remove_failed(id).await?)).await?;
        Ok(format!("removed member {}", describe(old)))
    }

    async fn add(self) -> Result<MemberId> {
        let (membership, urls) =
            (self.membership().await?, &self.rejoin.member.installation.peer_urls);
        let waiting = self.waiting("the cluster to accept a learner");
        retry(waiting, async || Ok(membership.ensure_learner(urls).await?)).await
    }

    /// Computes the member's edits, and waits until the operator has made the manual ones.
    async fn wait_for_edits(self, others: &[MemberFacts]) -> Result<Reconfiguration> {
        let edits = self.rejoin.reconfiguration(others)?;
        wait_for_edits(&self.rejoin.managed(), &edits, self.waiting("your edits")).await?;
        Ok(edits)
    }

    /// Lists the members again, because they may have changed since the plan was made.
    async fn start(self) -> Result<String> {
        let own = MemberTarget::of(&self.rejoin.member);
        let mut others = self.rejoin.members(self.access).await?;
        others.retain(|other| !own.shares_peer_url(&other.peer_urls));
        self.rejoin.apply(Action::Configure(self.wait_for_edits(&others).await?)).await?;
        self.rejoin.apply(Action::Start).await
    }

    async fn promote(self) -> Result<String> {
        let Rejoin { member, remaining, endpoint, .. } = self.rejoin;
        let started = self.rejoin.managed().started(Instant::now());
        // A follower alone cannot tell whether the learner is alive.
        let peers = remaining.iter().flat_map(|other| &other.peer_urls);
        let mut urls = container_endpoints(&Vec::from_iter(
            peers.chain(&member.installation.peer_urls).cloned(),
        ));
        urls.retain(|url| url != endpoint);
        let cluster = self.access.connect([endpoint].into_iter().chain(&urls)).await?;
        let membership = Membership::new(cluster.clone());
        let name = member.name();
        let removed = || BackupError::Cluster { what: format!("{name} has been removed again") };
        let id = self.rejoin.added_member(self.access).await?.ok_or_else(removed)?.member_id();
        let goal = started.goal(&format!("{name} to catch up"));
        let promoted = retry(self.waiting(&goal), async || Ok(membership.promote(id).await?));
        started.unless_it_fails(Box::pin(promoted)).await?;
        let mut waiting = self.waiting(&goal);
        while !self.access.view(&member.ports(true).await.endpoint).await.has_quorum() {
            waiting.pause("it is a voter, but does not serve reads yet").await?;
        }
        self.reclaim_space(id, cluster).await?;
        Ok(format!("{name} is a voter and serves reads"))
    }

    /// The member has joined in any case, and [`Rejoin::afterwards`] reports an alarm that remains.
    async fn reclaim_space(self, id: MemberId, cluster: Client) -> Result<()> {
        let Rejoin { member, endpoint, quota_bytes, .. } = self.rejoin;
        let reclaim = Reclaim {
            id,
            quota: member.installation.effective_quota().max(quota_bytes.unwrap_or_default()),
            joined: self.access.connect([member.ports(true).await.endpoint]).await?,
            other: self.access.connect([endpoint]).await?,
            cluster,
        };
        if let Err(error) = reclaim.run().await {
            report_warning(&format!("{} may be close to its quota: {error}", member.name()));
        }
        Ok(())
    }
}
