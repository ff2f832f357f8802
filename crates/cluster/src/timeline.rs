//! What changed and when: leaders, members, alarms, findings, acts. Fed with one picture after the other, live or replayed.
//!
//! The servers' metrics also tell a little of the time before the first picture; such events are marked, as only their order
//! is sure. Memory is bounded: the oldest events go first.

mod labels;

use std::collections::{BTreeMap, VecDeque};

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::findings::{Finding, Place, Report, Severity, Thresholds, evaluate};
use crate::model::{
    Alarm, ClusterSnapshot, Measure, MemberId, MemberSnapshot, MemberState, Series, Value,
};
use crate::plan::ActRecord;
use labels::{change, in_words};

/// Events kept.
const EVENTS_MAX: usize = 2_000;

/// Findings that are over and still told.
const OVER_MAX: usize = 50;

/// Findings that have an event of their own kind already.
const TOLD_OTHERWISE: [&str; 5] = ["member-up", "member-started", "alarm", "leader", "quorum"];

/// Something that changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When.
    pub at: Timestamp,
    /// How it is known.
    pub source: Source,
    /// How much it matters.
    pub weight: Weight,
    /// What changed, a lower-case fragment.
    pub text: String,
    /// Where to look.
    pub places: Vec<Place>,
}

/// How an event is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// This program saw it.
    Seen,
    /// The servers' metrics tell it: from before this program looked. The time is that of the servers' clocks.
    Metrics,
    /// This program did it.
    Here,
}

/// How much an event matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    /// Something ended that was bad.
    Good,
    /// Worth knowing.
    Info,
    /// A warning began.
    Warning,
    /// Something critical began.
    Critical,
}

/// The story of one cluster, as far as it was watched.
#[derive(Debug, Clone)]
pub struct Chronicle {
    thresholds: Thresholds,
    events: VecDeque<Event>,
    series: Series,
    report: Report,
    over: VecDeque<Finding>,
    last: Option<Last>,
}

/// What the next picture is compared with.
#[derive(Debug, Clone)]
struct Last {
    leader: Option<(MemberId, u64)>,
    leaderless_since: Option<Timestamp>,
    alarms: Vec<Alarm>,
    members: BTreeMap<MemberId, Known>,
    compacted: Option<Timestamp>,
}

#[derive(Debug, Clone)]
struct Known {
    label: String,
    is_learner: bool,
    /// The last state that says something.
    state: MemberState,
    since: Timestamp,
    started: Option<Timestamp>,
}

impl Chronicle {
    /// An empty story.
    pub fn new(thresholds: Thresholds) -> Self {
        let report = evaluate(&ClusterSnapshot::empty(), &thresholds);
        let (events, over) = (VecDeque::new(), VecDeque::new());
        Self { thresholds, events, series: Series::default(), report, over, last: None }
    }

    /// Takes in the next picture.
    pub fn note(&mut self, cluster: &ClusterSnapshot) {
        self.series.note(cluster);
        self.judge(cluster);
        if cluster.members.is_empty() {
            return;
        }
        let mut last = self.last.take().unwrap_or_else(|| {
            self.tell_before(cluster);
            Last::of(cluster)
        });
        self.tell_leader(cluster, &mut last);
        self.tell_alarms(cluster, &mut last);
        self.tell_members(cluster, &mut last);
        self.tell_compaction(cluster, &mut last);
        self.last = Some(last);
    }

    /// Takes in what this program did.
    pub fn note_act(&mut self, act: &ActRecord) {
        let (weight, end) = match act.is_complete {
            true => (Weight::Info, "done".to_owned()),
            false => {
                let why = act.steps.last().map_or("", |step| &step.text);
                (Weight::Warning, format!("stopped: {why}"))
            }
        };
        self.push(Event {
            at: act.ended,
            source: Source::Here,
            weight,
            text: format!("{}: {end}", act.title),
            places: Vec::new(),
        });
    }

    /// The findings of the newest picture, with the time since when each is known.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Findings that ended lately, the newest first.
    pub fn over(&self) -> impl Iterator<Item = &Finding> {
        self.over.iter()
    }

    /// What changed, the oldest first.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Event> + ExactSizeIterator {
        self.events.iter()
    }

    /// The figures over time.
    pub fn series(&self) -> &Series {
        &self.series
    }

    fn push(&mut self, event: Event) {
        // Nearly always the newest; what metrics tell of earlier comes first.
        let place = self.events.iter().rposition(|known| known.at <= event.at);
        self.events.insert(place.map_or(0, |at| at + 1), event);
        if self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }

    fn see(&mut self, at: Timestamp, weight: Weight, text: String, places: Vec<Place>) {
        self.push(Event { at, source: Source::Seen, weight, text, places });
    }

    /// Judges the picture anew; findings that go on keep their beginning.
    fn judge(&mut self, cluster: &ClusterSnapshot) {
        let before = std::mem::replace(&mut self.report, evaluate(cluster, &self.thresholds));
        let mut begun = Vec::new();
        for finding in &mut self.report.findings {
            let known = before.findings.iter().find(|known| known.is_same(finding));
            let since = known.and_then(|known| known.since);
            finding.since = since.or_else(|| Some(beginning(cluster, finding)));
            if known.is_none() {
                begun.push(finding.clone());
            }
        }
        let is_over = |known: &Finding| !self.report.findings.iter().any(|now| now.is_same(known));
        let ended: Vec<Finding> = before.findings.into_iter().filter(is_over).collect();
        // Where nobody was reached before, a first look finds everything at once: no news.
        let is_first = self.last.is_none();
        for finding in begun {
            self.over.retain(|over| !over.is_same(&finding));
            if !is_first && is_news(&finding) {
                let weight = match finding.severity {
                    Severity::Critical => Weight::Critical,
                    Severity::Warning => Weight::Warning,
                    Severity::Info => Weight::Info,
                };
                self.see(cluster.at, weight, finding.title, finding.places);
            }
        }
        // Of a member that says nothing, nobody knows that something is over.
        for mut finding in ended.into_iter().filter(|finding| can_tell(cluster, finding)) {
            if !is_first && is_news(&finding) {
                let text = format!("resolved: {}", finding.title);
                self.see(cluster.at, Weight::Good, text, finding.places.clone());
            }
            finding.over_since = Some(cluster.at);
            self.over.push_front(finding);
            self.over.truncate(OVER_MAX);
        }
    }

    /// What the metrics know of the time before the first picture.
    fn tell_before(&mut self, cluster: &ClusterSnapshot) {
        for member in &cluster.members {
            if let Some(at) = member.started.known() {
                let changes = member.leader_changes_seen.known().filter(|changes| **changes > 1);
                let changes = changes.map_or_else(String::new, |changes| {
                    format!("; {changes} leader changes since then")
                });
                self.push(Event {
                    at: *at,
                    source: Source::Metrics,
                    weight: Weight::Info,
                    text: format!("{} started{changes}", member.label()),
                    places: vec![Place::Member { id: member.id }],
                });
            }
        }
        if let Some(at) = compacted(cluster) {
            self.push(Event {
                at,
                source: Source::Metrics,
                weight: Weight::Info,
                text: "last compaction before this session".into(),
                places: Vec::new(),
            });
        }
    }

    fn tell_leader(&mut self, cluster: &ClusterSnapshot, last: &mut Last) {
        let Value::Known(leader) = cluster.leader else { return };
        let Some(leader) = leader else {
            if last.leaderless_since.is_none() {
                last.leaderless_since = Some(cluster.at);
                let places = vec![Place::Chart { measure: Measure::Puts, member: None }];
                self.see(cluster.at, Weight::Critical, "no leader".into(), places);
            }
            return;
        };
        let present = (leader, cluster.term.known().copied().unwrap_or_default());
        let gap = last.leaderless_since.take().map_or_else(String::new, |since| {
            format!("; no leader for {}", in_words(cluster.at.duration_since(since)))
        });
        if let Some((before, term)) = last.leader.filter(|before| *before != present) {
            let name = |id| cluster.member(id).map_or_else(|| id.to_string(), |m| m.label());
            let text = match before == leader {
                true => format!("{} re-elected, term {term} → {}{gap}", name(leader), present.1),
                false => format!(
                    "leader {} → {}, term {term} → {}{gap}",
                    name(before),
                    name(leader),
                    present.1
                ),
            };
            let places = vec![
                Place::Member { id: leader },
                Place::Chart { measure: Measure::Puts, member: None },
            ];
            self.see(cluster.at, Weight::Info, text, places);
        } else if !gap.is_empty() {
            self.see(cluster.at, Weight::Good, format!("leader available again{gap}"), Vec::new());
        }
        last.leader = Some(present);
    }

    fn tell_alarms(&mut self, cluster: &ClusterSnapshot, last: &mut Last) {
        let Some(alarms) = cluster.alarms.known() else { return };
        let text = |alarm: &Alarm| {
            let who = cluster.member(alarm.member);
            let who = who.map_or_else(|| alarm.member.to_string(), MemberSnapshot::label);
            format!("alarm {} on {who}", alarm.kind.word())
        };
        for alarm in alarms.iter().filter(|alarm| !last.alarms.contains(alarm)) {
            self.see(cluster.at, Weight::Critical, text(alarm), vec![Place::Alarms]);
        }
        for alarm in last.alarms.iter().filter(|alarm| !alarms.contains(alarm)) {
            let text = format!("{} cleared", text(alarm));
            self.see(cluster.at, Weight::Good, text, vec![Place::Alarms]);
        }
        last.alarms.clone_from(alarms);
    }

    fn tell_members(&mut self, cluster: &ClusterSnapshot, last: &mut Last) {
        let gone: Vec<MemberId> =
            last.members.keys().filter(|id| cluster.member(**id).is_none()).copied().collect();
        for id in gone {
            if let Some(known) = last.members.remove(&id) {
                let text = format!("{} ({id}) was removed", known.label);
                self.see(cluster.at, Weight::Info, text, Vec::new());
            }
        }
        for member in &cluster.members {
            let places = vec![Place::Member { id: member.id }];
            let label = member.label();
            let Some(known) = last.members.get_mut(&member.id) else {
                let kind = if member.is_learner { "learner" } else { "voter" };
                let text = format!("{label} was added as a {kind}");
                last.members.insert(member.id, Known::of(cluster, member));
                self.see(cluster.at, Weight::Info, text, places);
                continue;
            };
            let mut told = Vec::new();
            if known.is_learner && !member.is_learner {
                told.push((Weight::Good, format!("{label} was promoted")));
            }
            let started = member.started.known().copied();
            // The figure is a float that some systems compute anew at each start of the clock.
            if let (Some(before), Some(now)) = (known.started, started)
                && now.duration_since(before) > SignedDuration::from_secs(2)
            {
                told.push((Weight::Info, format!("{label} restarted")));
            }
            let is_settled =
                !matches!(member.state, MemberState::Silent { .. } | MemberState::NotAsked);
            if is_settled && member.state.word() != known.state.word() {
                told.push(change(member, known, cluster.at));
                if known.state == MemberState::Well {
                    let silence = member.state.silence().unwrap_or_default();
                    known.since = cluster.at.checked_sub(silence).unwrap_or(cluster.at);
                }
                known.state = member.state.clone();
            }
            known.label.clone_from(&label);
            known.is_learner = member.is_learner;
            known.started = started.or(known.started);
            for (weight, text) in told {
                self.see(cluster.at, weight, text, places.clone());
            }
        }
    }

    fn tell_compaction(&mut self, cluster: &ClusterSnapshot, last: &mut Last) {
        let now = compacted(cluster);
        if let Some(now) = now
            && last.compacted.is_none_or(|before| now > before)
        {
            if last.compacted.is_some() {
                self.see(cluster.at, Weight::Info, "history was compacted".into(), Vec::new());
            }
            last.compacted = Some(now);
        }
    }
}

impl Last {
    fn of(cluster: &ClusterSnapshot) -> Self {
        let leader = cluster.leader.known().copied().flatten();
        let members = cluster.members.iter().map(|m| (m.id, Known::of(cluster, m)));
        Self {
            leader: leader.zip(cluster.term.known().copied()),
            leaderless_since: None,
            alarms: Vec::new(),
            members: members.collect(),
            compacted: compacted(cluster),
        }
    }
}

impl Known {
    fn of(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Self {
        // What is wrong at the first look is told once, as a change from well.
        let state = match &member.state {
            MemberState::NeverStarted => MemberState::NeverStarted,
            _ => MemberState::Well,
        };
        Self {
            label: member.label(),
            is_learner: member.is_learner,
            state,
            since: cluster.at,
            started: member.started.known().copied(),
        }
    }
}

fn is_news(finding: &Finding) -> bool {
    !TOLD_OTHERWISE.contains(&finding.rule)
}

/// Whether one of those that a finding is about answers, or is not there any more.
fn can_tell(cluster: &ClusterSnapshot, finding: &Finding) -> bool {
    let answers = |member: &MemberSnapshot| {
        matches!(member.state, MemberState::Well | MemberState::Impaired { .. })
    };
    match finding.members.as_slice() {
        [] => cluster.members.iter().any(answers),
        members => members.iter().any(|id| cluster.member(*id).is_none_or(answers)),
    }
}

/// When a finding began: with the member's silence, if that is what it is about.
fn beginning(cluster: &ClusterSnapshot, finding: &Finding) -> Timestamp {
    let member = match finding.members[..] {
        [only] if finding.rule == "member-up" => cluster.member(only),
        _ => None,
    };
    let silence = member.and_then(|member| member.state.silence()).unwrap_or_default();
    cluster.at.checked_sub(silence).unwrap_or(cluster.at)
}

fn compacted(cluster: &ClusterSnapshot) -> Option<Timestamp> {
    cluster.members.iter().filter_map(|member| member.last_compaction.known().copied()).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::samples;
    use std::time::Duration;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_700_000_000 + second).unwrap()
    }

    fn story(pictures: Vec<ClusterSnapshot>) -> Chronicle {
        let mut chronicle = Chronicle::new(Thresholds::default());
        for (second, mut picture) in pictures.into_iter().enumerate() {
            picture.at = at(second as i64);
            chronicle.note(&picture);
        }
        chronicle
    }

    fn seen(chronicle: &Chronicle) -> Vec<&str> {
        let seen = chronicle.events().filter(|event| event.source == Source::Seen);
        seen.map(|event| &*event.text).collect()
    }

    /// A member that dies and comes back makes two events, and its finding is over and still told.
    #[test]
    fn a_death_and_a_return() {
        let chronicle = story(vec![samples::healthy(), samples::one_down(), samples::healthy()]);
        assert_eq!(seen(&chronicle), ["n3 is dead", "n3 recovered after 13s (was: dead)"]);
        assert!(chronicle.report().findings.is_empty());
        let over = chronicle.over().find(|finding| finding.rule == "member-up").unwrap();
        assert_eq!(over.over_since, Some(at(2)));
        assert_eq!(over.since, at(1).checked_sub(Duration::from_secs(12)).ok());
    }

    /// A quiet cluster has no news, whatever the metrics told of the time before.
    #[test]
    fn no_news_of_a_quiet_cluster() {
        let chronicle = story(vec![samples::healthy(), samples::healthy(), samples::healthy()]);
        assert_eq!(seen(&chronicle), Vec::<&str>::new());
        assert_eq!(chronicle.events().filter(|e| e.source == Source::Metrics).count(), 4);
    }

    /// Alarms and leaders are told once, with what they were before.
    #[test]
    fn alarms_and_leaders() {
        let mut moved = samples::nospace();
        moved.leader = Value::Known(Some(samples::IDS[1]));
        moved.term = Value::Known(5);
        let chronicle = story(vec![samples::healthy(), moved.clone(), moved]);
        let told = seen(&chronicle);
        assert!(told.contains(&"alarm NOSPACE on n2"), "{told:?}");
        assert!(told.contains(&"leader n1 → n2, term 4 → 5"), "{told:?}");
        let leaders = told.iter().filter(|text| text.starts_with("leader")).count();
        assert_eq!(leaders, 1);
    }
}
