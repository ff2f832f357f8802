//! The rule table in display order, and the report that evaluating it produces.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{
    Location, Remedy, Thresholds, host, latency, leader, members, quorum, space, versions,
};
use crate::model::{ClusterSnapshot, Measure, MemberId, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The cluster rejects requests or is about to lose data.
    Critical,
    /// One more failure would make it critical.
    Warning,
    Info,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

/// A problem detected by a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The rule ID. Stable, because scripts match it.
    pub rule: &'static str,
    /// Distinguishes findings of the same rule. `rule` and `subject` identify a finding for as long as it lasts.
    pub subject: String,
    pub severity: Severity,
    /// The affected members. Empty if the finding is about the whole cluster.
    pub members: Vec<MemberId>,
    pub title: String,
    /// The measurements that triggered the rule.
    pub evidence: String,
    pub advice: String,
    /// Possible fixes, best first.
    pub remedies: Vec<Remedy>,
    /// Related screens.
    pub places: Vec<Location>,
    /// When this session first saw the finding. Set by [`crate::timeline::Timeline`].
    pub since: Option<Timestamp>,
    /// When the finding was resolved. Resolved findings are kept for a while so that a reader sees that they ended.
    pub over_since: Option<Timestamp>,
}

impl Finding {
    pub(super) fn new(rule: &'static str, severity: Severity, title: impl Into<String>) -> Self {
        Self {
            rule,
            subject: String::new(),
            severity,
            members: Vec::new(),
            title: title.into(),
            evidence: String::new(),
            advice: String::new(),
            remedies: Vec::new(),
            places: Vec::new(),
            since: None,
            over_since: None,
        }
    }

    /// Sets the affected members and links to them.
    pub(super) fn about(mut self, members: impl IntoIterator<Item = MemberId>) -> Self {
        self.members = members.into_iter().collect();
        self.places.extend(self.members.iter().map(|id| Location::Member { id: *id }));
        if let [only] = self.members[..] {
            self.subject = only.to_string();
        }
        self
    }

    pub(super) fn subject(mut self, subject: impl Into<String>) -> Self {
        self.subject = subject.into();
        self
    }

    pub(super) fn evidence(mut self, evidence: impl Into<String>) -> Self {
        self.evidence = evidence.into();
        self
    }

    pub(super) fn advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = advice.into();
        self
    }

    pub(super) fn remedy(mut self, remedy: Remedy) -> Self {
        self.remedies.push(remedy);
        self
    }

    pub(super) fn location(mut self, location: Location) -> Self {
        self.places.push(location);
        self
    }

    /// Links to a chart: of the affected member if there is exactly one, otherwise of all members.
    pub(super) fn chart(self, measure: Measure) -> Self {
        let member = if let [only] = self.members[..] { Some(only) } else { None };
        self.location(Location::Chart { measure, member })
    }

    /// Whether both describe the same problem, possibly with different measurements.
    pub fn is_same(&self, other: &Self) -> bool {
        self.rule == other.rule && self.subject == other.subject
    }
}

/// The overall state of the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterState {
    /// Reads succeed and there are no warnings.
    Healthy,
    /// The cluster serves reads or at least has a leader, but something is wrong.
    Degraded,
    /// There is no leader, and enough members are confirmed dead or hung to rule out a quorum.
    NoQuorum,
    /// The reachable members have no leader. The unreachable ones may still form a quorum.
    NoLeaderInSight,
    /// No member is reachable or grants access, so the state is unknown.
    #[default]
    OutOfSight,
}

impl ClusterState {
    pub fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::NoQuorum => "no quorum",
            Self::NoLeaderInSight => "no leader visible",
            Self::OutOfSight => "no contact",
        }
    }

    /// `is_worrying` says whether there is any warning or critical finding.
    fn of(cluster: &ClusterSnapshot, has_warnings: bool) -> Self {
        if !cluster.members.iter().any(|member| member.state.is_reached()) {
            return Self::OutOfSight;
        }
        let serves = cluster.is_serving.known() == Some(&true);
        let has_leader = matches!(cluster.leader.known(), Some(Some(_)));
        match (serves, has_leader) {
            (true, _) if !has_warnings => Self::Healthy,
            (true, _) | (false, true) => Self::Degraded,
            (false, false) if cluster.is_majority_gone() => Self::NoQuorum,
            // A member that denies access does not reveal whether it has a leader.
            (false, false) if cluster.denies_access() => Self::OutOfSight,
            (false, false) => Self::NoLeaderInSight,
        }
    }
}

/// The result of evaluating all rules.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    pub state: ClusterState,
    /// Most severe first.
    pub findings: Vec<Finding>,
    /// The number of rules that had the data they need.
    pub n_checked: usize,
    /// Rules skipped for lack of data.
    pub not_checked: Vec<NotChecked>,
}

/// A rule that was skipped for lack of data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotChecked {
    pub rule: &'static str,
    /// A lower-case description of the problem.
    pub reason: String,
}

pub(super) enum Verdict {
    Checked(Vec<Finding>),
    NotKnown(String),
}

impl Verdict {
    pub(super) fn fine() -> Self {
        Self::Checked(Vec::new())
    }
}

pub(super) type Check = fn(&ClusterSnapshot, &Thresholds) -> Verdict;

pub(super) struct Rule {
    name: &'static str,
    check: Check,
}

pub(super) const RULES: [Rule; 23] = [
    Rule { name: "reachable", check: quorum::reachable },
    Rule { name: "quorum", check: quorum::quorum },
    Rule { name: "one-cluster", check: quorum::one_cluster },
    Rule { name: "leader", check: leader::has_leader },
    Rule { name: "serving", check: leader::serving },
    Rule { name: "leader-agreement", check: leader::agreement },
    Rule { name: "leader-changes", check: leader::changes },
    Rule { name: "member-up", check: members::up },
    Rule { name: "member-access", check: members::access },
    Rule { name: "member-started", check: members::started },
    Rule { name: "member-lag", check: members::lag },
    Rule { name: "member-lists", check: members::lists_agree },
    Rule { name: "learner", check: members::learner },
    Rule { name: "alarm", check: space::alarm },
    Rule { name: "quota", check: space::quota },
    Rule { name: "fragmentation", check: space::fragmentation },
    Rule { name: "fsync", check: latency::fsync },
    Rule { name: "commit", check: latency::commit },
    Rule { name: "read-latency", check: latency::linearizable_read },
    Rule { name: "versions", check: versions::versions },
    Rule { name: "certificate", check: host::certificate },
    Rule { name: "clock", check: host::clock },
    Rule { name: "files", check: host::files },
];

pub fn evaluate(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Report {
    let mut report = Report {
        state: ClusterState::OutOfSight,
        findings: Vec::new(),
        n_checked: 0,
        not_checked: Vec::new(),
    };
    for rule in &RULES {
        match (rule.check)(snapshot, thresholds) {
            Verdict::Checked(findings) => {
                report.n_checked += 1;
                report.findings.extend(findings);
            }
            Verdict::NotKnown(reason) => {
                report.not_checked.push(NotChecked { rule: rule.name, reason });
            }
        }
    }
    // A stable sort keeps rule order within a severity, so the list does not jump around.
    report.findings.sort_by_key(|finding| finding.severity);
    let has_warnings = report.findings.iter().any(|finding| finding.severity < Severity::Info);
    report.state = ClusterState::of(snapshot, has_warnings);
    report
}

/// If every value is unknown, returns the first one's reason.
pub(super) fn all_unknown<'a, T: 'a>(values: impl Iterator<Item = &'a Value<T>>) -> Option<String> {
    let mut first = None;
    for value in values {
        match value.reason() {
            Some(reason) => first = first.or(Some(reason.to_owned())),
            None => return None,
        }
    }
    Some(first.unwrap_or_else(|| "no known members".into()))
}
