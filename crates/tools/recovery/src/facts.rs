//! The result of a survey. Cluster IDs are hexadecimal.

use jiff::Timestamp;
use quorate_observe::member_address::{Address, ListedBy};

#[derive(Clone, Debug, Default)]
pub struct ClusterSurvey {
    /// This host comes first.
    pub hosts: Vec<Host>,
    /// The best state that the store has of this cluster.
    pub backup: Option<Backup>,
    /// Why the store could not be read.
    pub store_problem: Option<String>,
    /// The recoveries that the store or this host has a record of.
    pub replacements: Vec<Replacement>,
}

/// A recovery has put the cluster `new` in the place of `old`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub old: String,
    pub new: String,
}

#[derive(Clone, Debug)]
pub struct Host {
    pub address: Address,
    /// The member is installed on this host, beside others or alone.
    pub is_here: bool,
    pub presence: Presence,
    pub data: Data,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    Serves(Serving),
    /// The member runs, but has not shown that it is part of a quorum.
    Runs,
    /// The host is up, and the member does not run.
    Stopped,
    /// The host is off, or cut off from this one.
    Silent,
    /// None of its names resolves here, so it has not even been tried.
    Unresolved,
}

/// What a member with a quorum says of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Serving {
    /// A client URL that other hosts can use, if it has one.
    pub url: String,
    /// Empty if it does not say.
    pub cluster_id: String,
    pub revision: Option<i64>,
    pub n_members: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    NotExamined,
    /// With the reason why the examination has failed.
    Unavailable(String),
    NotInstalled,
    /// The host has no data. With the reason why its member cannot join yet.
    Unprepared(String),
    Absent,
    /// With the reason why it cannot be read.
    Damaged(String),
    Readable(Log),
}

/// How far a member's data reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// Empty if the WAL is lost.
    pub cluster_id: String,
    pub n_members: usize,
    pub n_voters: usize,
    pub is_voter: bool,
    /// The term and index of the last entry.
    pub end: (u64, u64),
    /// The revision in its database. Every write up to it was committed.
    pub revision: i64,
    /// The highest revision that its log may reach. `None` if damage hides it.
    pub revision_max: Option<i64>,
    /// No client has ever written a key to it.
    pub is_empty: bool,
    /// Why a plain start would not help.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub cluster_id: String,
    /// Selects its timeline, as the value of `--cluster-id`.
    pub scope: String,
    /// With its deltas.
    pub revision: i64,
    pub taken_at: Timestamp,
    pub n_keys: u64,
    /// The cluster has begun a new history since, without most of these keys.
    pub precedes_wipe: bool,
}

impl ClusterSurvey {
    /// Whether nothing shows that a key was ever written to this cluster.
    pub fn may_be_empty(&self, cluster: &Serving) -> bool {
        cluster.revision == Some(1) && self.logs_of(cluster).all(|log| log.is_empty)
    }

    /// Keys of the v2 API have no revision, so only a member's data shows them. That does not matter if the data that exists
    /// elsewhere has revisions.
    pub fn is_empty(&self, cluster: &Serving) -> bool {
        let logs = self.hosts.iter().filter_map(Host::log).map(Log::reach);
        let served = self.hosts.iter().filter_map(|host| host.serving()?.revision);
        let stored = self.backup.iter().map(|backup| backup.revision);
        let has_revisions = logs.chain(served).chain(stored).any(|revision| revision > 1);
        self.may_be_empty(cluster) && (has_revisions || self.logs_of(cluster).next().is_some())
    }

    fn logs_of(&self, cluster: &Serving) -> impl Iterator<Item = &Log> {
        let is_member = |host: &&Host| host.serving().is_some_and(|it| it.is_same_cluster(cluster));
        self.hosts.iter().filter(is_member).filter_map(Host::log)
    }

    /// Removes each address that has led to a serving member which an earlier one, such as its name, leads to as well.
    pub fn drop_aliases(&mut self) {
        for host in std::mem::take(&mut self.hosts) {
            let is_alias = |earlier: &Host| {
                let ids = earlier.serving().zip(host.serving());
                ids.is_some_and(|(one, other)| one.cluster_id == other.cluster_id)
                    && earlier.address.is_same(&host.address)
            };
            if host.address.listed_by == ListedBy::Operator || !self.hosts.iter().any(is_alias) {
                self.hosts.push(host);
            }
        }
    }

    /// The settings may give a member another address than the data does, because it has moved, or in another spelling.
    /// Keeps such an address only if it shows more life.
    pub fn drop_second_addresses(&mut self) {
        let life = |host: &Host| (host.serving().is_some(), host.is_running(), host.is_up());
        let all = self.hosts.clone();
        self.hosts.retain(|host| {
            let is_better = |other: &Host| {
                other.address.listed_by <= ListedBy::Data
                    && other.address.name == host.address.name
                    && life(other) >= life(host)
            };
            host.address.listed_by != ListedBy::Settings || !all.iter().any(is_better)
        });
    }

    pub fn is_replaced(&self, old: &str, new: &str) -> bool {
        self.replacements.iter().any(|known| known.old == old && known.new == new)
    }
}

impl Host {
    pub fn log(&self) -> Option<&Log> {
        match &self.data {
            Data::Readable(log) => Some(log),
            _ => None,
        }
    }

    pub fn serving(&self) -> Option<&Serving> {
        match &self.presence {
            Presence::Serves(serving) => Some(serving),
            _ => None,
        }
    }

    pub fn is_up(&self) -> bool {
        !matches!(self.presence, Presence::Silent | Presence::Unresolved)
    }

    pub fn is_running(&self) -> bool {
        matches!(self.presence, Presence::Serves(_) | Presence::Runs)
    }

    /// Whether its member has been examined, and so can be stopped and started.
    pub fn is_examined(&self) -> bool {
        matches!(self.data, Data::Absent | Data::Damaged(_) | Data::Readable(_))
    }

    /// Whether a login could show more.
    pub fn is_examinable(&self) -> bool {
        let is_unknown = matches!(self.data, Data::NotExamined | Data::Unavailable(_));
        is_unknown && self.is_up() && !self.is_here
    }
}

impl Data {
    /// Whether a login has shown that the host has neither a usable member nor its data.
    pub fn is_blank(&self) -> bool {
        matches!(self, Self::NotInstalled | Self::Unprepared(_))
    }
}

impl Log {
    /// The highest revision that the data is known to be able to reach.
    pub fn reach(&self) -> i64 {
        self.revision_max.unwrap_or(self.revision)
    }
}

impl Serving {
    /// A member that was started without its data may found a one-member cluster with the old ID.
    pub fn is_same_cluster(&self, other: &Self) -> bool {
        let ids = [&self.cluster_id, &other.cluster_id];
        if ids.iter().any(|id| id.is_empty()) {
            return true;
        }
        ids[0] == ids[1] && (self.url == other.url || self.n_members.min(other.n_members) > 1)
    }
}
