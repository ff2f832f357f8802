//! The event timeline: changes of leaders, members, alarms and findings, and the actions run. It is derived from
//! consecutive snapshots, live or replayed.
//!
//! The servers' metrics also reveal a few events from before the first snapshot. Those are marked, because their times
//! come from the servers' clocks and only their order is reliable.

mod events;
mod labels;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use jiff::{SignedDuration, Timestamp};

use crate::findings::{Finding, Location, Memory, Report, Rule, Severity, Thresholds, evaluate};
use crate::plan::AuditRecord;
pub use events::{EVENTS_MAX, Event, EventSeverity, Source};
use events::{Events, Problem};
use labels::record_state_change;
use quorate_advice::text::short_duration;
use quorate_observe::{
    Alarm, AlarmKind, ClusterSnapshot, Measure, MemberId, MemberSnapshot, MemberState, Series,
    Value,
};

/// How many resolved findings are kept.
const RESOLVED_MAX: usize = 50;

/// Rules whose findings already have a dedicated event.
const RULES_WITH_OWN_EVENT: [Rule; 5] =
    [Rule::MemberUp, Rule::MemberStarted, Rule::Alarm, Rule::Leader, Rule::Quorum];

/// Rules whose input arrives after the first snapshot. Their informational findings create no events: they appear late,
/// but nothing in the cluster has changed.
const LATE_INPUT_RULES: [Rule; 5] =
    [Rule::AnonymousAccess, Rule::LocalMember, Rule::Backup, Rule::Certificate, Rule::Metrics];

/// The observed history of one cluster.
#[derive(Debug, Clone)]
pub struct Timeline {
    thresholds: Thresholds,
    events: Events,
    series: Series,
    report: Report,
    memory: Memory,
    resolved: VecDeque<Finding>,
    last: Option<PreviousState>,
}

/// The state that the next snapshot is compared with.
#[derive(Debug, Clone)]
struct PreviousState {
    /// The last known leader and its term.
    leader: Option<(MemberId, u64)>,
    leaderless_since: Option<Timestamp>,
    alarms: Vec<Alarm>,
    members: BTreeMap<MemberId, PreviousMember>,
    compact_revision: Option<i64>,
}

/// What the timeline remembers about one member.
#[derive(Debug, Clone)]
struct PreviousMember {
    label: String,
    is_learner: bool,
    /// The last conclusive state.
    state: MemberState,
    /// When the member last stopped being healthy, or when it was first seen.
    since: Timestamp,
    process_start: Option<Timestamp>,
}

impl Timeline {
    pub fn new(thresholds: Thresholds) -> Self {
        let report = evaluate(&ClusterSnapshot::empty(), &thresholds);
        let (events, resolved) = (Events::default(), VecDeque::new());
        Self {
            thresholds,
            events,
            series: Series::default(),
            report,
            memory: Memory::default(),
            resolved,
            last: None,
        }
    }

    /// Updates the timeline with the next snapshot.
    pub fn note(&mut self, cluster: &ClusterSnapshot) {
        self.series.note(cluster);
        self.update_findings(cluster);
        if cluster.members.is_empty() {
            return;
        }
        let mut last = self.last.take().unwrap_or_else(|| {
            self.record_earlier_events(cluster);
            PreviousState::of(cluster)
        });
        self.record_leader(cluster, &mut last);
        self.record_alarms(cluster, &mut last);
        self.record_members(cluster, &mut last);
        self.record_compaction(cluster, &mut last);
        self.last = Some(last);
    }

    /// Records an action run by this session.
    pub fn record_action(&mut self, act: &AuditRecord) {
        let (weight, end) = match act.is_complete {
            true => (EventSeverity::Info, "done".to_owned()),
            false => {
                let why = act.steps.last().map_or("", |step| &step.text);
                (EventSeverity::Warning, format!("stopped: {why}"))
            }
        };
        let text = format!("{}: {end}", act.title);
        self.events.push(Event::new(act.ended, Source::Here, weight, text, Vec::new()));
    }

    /// The findings of the latest snapshot, each with its start time.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Recently resolved findings, newest first.
    pub fn resolved(&self) -> impl Iterator<Item = &Finding> {
        self.resolved.iter()
    }

    /// All events, oldest first.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Event> + ExactSizeIterator {
        self.events.0.iter()
    }

    /// The points of all events on a time axis, in no particular order.
    pub fn markers(&self) -> impl Iterator<Item = (Timestamp, EventSeverity)> {
        self.events().flat_map(Event::markers)
    }

    pub fn series(&self) -> &Series {
        &self.series
    }

    /// Adds an event that this session has observed.
    fn observe(
        &mut self,
        at: Timestamp,
        weight: EventSeverity,
        text: String,
        places: Vec<Location>,
    ) {
        self.events.push(Event::seen(at, weight, text, places));
    }

    /// Re-evaluates the rules. Ongoing findings keep their start time, and create another event if they get worse.
    fn update_findings(&mut self, cluster: &ClusterSnapshot) {
        let mut report = evaluate(cluster, &self.thresholds);
        self.memory.amend(cluster, &mut report);
        let before = std::mem::replace(&mut self.report, report);
        let mut new_or_worse = Vec::new();
        for finding in &mut self.report.findings {
            let previous = before.findings.iter().find(|old| old.is_same(finding));
            let previous =
                previous.or_else(|| before.findings.iter().find(|old| is_regraded(old, finding)));
            let since = previous.and_then(|old| old.since);
            finding.since = since.or_else(|| Some(start_time(cluster, finding)));
            // `Severity` sorts the worst first.
            if previous.is_none_or(|old| finding.severity < old.severity) {
                new_or_worse.push(finding.clone());
            }
        }
        let current = &self.report.findings;
        let is_gone = |old: &Finding| !current.iter().any(|now| now.is_same(old));
        self.resolved.retain(is_gone);
        let mut ended = Vec::new();
        for old in before.findings.into_iter().filter(is_gone) {
            match current.iter().find(|now| is_regraded(&old, now)) {
                Some(now) => self.events.continue_as(&problem_of(&old), &problem_of(now)),
                None if is_superseded(cluster, &old) => {}
                None => ended.push(old),
            }
        }
        // The findings of the first successful snapshot are not changes, so they create no events.
        let is_first = self.last.is_none();
        for finding in new_or_worse {
            if !is_first && creates_event(&finding) {
                let weight = match finding.severity {
                    Severity::Critical => EventSeverity::Critical,
                    Severity::Warning => EventSeverity::Warning,
                    Severity::Info => EventSeverity::Info,
                };
                let problem = problem_of(&finding);
                self.events
                    .begin(problem, Event::seen(cluster.at, weight, finding.title, finding.places));
            }
        }
        // A finding also disappears when its member stops responding. That does not mean that it was resolved.
        for mut finding in ended.into_iter().filter(|finding| is_observable(cluster, finding)) {
            if !is_first && creates_event(&finding) {
                let text = format!("resolved: {}", finding.title);
                let event =
                    Event::seen(cluster.at, EventSeverity::Good, text, finding.places.clone());
                let lasted = span(finding.since.unwrap_or(cluster.at), cluster.at);
                self.events.end(&problem_of(&finding), format!("resolved after {lasted}"), event);
            }
            finding.over_since = Some(cluster.at);
            self.resolved.push_front(finding);
            self.resolved.truncate(RESOLVED_MAX);
        }
    }

    /// Adds the events that the metrics reveal from before the first snapshot.
    fn record_earlier_events(&mut self, cluster: &ClusterSnapshot) {
        let (source, weight) = (Source::Metrics, EventSeverity::Info);
        for member in &cluster.members {
            if let Some(&at) = member.started.known() {
                let changes = member.leader_changes_seen.known().filter(|changes| **changes > 1);
                let changes = changes.map_or_else(String::new, |changes| {
                    format!("; {changes} leader changes since then")
                });
                let text = format!("{} started{changes}", member.label());
                let places = vec![Location::Member { id: member.id }];
                self.events.push(Event::new(at, source, weight, text, places));
            }
        }
        if let Some(at) = last_compaction(cluster) {
            let text = "last compaction before this session".into();
            self.events.push(Event::new(at, source, weight, text, Vec::new()));
        }
    }

    /// Adds an event when the leader is lost, changes, is re-elected or returns.
    fn record_leader(&mut self, cluster: &ClusterSnapshot, last: &mut PreviousState) {
        let Value::Known(leader) = cluster.leader else { return };
        let Some(leader) = leader else {
            if last.leaderless_since.is_none() {
                last.leaderless_since = Some(cluster.at);
                let places = vec![Location::Chart { measure: Measure::Puts, member: None }];
                let event =
                    Event::seen(cluster.at, EventSeverity::Critical, "no leader".into(), places);
                self.events.begin(Problem::NoLeader, event);
            }
            return;
        };
        let current = (leader, cluster.term.known().copied().unwrap_or_default());
        let change = last.leader.filter(|before| *before != current).map(|(before, term)| {
            let (old, new) = (cluster.label_of(before), cluster.label_of(leader));
            match before == leader {
                true => format!("{new} re-elected, term {term} → {}", current.1),
                false => format!("leader {old} → {new}, term {term} → {}", current.1),
            }
        });
        let places = vec![
            Location::Member { id: leader },
            Location::Chart { measure: Measure::Puts, member: None },
        ];
        if let Some(since) = last.leaderless_since.take() {
            let gap = span(since, cluster.at);
            let change = change.unwrap_or_else(|| "leader available again".to_owned());
            let text = format!("{change}; no leader for {gap}");
            let event = Event::seen(cluster.at, EventSeverity::Good, text, places);
            self.events.end(&Problem::NoLeader, format!("for {gap}; {change}"), event);
        } else if let Some(change) = change {
            self.observe(cluster.at, EventSeverity::Info, change, places);
        }
        last.leader = Some(current);
    }

    fn record_alarms(&mut self, cluster: &ClusterSnapshot, last: &mut PreviousState) {
        let Some(alarms) = cluster.alarms.known() else { return };
        let text = |alarm: &Alarm| {
            format!("alarm {} on {}", alarm.kind.label(), cluster.label_of(alarm.member))
        };
        for alarm in alarms.iter().filter(|alarm| !last.alarms.contains(alarm)) {
            let event = Event::seen(
                cluster.at,
                EventSeverity::Critical,
                text(alarm),
                vec![Location::Alarms],
            );
            self.events.begin(Problem::Alarm(alarm.clone()), event);
        }
        for alarm in last.alarms.iter().filter(|alarm| !alarms.contains(alarm)) {
            let text = format!("{} cleared", text(alarm));
            let event = Event::seen(cluster.at, EventSeverity::Good, text, vec![Location::Alarms]);
            self.events.end(&Problem::Alarm(alarm.clone()), "cleared".to_owned(), event);
        }
        last.alarms.clone_from(alarms);
    }

    /// Adds an event for each member that was added, removed, promoted or restarted, or whose state has changed.
    fn record_members(&mut self, cluster: &ClusterSnapshot, last: &mut PreviousState) {
        for (id, known) in last.members.extract_if(.., |id, _| cluster.member(*id).is_none()) {
            let text = format!("{} ({id}) was removed", known.label);
            self.observe(cluster.at, EventSeverity::Info, text, Vec::new());
        }
        for member in &cluster.members {
            let places = vec![Location::Member { id: member.id }];
            let label = member.label();
            let Some(known) = last.members.get_mut(&member.id) else {
                let kind = if member.is_learner { "learner" } else { "voter" };
                let text = format!("{label} was added as a {kind}");
                last.members.insert(member.id, PreviousMember::of(cluster, member));
                self.observe(cluster.at, EventSeverity::Info, text, places);
                continue;
            };
            if known.is_learner && !member.is_learner {
                self.observe(
                    cluster.at,
                    EventSeverity::Good,
                    format!("{label} was promoted"),
                    places.clone(),
                );
            }
            let started = member.started.known().copied();
            // Allow for jitter: the start time is a float that some systems recompute from the clock.
            if let (Some(before), Some(now)) = (known.process_start, started)
                && now.duration_since(before) > SignedDuration::from_secs(2)
            {
                self.observe(cluster.at, EventSeverity::Info, format!("{label} restarted"), places);
            }
            if !member.state.is_undecided() && member.state.label() != known.state.label() {
                record_state_change(&mut self.events, member, known, cluster.at);
                if known.state == MemberState::Healthy {
                    let silence = member.state.silence().unwrap_or_default();
                    known.since = cluster.at.checked_sub(silence).unwrap_or(cluster.at);
                }
                known.state = member.state.clone();
            }
            known.label.clone_from(&label);
            known.is_learner = member.is_learner;
            known.process_start = started.or(known.process_start);
        }
    }

    /// Compares revisions, because a member has no compaction time until it compacts after its start.
    fn record_compaction(&mut self, cluster: &ClusterSnapshot, last: &mut PreviousState) {
        let revisions = cluster.members.iter().filter_map(|member| member.compact_revision.known());
        let Some(&now) = revisions.max() else { return };
        // Both -1 and 0 mean "never compacted".
        if last.compact_revision.replace(now).is_some_and(|before| now > before.max(0)) {
            let text = "history was compacted".into();
            self.observe(cluster.at, EventSeverity::Info, text, Vec::new());
        }
    }
}

impl PreviousState {
    fn of(cluster: &ClusterSnapshot) -> Self {
        let leader = cluster.leader.known().copied().flatten();
        let members = cluster.members.iter().map(|m| (m.id, PreviousMember::of(cluster, m)));
        Self {
            leader: leader.zip(cluster.term.known().copied()),
            leaderless_since: None,
            alarms: Vec::new(),
            members: members.collect(),
            compact_revision: None,
        }
    }
}

impl PreviousMember {
    fn of(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Self {
        // Start from a healthy state, so that a problem in the first snapshot counts as a change and is reported once.
        let state = match &member.state {
            MemberState::NeverStarted => MemberState::NeverStarted,
            _ => MemberState::Healthy,
        };
        Self {
            label: member.label(),
            is_learner: member.is_learner,
            state,
            since: cluster.at,
            process_start: member.started.known().copied(),
        }
    }
}

fn span(since: Timestamp, until: Timestamp) -> String {
    short_duration(until.duration_since(since).unsigned_abs())
}

fn problem_of(finding: &Finding) -> Problem {
    Problem::Finding { rule: finding.rule, subject: finding.subject.clone() }
}

/// Whether `now` is the problem of `old` at another severity. Rules that group members by severity put it into the
/// subject, so such a finding changes its identity when it gets worse or better.
fn is_regraded(old: &Finding, now: &Finding) -> bool {
    let ungraded = |finding: &Finding| finding.subject.replace(finding.severity.label(), "");
    let shares_members =
        old.members == now.members || old.members.iter().any(|id| now.members.contains(id));
    old.rule == now.rule
        && old.severity != now.severity
        && shares_members
        && ungraded(old) == ungraded(now)
}

/// Whether a worse finding of another rule has taken this one's place.
fn is_superseded(cluster: &ClusterSnapshot, finding: &Finding) -> bool {
    finding.rule == Rule::Quota && cluster.has_alarm(&AlarmKind::Nospace)
}

fn creates_event(finding: &Finding) -> bool {
    let is_late_info =
        finding.severity == Severity::Info && LATE_INPUT_RULES.contains(&finding.rule);
    !RULES_WITH_OWN_EVENT.contains(&finding.rule) && !is_late_info
}

/// Whether a member that the finding is about responds or has been removed.
fn is_observable(cluster: &ClusterSnapshot, finding: &Finding) -> bool {
    let responds = |member: &MemberSnapshot| {
        matches!(member.state, MemberState::Healthy | MemberState::Impaired { .. })
    };
    match finding.members.as_slice() {
        [] => cluster.members.iter().any(responds),
        members => members.iter().any(|id| cluster.member(*id).is_none_or(responds)),
    }
}

/// When a finding began. For an unresponsive member, that is when it stopped responding.
fn start_time(cluster: &ClusterSnapshot, finding: &Finding) -> Timestamp {
    let member = match finding.members[..] {
        [only] if finding.rule == Rule::MemberUp => cluster.member(only),
        _ => None,
    };
    let silence = member.and_then(|member| member.state.silence()).unwrap_or_default();
    cluster.at.checked_sub(silence).unwrap_or(cluster.at)
}

/// The time of the latest compaction on any member.
fn last_compaction(cluster: &ClusterSnapshot) -> Option<Timestamp> {
    cluster.members.iter().filter_map(|member| member.last_compaction.known().copied()).max()
}
