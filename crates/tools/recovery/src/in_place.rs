//! The part of a request that describes an in-place recovery: the hosts as they were found, and what changes on them.

use std::path::PathBuf;

use quorate_backup::format::manifest::MemberFacts;
use quorate_cluster::membership::is_majority;
use quorate_control::ssh::Destination;
use quorate_control::state::state_dir;
use quorate_control::{ControlPlane, MemberSetup};
use quorate_host::installation::LocalClient;
use quorate_net::host_of;
use serde::{Deserialize, Serialize};

use crate::inventory::{Inventory, count_voters};
use crate::text::list;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InPlace {
    /// The time at which the plan was made. It is part of the name of every file, directory and container that the recovery keeps.
    pub id: String,
    /// This host comes first.
    pub hosts: Vec<HostPlan>,
    /// The value of `--ssh`.
    pub named_hosts: Vec<Destination>,
    pub ssh_config: Option<PathBuf>,
    /// The name of the member whose data is recovered, unless the source is a backup.
    pub source_member: Option<String>,
    /// The source as the operator confirmed it. A survivor's data is moved, so a resumed run cannot read it again.
    pub inventory: Inventory,
    /// The members that must not run: those that the source names, and those that any host's data names.
    #[serde(default)]
    pub old_members: Vec<MemberFacts>,
    /// What the survey found, for the plan.
    pub findings: Vec<String>,
    #[serde(default)]
    pub evidence: LossEvidence,
    /// For a rollback, the members of the running cluster. Otherwise empty.
    #[serde(default)]
    pub present_members: Vec<MemberFacts>,
    /// The writes on the examined hosts that the new cluster lacks, for the plan.
    #[serde(default)]
    pub set_aside: Vec<SetAside>,
    /// The highest revision that an examined host may have.
    #[serde(default)]
    pub revision_max: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    /// Which writes, and how many.
    pub writes: String,
    pub member: String,
    /// The data directory that will have them, on that member's host.
    pub path: PathBuf,
}

/// What showed that the cluster is lost, besides the silence of the members that were not reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossEvidence {
    /// The names of the running members that have no leader.
    pub leaderless: Vec<String>,
    /// Those of them that have had none since they started.
    pub restarted: Vec<String>,
    /// The IDs of the old members whose addresses do not resolve on this host.
    pub unresolved: Vec<String>,
    /// The IDs of the old members that do not run on a host that is up, and that was not examined.
    #[serde(default)]
    pub stopped: Vec<String>,
    /// Those of `stopped` whose hosts have no member with data, as a login has shown.
    #[serde(default)]
    pub blank: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPlan {
    /// `None` for this host.
    pub ssh: Option<Destination>,
    /// `None` if the host only runs a control plane.
    pub member: Option<MemberSetup>,
    pub control_plane: Option<ControlPlane>,
    /// The term and index at which a survivor's log ended when the plan was made.
    pub log_end: Option<(u64, u64)>,
    /// The member was started without data, or its cluster has been replaced. Its quorum does not block the recovery.
    pub is_standalone: bool,
    /// The services on this host that use the lost cluster.
    #[serde(default)]
    pub clients: Vec<LocalClient>,
    #[serde(default)]
    pub has_backup_service: bool,
}

/// A new ID for a recovery or a rejoin.
pub fn new_id() -> String {
    id_at(jiff::Timestamp::now())
}

pub fn id_at(at: jiff::Timestamp) -> String {
    at.strftime("%Y%m%dT%H%M%SZ").to_string()
}

impl HostPlan {
    pub fn label(&self) -> String {
        match (&self.member, &self.ssh) {
            (Some(member), _) => member.name().to_owned(),
            (None, Some(destination)) => destination.host().to_owned(),
            (None, None) => "this host".to_owned(),
        }
    }

    /// A command for the plan, with the host that runs it.
    pub fn command(&self, command: &str) -> String {
        match &self.ssh {
            Some(destination) => format!("[{destination}] {command}"),
            None => command.to_owned(),
        }
    }
}

/// Old members whose hosts are up, and whose data was not examined.
pub struct Unexamined {
    /// Their names, as a list for a message.
    pub names: String,
    /// The value of `--ssh` that examines them.
    pub hosts: String,
}

impl InPlace {
    /// In the order of the request's members.
    pub fn members(&self) -> impl Iterator<Item = (&HostPlan, &MemberSetup)> {
        self.hosts.iter().filter_map(|host| Some((host, host.member.as_ref()?)))
    }

    pub fn member(&self, index: usize) -> (&HostPlan, &MemberSetup) {
        self.members().nth(index).expect("the request has one member for each of these")
    }

    /// This host's member, which is restored.
    pub fn first(&self) -> &MemberSetup {
        self.member(0).1
    }

    pub fn source(&self) -> Option<(&HostPlan, &MemberSetup)> {
        self.members().find(|(_, member)| Some(member.name()) == self.source_member.as_deref())
    }

    pub fn control_planes(&self) -> impl Iterator<Item = (&HostPlan, &ControlPlane)> {
        self.hosts.iter().filter_map(|host| Some((host, host.control_plane.as_ref()?)))
    }

    /// The old members whose addresses are on none of the hosts.
    pub fn unreached(&self) -> Vec<&MemberFacts> {
        let is_reached = |old: &MemberFacts| {
            self.members().any(|(_, member)| member.is_listed_at(&old.peer_urls))
        };
        self.old_members.iter().filter(|old| !is_reached(old)).collect()
    }

    /// The old members whose hosts do not respond.
    pub fn silent(&self) -> Vec<&MemberFacts> {
        let LossEvidence { unresolved, stopped, .. } = &self.evidence;
        let mut silent = self.unreached();
        silent.retain(|old| !unresolved.contains(&old.id) && !stopped.contains(&old.id));
        silent
    }

    /// Whether the members may have a quorum, because this is a rollback.
    pub fn may_serve(&self) -> bool {
        !self.present_members.is_empty()
    }

    pub fn is_present(&self, old: &MemberFacts) -> bool {
        self.present_members.contains(old)
    }

    /// The old members that could not even be tried.
    pub fn unresolved(&self) -> Vec<&MemberFacts> {
        self.old_members.iter().filter(|old| self.evidence.unresolved.contains(&old.id)).collect()
    }

    /// The old members whose hosts are up, and were not examined.
    pub fn stopped(&self) -> Vec<&MemberFacts> {
        let LossEvidence { stopped, blank, .. } = &self.evidence;
        let is_stopped = |old: &&MemberFacts| stopped.contains(&old.id) && !blank.contains(&old.id);
        self.old_members.iter().filter(is_stopped).collect()
    }

    /// The [stopped](Self::stopped) members that may have newer data. `None` for a rollback, which does not need it.
    pub fn unexamined(&self) -> Option<Unexamined> {
        let stopped = self.stopped();
        if stopped.is_empty() || self.may_serve() {
            return None;
        }
        let names = list(&Vec::from_iter(stopped.iter().map(|old| old.label())));
        let hosts = stopped.iter().filter_map(|old| Some(host_of(old.peer_urls.first()?)));
        Some(Unexamined { names, hosts: Vec::from_iter(hosts).join(",") })
    }

    /// Whether the [stopped](Self::stopped) members would make a quorum with the examined survivors, if they have their data.
    pub fn may_only_need_start(&self) -> bool {
        let is_survivor = |old: &&MemberFacts| {
            // A WAL that is joined to a backup has no database to start with.
            let mut members = self.members().skip(usize::from(self.inventory.joined().is_some()));
            members
                .any(|(host, member)| host.log_end.is_some() && member.is_listed_at(&old.peer_urls))
        };
        let stopped = self.stopped();
        let survivors = self.old_members.iter().filter(is_survivor);
        !stopped.is_empty() && self.is_majority(survivors.chain(stopped))
    }

    /// Whether these old members are a majority of the old voters.
    pub fn is_majority<'a>(&self, members: impl IntoIterator<Item = &'a MemberFacts>) -> bool {
        is_majority(count_voters(members), count_voters(&self.old_members))
    }
}

pub fn prepared_snapshot(in_place: &InPlace) -> PathBuf {
    state_dir().join(format!("snapshot-{}", in_place.id))
}
