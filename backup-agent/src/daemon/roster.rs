//! The roster: one object per cluster that says which members' hosts have an agent. The lease names only the active one.
//!
//! Each agent enters its own host, and leaves when it stops. A write that is lost in a race is repeated after the next
//! read. Nothing but a note in `status` and `doctor` depends on it.
//!
//! A host is recognized by the members' peer URLs. No host is named as lacking an agent while any agent has no member's
//! address, as in the Helm chart, on a separate backup host, or in a container's own network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::store::{Observed, SnapshotStore};
use quorate_client::Client;
use quorate_net::{host_of, is_local};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::election::{Decision, stores_in_order};
use super::probe::Reachability;
use super::reload::Connections;
use super::state::DaemonOptions;
use super::status_file::{Role, StatusFile};

const RENEW_AFTER: SignedDuration = SignedDuration::from_hours(1);
/// For a host that is lost with its agent. This allows for the difference between clocks.
const EXPIRE_AFTER: SignedDuration = SignedDuration::from_hours(3);
const TIMEOUT: Duration = Duration::from_secs(8);
/// How long leaving the roster may delay the agent's exit.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Roster {
    /// By the host in the members' peer URLs.
    hosts: BTreeMap<String, Host>,
    /// Set by an agent that has none of those addresses. It may be on a backup host, or in a container beside any member.
    outsider_seen_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Host {
    members: Vec<String>,
    agent_seen_at: Option<Timestamp>,
}

/// The cluster as one agent sees it.
#[derive(Clone, Default)]
struct View {
    cluster_id: String,
    /// The members' names, by host.
    members: BTreeMap<String, Vec<String>>,
    own_hosts: Vec<String>,
}

fn is_within(limit: SignedDuration, at: Option<Timestamp>, now: Timestamp) -> bool {
    at.is_some_and(|at| now.duration_since(at).abs() < limit)
}

impl Roster {
    /// Empty unless all agents are on members' hosts, because only then is one expected on each.
    fn members_without_agent(&self, now: Timestamp) -> Vec<String> {
        let has_agent = |host: &Host| is_within(EXPIRE_AFTER, host.agent_seen_at, now);
        if is_within(EXPIRE_AFTER, self.outsider_seen_at, now)
            || !self.hosts.values().any(has_agent)
        {
            return Vec::new();
        }
        let lacking = self.hosts.values().filter(|host| !has_agent(host));
        let mut names = Vec::from_iter(lacking.flat_map(|host| host.members.clone()));
        names.sort_unstable();
        names
    }

    fn enter(&mut self, view: &View, now: Timestamp) {
        self.hosts.retain(|host, _| view.members.contains_key(host));
        for (host, members) in &view.members {
            self.hosts.entry(host.clone()).or_default().members.clone_from(members);
        }
        for seen_at in self.entries_of(view) {
            if !is_within(RENEW_AFTER, *seen_at, now) {
                *seen_at = Some(now);
            }
        }
    }

    fn leave(&mut self, view: &View) {
        for seen_at in self.entries_of(view) {
            *seen_at = None;
        }
    }

    fn entries_of(&mut self, view: &View) -> Vec<&mut Option<Timestamp>> {
        if view.own_hosts.is_empty() {
            return vec![&mut self.outsider_seen_at];
        }
        let own = self.hosts.iter_mut().filter(|(name, _)| view.own_hosts.contains(*name));
        own.map(|(_, host)| &mut host.agent_seen_at).collect()
    }

    /// A missing or damaged roster is empty.
    fn decode(object: Option<&Observed>) -> Self {
        object.and_then(|object| serde_json::from_slice(&object.bytes).ok()).unwrap_or_default()
    }
}

impl View {
    /// `None` if the members cannot be listed.
    async fn of(client: &Client) -> Option<Self> {
        let listed = client.cluster().member_list_local().await.ok()?;
        let cluster_id = format!("{:x}", listed.header?.cluster_id);
        // Names are looked up with a blocking call.
        let sort = move || {
            let mut view = Self { cluster_id, ..Self::default() };
            // A member has no name until it has started.
            for member in listed.members.into_iter().filter(|member| !member.name.is_empty()) {
                let Some(url) = member.peer_ur_ls.first() else { continue };
                let host = host_of(url).to_owned();
                if !view.members.contains_key(&host) && is_local(url) {
                    view.own_hosts.push(host.clone());
                }
                view.members.entry(host).or_default().push(member.name);
            }
            view
        };
        tokio::task::spawn_blocking(sort).await.ok()
    }

    /// False if no host can lack an agent.
    fn needs_roster(&self) -> bool {
        self.members.len() > self.own_hosts.len().max(1)
    }
}

fn roster_object(cluster_id: &str) -> String {
    format!("{cluster_id}/agents.json")
}

/// The store in which the election looks first, which the agents are most likely to share.
fn shared_store(all: &Arc<dyn SnapshotStore>) -> Arc<dyn SnapshotStore> {
    Arc::clone(stores_in_order(all).first().map_or(all, |replica| &replica.store))
}

/// The names of the members on whose hosts no agent is known. Empty if the roster cannot be read.
pub async fn members_without_agent(all: &Arc<dyn SnapshotStore>, cluster_id: &str) -> Vec<String> {
    let read = timeout(TIMEOUT, shared_store(all).observe(&roster_object(cluster_id))).await;
    let object = read.ok().and_then(Result::ok).flatten();
    Roster::decode(object.as_ref()).members_without_agent(Timestamp::now())
}

/// Returns the changed roster, and whether the store already had it.
async fn update(
    all: &Arc<dyn SnapshotStore>,
    view: &View,
    change: impl FnOnce(&mut Roster),
) -> Result<(Roster, bool)> {
    let store = shared_store(all);
    let name = roster_object(&view.cluster_id);
    let object = store.observe(&name).await?;
    let stored = Roster::decode(object.as_ref());
    let mut roster = stored.clone();
    change(&mut roster);
    let is_unchanged = roster == stored;
    if !is_unchanged {
        store.replace(&name, serde_json::json!(roster).to_string().into(), object.as_ref()).await?;
    }
    Ok((roster, is_unchanged))
}

/// Keeps this agent in the roster, and the hosts without one in its status.
pub(super) struct Attendance {
    connections: watch::Receiver<Arc<Connections>>,
    status: StatusFile,
    lease_duration: Duration,
}

impl Attendance {
    pub(super) fn new(
        connections: watch::Receiver<Arc<Connections>>,
        status: StatusFile,
        options: &DaemonOptions,
    ) -> Self {
        Self { connections, status, lease_duration: options.lease_duration }
    }

    pub(super) async fn run(self, decisions: watch::Receiver<Decision>, resign: CancellationToken) {
        let mut entered = None;
        resign.run_until_cancelled(Box::pin(self.attend(decisions, &mut entered))).await;
        let Some(view) = entered else { return };
        let store = Arc::clone(&self.connections.borrow().store);
        let leaving = update(&store, &view, |roster| roster.leave(&view));
        if !matches!(timeout(LEAVE_TIMEOUT, Box::pin(leaving)).await, Ok(Ok(_))) {
            tracing::debug!("cannot leave the roster; the entry will expire");
        }
    }

    async fn attend(&self, mut decisions: watch::Receiver<Decision>, entered: &mut Option<View>) {
        let mut cluster_id = None;
        let mut due_at = Instant::now();
        while decisions.changed().await.is_ok() {
            let decision = decisions.borrow_and_update().clone();
            let is_coordinated = matches!(decision.role, Role::Active | Role::Standby)
                && decision.reach == Reachability::Quorum
                && decision.error.is_none()
                && decision.mismatch.is_none();
            if !is_coordinated || (decision.cluster_id == cluster_id && Instant::now() < due_at) {
                continue;
            }
            cluster_id = decision.cluster_id;
            let round = timeout(TIMEOUT, Box::pin(self.round(entered))).await;
            let (lacking, pause) =
                round.ok().flatten().unwrap_or((Vec::new(), self.lease_duration));
            self.status.update_if_changed(|status| status.members_without_agent = lacking);
            due_at = Instant::now() + pause;
        }
    }

    /// Returns the members without an agent, and the pause until the next round.
    async fn round(&self, entered: &mut Option<View>) -> Option<(Vec<String>, Duration)> {
        let connections = Arc::clone(&self.connections.borrow());
        let view = View::of(&connections.client).await?;
        // A cluster that has shrunk still has to drop its former hosts.
        if !view.needs_roster() && entered.is_none() {
            return Some((Vec::new(), self.lease_duration));
        }
        *entered = Some(view.clone());
        let now = Timestamp::now();
        let updated = update(&connections.store, &view, |roster| roster.enter(&view, now)).await;
        let log = |error: &BackupError| tracing::debug!(%error, "cannot update the roster");
        let (roster, is_unchanged) = updated.inspect_err(log).ok()?;
        let lacking = roster.members_without_agent(now);
        let pause = if !is_unchanged {
            // The write may have lost a race.
            self.lease_duration / 6
        } else if lacking.is_empty() {
            self.lease_duration * 10
        } else {
            self.lease_duration
        };
        Some((lacking, pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::UNIX_EPOCH;

    /// The view from `own_hosts` of a cluster in which `c` has two members.
    fn from(own_hosts: &[&str]) -> View {
        let names = |names: &[&str]| Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let members = [("a", names(&["m1"])), ("b", names(&["m2"])), ("c", names(&["m3", "m4"]))];
        let members = members.into_iter().map(|(host, names)| (host.to_owned(), names)).collect();
        View { cluster_id: String::new(), members, own_hosts: names(own_hosts) }
    }

    fn with_agents(hosts: &[&[&str]]) -> Roster {
        let mut roster = Roster::default();
        hosts.iter().for_each(|own| roster.enter(&from(own), START));
        roster
    }

    #[test]
    fn hosts_are_named_only_if_all_agents_are_on_members_hosts() {
        let lacking = |hosts: &[&[&str]]| with_agents(hosts).members_without_agent(START).join(" ");
        assert_eq!(lacking(&[&["a"]]), "m2 m3 m4");
        assert_eq!(lacking(&[&["a"], &["c"]]), "m2");
        assert_eq!(lacking(&[&["a"], &["b"], &["c"]]), "");
        assert_eq!(lacking(&[]), "", "no backups, or only agents of 0.4.0");
        assert_eq!(lacking(&[&[]]), "", "the chart, or a backup host");
        assert_eq!(lacking(&[&["a"], &[]]), "");
        assert!(from(&["a"]).needs_roster() && !from(&["a", "b", "c"]).needs_roster());
    }

    #[test]
    fn an_agent_is_forgotten_when_it_stops_or_expires_and_a_host_with_its_last_member() {
        let mut roster = with_agents(&[&["a"], &["b"], &["c"]]);
        roster.leave(&from(&["b"]));
        assert_eq!(roster.members_without_agent(START), ["m2"]);

        let mut view = from(&["a"]);
        view.members.remove("b");
        roster.enter(&view, START + RENEW_AFTER);
        assert!(roster.members_without_agent(START + RENEW_AFTER).is_empty());
        assert_eq!(roster.members_without_agent(START + EXPIRE_AFTER), ["m3", "m4"]);
    }
}
