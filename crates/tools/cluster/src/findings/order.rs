//! Puts the findings in the order in which to act on them, and folds those that another one explains under it.
//!
//! An outage comes first, unless a critical finding has its cause. If only a warning has, the outage takes over that
//! warning's advice, so that the first finding always has the next step.

use serde::Serialize;

use super::rules::{Disk, Role};
use super::{ClusterState, Finding, Report, Rule, Severity};
use quorate_observe::{ClusterSnapshot, Reach, is_loopback};

/// Identifies a finding for as long as it lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FindingId {
    pub rule: Rule,
    pub subject: String,
}

/// What a finding says, where its rule and its severity do not show that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nature {
    /// Why a member is out of reach.
    Cause,
    /// Only that it is.
    Symptom,
    /// Nothing has failed yet.
    Forecast,
    Other,
}

/// What a finding is about, where another finding of a different rule or member can be about the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    FullDatabase,
    PeerCertificate,
    /// A member cannot start, and only the other members' hosts can show why.
    WaitsForPeers,
    /// A server of another cluster is in a member's place.
    Stranger,
    /// A host shows why its server is in another cluster than expected.
    Separation,
    /// A member runs, but not at the address that the others dial or accept. It only seems to be down.
    WrongAddress,
    /// Writes commit although no majority seems to be alive.
    Contradiction,
}

/// A finding's position in the chain from a root cause to an outage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    OnHost,
    InCluster,
    Member,
    Lag,
    Outage,
}

impl Finding {
    pub fn id(&self) -> FindingId {
        FindingId { rule: self.rule, subject: self.subject.clone() }
    }

    fn is_problem(&self) -> bool {
        self.severity < Severity::Info && self.over_since.is_none()
    }

    fn role(&self) -> Role {
        self.rule.causality().role
    }

    /// Whether it says that the cluster as a whole makes no progress.
    fn is_outage(&self) -> bool {
        let is_about_cluster = match self.role() {
            Role::Outage | Role::Service => true,
            Role::Stall => self.members.is_empty(),
            _ => false,
        };
        is_about_cluster && self.severity == Severity::Critical
    }

    /// `None` if it is not part of the chain.
    fn causal_depth(&self) -> Option<Depth> {
        if !self.is_problem() {
            return None;
        }
        match self.role() {
            _ if self.topic == Some(Topic::Contradiction) => Some(Depth::InCluster),
            Role::HostFault if self.nature == Nature::Cause => Some(Depth::OnHost),
            Role::Certificate if self.nature == Nature::Cause => Some(Depth::InCluster),
            Role::Split if self.severity == Severity::Critical => Some(Depth::InCluster),
            Role::MemberOut | Role::Stall => Some(Depth::Member),
            Role::Lag => Some(Depth::Lag),
            Role::Service if self.severity == Severity::Warning => Some(Depth::Lag),
            Role::Service | Role::Outage => Some(Depth::Outage),
            _ => None,
        }
    }

    /// Whether `other` may follow from this finding.
    fn may_cause(&self, other: &Self) -> bool {
        let is_slow_disk = self.role() == Role::SlowDisk && self.is_problem();
        let shares_member = other.members.iter().any(|id| self.members.contains(id));
        let is_slowness = other.rule.causality().follows_slow_disk
            || (other.rule == Rule::MemberUp && shares_member);
        (is_slow_disk && is_slowness)
            || (self.role() == Role::Stall && other.role() == Role::Stall && other.is_outage())
            || self.causal_depth().is_some_and(|depth| other.causal_depth() > Some(depth))
    }

    /// Whether `other` needs no step besides this finding's.
    fn explains(&self, other: &Self) -> bool {
        if !self.is_problem() || !other.is_problem() || other.severity < self.severity {
            return false;
        }
        let is_same_member =
            !other.members.is_empty() && other.members.iter().all(|id| self.members.contains(id));
        let is_its_cause = self.nature == Nature::Cause && is_same_member;
        let is_symptom = other.nature == Nature::Symptom;
        match (other.rule, other.role()) {
            (_, Role::MemberOut) if self.topic == Some(Topic::Contradiction) => is_same_member,
            (Rule::Alarm, _) => {
                self.topic == Some(Topic::FullDatabase) && other.topic == self.topic
            }
            (_, Role::MemberOut) if self.causal_depth() == Some(Depth::OnHost) => {
                // The first member of a broken link is the one that the others cannot dial.
                let is_dialled = other.members.first().is_some_and(|id| self.members.contains(id));
                is_same_member || (is_dialled && self.topic == Some(Topic::WrongAddress))
            }
            (_, Role::HostFault) => {
                self.role() == Role::Certificate
                    && is_its_cause
                    && other.topic == Some(Topic::PeerCertificate)
            }
            (Rule::Certificate, _) if is_its_cause && self.role() == Role::HostFault => {
                self.topic == Some(Topic::PeerCertificate) && other.topic == self.topic
            }
            (Rule::MemberAccess, _) if is_its_cause => true,
            (Rule::MemberUp, _) if is_its_cause => self.topic == Some(Topic::PeerCertificate),
            (Rule::Quorum, _) if self.topic == Some(Topic::WrongAddress) => true,
            (Rule::Quorum, _) => is_symptom && self.may_cause(other),
            (rule, _) if rule.causality().fails_in_outage && self.is_outage() => true,
            _ => {
                let follows =
                    is_same_member && self.causal_depth().is_some() && self.may_cause(other);
                is_symptom && (self.is_outage() || follows)
            }
        }
    }

    /// Whether this is a slow disk, and `other` another measurement of it.
    fn is_disk_behind(&self, other: &Self, cluster: &ClusterSnapshot) -> bool {
        if self.role() != Role::SlowDisk || other.severity < self.severity {
            return false;
        }
        let is_same_member = other.members.iter().all(|id| self.members.contains(id));
        let is_leader = cluster.leader_member().is_some_and(|it| self.members.contains(&it.id));
        match other.rule.causality().measures {
            Some(Disk::Own) => is_same_member,
            Some(Disk::OwnOrLeaders) => is_same_member || is_leader,
            // A critical latency is above the election timeout, so the member has probably lost the leadership.
            None if other.rule == Rule::LeaderChanges => {
                self.severity == Severity::Critical || (is_leader && self.is_problem())
            }
            None => false,
        }
    }

    fn take_advice_of(&mut self, cause: &Self) {
        // The outage's own advice has the cautions that go with its own steps.
        self.advice = format!(
            "First, {}. {} If the outage lasts: {}",
            cause.title, cause.advice, self.advice
        );
        self.advised_first = Some(cause.id());
        self.remedies.retain(|own| !cause.remedies.contains(own));
        let usable = cause.remedies.iter().filter(|remedy| !remedy.commands.is_empty());
        self.remedies.splice(..0, usable.cloned());
    }
}

impl Report {
    /// The findings that are folded under this one.
    pub fn folded_under(&self, finding: &Finding) -> impl Iterator<Item = &Finding> + use<'_> {
        let id = Some(finding.id());
        self.findings.iter().filter(move |other| other.explained_by == id)
    }

    /// Puts the most severe findings first, among those each cause before its consequences, and folded findings after the one
    /// that explains them. Otherwise the order is kept, so that the list does not jump around.
    pub fn sort(&mut self) {
        let all = std::mem::take(&mut self.findings).into_iter();
        let (mut open, mut folded): (Vec<_>, Vec<_>) =
            all.partition(|it| it.explained_by.is_none());
        open.sort_by_key(|finding| finding.severity);
        for at in 0..open.len() {
            let follows =
                |other: &Finding| other.severity == open[at].severity && open[at].may_cause(other);
            if let Some(to) = open[..at].iter().position(follows) {
                open[to..=at].rotate_right(1);
            }
        }
        for finding in open {
            let id = Some(finding.id());
            self.findings.push(finding);
            self.findings.extend(folded.extract_if(.., |other| other.explained_by == id));
        }
        self.findings.append(&mut folded);
    }

    pub(super) fn fold(&mut self, cluster: &ClusterSnapshot) {
        self.fold_endpoints(cluster);
        self.sort();
        for at in 1..self.findings.len() {
            let (earlier, [finding, ..]) = self.findings.split_at_mut(at) else { break };
            let mut open = earlier.iter().filter(|it| it.explained_by.is_none());
            if finding.explained_by.is_none() {
                let cause =
                    open.find(|it| it.explains(finding) || it.is_disk_behind(finding, cluster));
                finding.explained_by = cause.map(Finding::id);
            }
        }
        let is_about_learner = |it: &Finding| {
            it.members.iter().any(|id| cluster.member(*id).is_some_and(|member| member.is_learner))
        };
        if let Some((outage, rest)) =
            self.findings.split_first_mut().filter(|(first, _)| first.is_outage())
            && let Some(cause) = rest.iter().find(|it| {
                it.explained_by.is_none()
                    && !is_about_learner(it)
                    && it.causal_depth() < Some(Depth::Lag)
                    && it.may_cause(outage)
            })
        {
            outage.take_advice_of(cause);
            let id = cause.id();
            for finding in
                rest.iter_mut().filter(|it| it.id() == id || it.explained_by.as_ref() == Some(&id))
            {
                finding.explained_by = Some(outage.id());
            }
        }
        self.sort();
    }

    /// If this host shows why every endpoint fails, the endpoints are not the problem.
    fn fold_endpoints(&mut self, cluster: &ClusterSnapshot) {
        let causes = self.findings.iter().filter(|it| it.causal_depth() == Some(Depth::OnHost));
        let Some((id, severity, topic)) =
            causes.min_by_key(|it| it.severity).map(|it| (it.id(), it.severity, it.topic))
        else {
            return;
        };
        let has_idle_service = cluster.audit.host.iter().any(|host| host.idle_service.is_some());
        let is_local = |url: &str| {
            (has_idle_service && is_loopback(url))
                || cluster.local_members().any(|local| {
                    let is_shared = local.examined.lockout.as_ref().is_some_and(|it| it.is_shared);
                    local.serves(url) || is_shared || local.blocked_peers().next().is_some()
                })
        };
        if (self.reachability.quorum == Reach::Broken && topic != Some(Topic::WrongAddress))
            || !cluster.unmatched_endpoints.iter().all(|it| is_local(&it.endpoint))
        {
            return;
        }
        for finding in self.findings.iter_mut().filter(|it| it.rule == Rule::Reachable) {
            if severity <= finding.severity || self.state == ClusterState::NoContact {
                finding.explained_by = Some(id.clone());
            }
        }
    }
}
