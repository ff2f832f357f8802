//! The rules in the order they are shown, what each may answer, and the report over all of them.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Place, Remedy, Thresholds, leader, host, members, quorum, space, latency, versions};
use crate::model::{ClusterSnapshot, Measure, MemberId, Value};

/// How urgent a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The cluster refuses work or is about to lose data.
    Critical,
    /// One more fault makes it critical.
    Warning,
    /// Worth knowing.
    Info,
}

impl Severity {
    /// The word shown.
    pub fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The rule's name, stable for scripts.
    pub rule: &'static str,
    /// What tells it from the rule's other findings; with the rule's name it stays the same while the finding lasts.
    pub subject: String,
    /// How urgent it is.
    pub severity: Severity,
    /// The members concerned; empty if it is about the whole cluster.
    pub members: Vec<MemberId>,
    /// What is wrong, in a few words.
    pub title: String,
    /// The figures that say so.
    pub evidence: String,
    /// What to do next.
    pub advice: String,
    /// The ways out, the best first.
    pub remedies: Vec<Remedy>,
    /// Where to look.
    pub places: Vec<Place>,
    /// Since when, as far as this program has watched; a [`crate::timeline::Chronicle`] knows.
    pub since: Option<Timestamp>,
    /// When it ended. It is told for a while, so that whoever reads it learns that it is over.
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

    /// The members concerned; they are places to look at, too.
    pub(super) fn about(mut self, members: impl IntoIterator<Item = MemberId>) -> Self {
        self.members = members.into_iter().collect();
        self.places.extend(self.members.iter().map(|id| Place::Member { id: *id }));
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

    pub(super) fn place(mut self, place: Place) -> Self {
        self.places.push(place);
        self
    }

    /// A chart of one measure: of the only member concerned, or of all.
    pub(super) fn chart(self, measure: Measure) -> Self {
        let member = if let [only] = self.members[..] { Some(only) } else { None };
        self.place(Place::Chart { measure, member })
    }

    /// Whether both speak of the same thing, if perhaps with other figures.
    pub fn is_same(&self, other: &Self) -> bool {
        self.rule == other.rule && self.subject == other.subject
    }
}

/// The state of the cluster in one word.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterState {
    /// Reads get through, and nothing is wrong.
    Healthy,
    /// Reads get through or may do so at any moment; something is wrong.
    Degraded,
    /// There is no leader, and the members that are dead or hung alone leave no majority.
    NoQuorum,
    /// There is no leader among those that are reached; the others are only silent and may serve without them and us.
    NoLeaderInSight,
    /// Nobody is reached, or nobody answers us: nothing is claimed.
    #[default]
    OutOfSight,
}

impl ClusterState {
    /// The words shown.
    pub fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::NoQuorum => "no quorum",
            Self::NoLeaderInSight => "no leader visible",
            Self::OutOfSight => "no contact",
        }
    }

    /// By the picture, and by whether anything was found that should worry.
    fn of(cluster: &ClusterSnapshot, is_worrying: bool) -> Self {
        if !cluster.members.iter().any(|member| member.state.is_reached()) {
            return Self::OutOfSight;
        }
        let serves = cluster.is_serving.known() == Some(&true);
        let has_leader = matches!(cluster.leader.known(), Some(Some(_)));
        match (serves, has_leader) {
            (true, _) if !is_worrying => Self::Healthy,
            (true, _) | (false, true) => Self::Degraded,
            (false, false) if cluster.is_majority_gone() => Self::NoQuorum,
            // Whoever refuses us says nothing of a leader.
            (false, false) if cluster.refuses_us() => Self::OutOfSight,
            (false, false) => Self::NoLeaderInSight,
        }
    }
}

/// The verdict of all rules.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The state of the cluster.
    pub state: ClusterState,
    /// What was found, most urgent first.
    pub findings: Vec<Finding>,
    /// Rules that had what they need.
    pub n_checked: usize,
    /// Rules that lack a figure, with the reason.
    pub not_checked: Vec<NotChecked>,
}

/// A rule that could not judge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotChecked {
    /// The rule's name.
    pub rule: &'static str,
    /// What is missing, a lower-case fragment.
    pub reason: String,
}

/// A rule's answer.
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

/// Runs all rules.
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
    // Stable: rules of one severity keep their order, so the list does not jump.
    report.findings.sort_by_key(|finding| finding.severity);
    let is_worrying = report.findings.iter().any(|finding| finding.severity < Severity::Info);
    report.state = ClusterState::of(snapshot, is_worrying);
    report
}

/// The reason to give when every member lacks a figure: the first member's.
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
