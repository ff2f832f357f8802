//! Keeps reporting a fault that comes and goes. The rules see one snapshot, and would call each pause healthy.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::rules::Role;
use super::{ClusterState, Finding, FindingId, Nature, Report, Rule, Severity};
use quorate_advice::text::{ago, short_duration};
use quorate_observe::{ClusterSnapshot, Measure, MemberId, MemberSnapshot, MemberState};

/// A fault keeps returning if it has begun `REPEATS` times in this time.
const WINDOW: SignedDuration = SignedDuration::from_mins(10);
const REPEATS: usize = 3;
/// It has ended after this many of its recent intervals, within these limits.
const QUIET_INTERVALS: i32 = 3;
const QUIET_MIN: SignedDuration = SignedDuration::from_secs(30);
const QUIET_MAX: SignedDuration = SignedDuration::from_mins(5);
/// A member that was reported, and has come back without a restart, has to respond for this long.
const SETTLING: SignedDuration = SignedDuration::from_secs(10);
/// A status takes this long only if the member's process has not run.
const PAUSE: Duration = Duration::from_secs(1);
/// The start time is a float that some systems recompute from the clock.
const START_JITTER: SignedDuration = SignedDuration::from_secs(2);

#[derive(Debug, Clone, Default)]
pub(crate) struct Memory {
    faults: Vec<Fault>,
    starts: BTreeMap<MemberId, Timestamp>,
    /// The members that have refused connections, and have not responded since.
    exited: BTreeSet<MemberId>,
}

#[derive(Debug, Clone, PartialEq)]
enum Kind {
    /// The rules report this under several names, and only once it has lasted.
    Unresponsive(MemberId),
    /// Counted when the member is back, so a host that is off adds nothing.
    Restart(MemberId),
    Finding(FindingId),
}

#[derive(Debug, Clone)]
struct Fault {
    kind: Kind,
    /// When it began, within the window.
    episodes: VecDeque<Timestamp>,
    last_seen: Timestamp,
    is_present: bool,
    /// What the rules have last said about it.
    finding: Option<Finding>,
}

impl Memory {
    /// Adds the faults that have not ended to the report of the next snapshot.
    pub fn amend(&mut self, cluster: &ClusterSnapshot, report: &mut Report) {
        let restarted = self.note_restarts(cluster);
        self.note_faults(cluster, report, &restarted);
        for fault in &self.faults {
            let Some(finding) = fault.finding(cluster, report) else { continue };
            report.passed.retain(|passed| passed.rule != finding.rule);
            match report.findings.iter_mut().find(|present| present.is_same(&finding)) {
                Some(present) => present.title = finding.title,
                None => report.findings.push(finding),
            }
        }
        let has_problem = report.findings.iter().any(Finding::degrades);
        let is_missed = |it: &MemberSnapshot| {
            matches!(it.state, MemberState::Silent { .. }) && it.term.last().is_some()
        };
        let is_well = matches!(
            report.state,
            ClusterState::Healthy
                | ClusterState::Defragmenting
                | ClusterState::MembersUnconfirmed
                | ClusterState::Unconfirmed
        );
        if is_well && (has_problem || cluster.voters().any(is_missed)) {
            report.state = ClusterState::Degraded;
        }
        report.sort();
    }

    /// A restart explains why its member was away, and what the cluster has shown meanwhile. Returns the members that
    /// have just restarted.
    fn note_restarts(&mut self, cluster: &ClusterSnapshot) -> Vec<MemberId> {
        let restarted = cluster.members.iter().filter(|member| self.note_process(member));
        let restarted = Vec::from_iter(restarted.map(|member| member.id));
        self.faults.retain(|fault| restarted.is_empty() || !matches!(fault.kind, Kind::Finding(_)));
        for fault in &mut self.faults {
            if matches!(fault.kind, Kind::Unresponsive(id) if restarted.contains(&id)) {
                fault.finding = None;
                fault.episodes.clear();
            }
        }
        let is_listed = |id: &MemberId| cluster.members.is_empty() || cluster.member(*id).is_some();
        self.starts.retain(|id, _| is_listed(id));
        self.exited.retain(is_listed);
        restarted
    }

    /// Returns whether the member has a new process. Without metrics, only an exit shows that.
    fn note_process(&mut self, member: &MemberSnapshot) -> bool {
        if matches!(member.state, MemberState::Dead { .. }) {
            self.exited.insert(member.id);
        }
        let is_back = member.state.is_reached() && self.exited.remove(&member.id);
        let Some(&started) = member.started.known() else {
            return is_back && !self.starts.contains_key(&member.id);
        };
        let before = self.starts.insert(member.id, started);
        before.map_or(is_back, |before| started.duration_since(before) > START_JITTER)
    }

    fn note_faults(&mut self, cluster: &ClusterSnapshot, report: &Report, restarted: &[MemberId]) {
        let problems = || report.findings.iter().filter(|it| it.severity < Severity::Info);
        let unresponsive = cluster.members.iter().filter(|member| is_unresponsive(cluster, member));
        let unresponsive = unresponsive.map(|member| {
            // A member that refuses connections has exited, so it returns by a restart.
            let has_exited = matches!(member.state, MemberState::Dead { .. });
            let finding = problems()
                .find(|it| it.degrades() && it.members.contains(&member.id) && !has_exited);
            (Kind::Unresponsive(member.id), finding)
        });
        let others =
            problems().filter(|it| stands_alone(it)).map(|it| (Kind::Finding(it.id()), Some(it)));
        let restarts = restarted.iter().map(|id| (Kind::Restart(*id), None));
        let present = Vec::from_iter(unresponsive.chain(others).chain(restarts));
        for (kind, _) in &present {
            if self.faults.iter().all(|fault| fault.kind != *kind) {
                let episodes = VecDeque::new();
                let kind = kind.clone();
                self.faults.push(Fault {
                    kind,
                    episodes,
                    last_seen: cluster.at,
                    is_present: false,
                    finding: None,
                });
            }
        }
        for fault in &mut self.faults {
            let now = present.iter().find(|(kind, _)| *kind == fault.kind);
            fault.note(cluster.at, now.map(|(_, finding)| *finding));
        }
        self.faults.retain(|fault| fault.is_present || !fault.episodes.is_empty());
    }
}

/// If no other member responds promptly, the fault may be on the way from here.
fn is_unresponsive(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    let is_prompt =
        |other: &MemberSnapshot| other.round_trip.known().is_some_and(|took| *took < PAUSE / 2);
    let is_paused = member.round_trip.known().is_some_and(|took| *took > PAUSE);
    match cluster.members.len() {
        1 => member.state.silence().is_some(),
        _ => {
            (member.state.silence().is_some() || is_paused) && cluster.members.iter().any(is_prompt)
        }
    }
}

/// A host's examination has its own memory, and a member's absence is followed separately.
fn stands_alone(finding: &Finding) -> bool {
    finding.explained_by.is_none()
        && finding.nature != Nature::Symptom
        && !matches!(finding.rule.causality().role, Role::HostFault | Role::MemberOut)
}

impl Fault {
    /// `seen` is `None` if the fault is absent, and otherwise has its finding, if there is one.
    fn note(&mut self, now: Timestamp, seen: Option<Option<&Finding>>) {
        if let Some(finding) = seen {
            if !self.is_present {
                self.episodes.push_back(now);
                self.finding.take_if(|_| now.duration_since(self.last_seen) > SETTLING);
            }
            self.last_seen = now;
            self.finding = finding.cloned().or(self.finding.take());
        }
        self.is_present = seen.is_some();
        self.episodes.retain(|began| now.duration_since(*began) < WINDOW);
    }

    /// How often it has returned, unless it has ended.
    fn frequency(&self, now: Timestamp) -> Option<String> {
        let recent = Vec::from_iter(self.episodes.iter().rev().take(REPEATS));
        let interval = recent.windows(2).map(|pair| pair[0].duration_since(*pair[1])).max()?;
        let quiet = (interval * QUIET_INTERVALS).clamp(QUIET_MIN, QUIET_MAX);
        let span = short_duration(now.duration_since(*self.episodes.front()?).unsigned_abs());
        (recent.len() == REPEATS && now.duration_since(self.last_seen) < quiet)
            .then(|| format!("{} times in {span}", self.episodes.len()))
    }

    fn finding(&self, cluster: &ClusterSnapshot, report: &Report) -> Option<Finding> {
        let frequency = self.frequency(cluster.at);
        let last_seen = format!("last seen {}", ago(self.last_seen, cluster.at));
        let is_recent = cluster.at.duration_since(self.last_seen) < SETTLING;
        let id = match self.kind {
            Kind::Unresponsive(id) => id,
            Kind::Restart(id) => {
                let title = format!("{} has restarted {}", cluster.member(id)?.label(), frequency?);
                let finding = Finding::new(Rule::MemberUp, Severity::Warning, title)
                    .about([id])
                    .subject(format!("{id} restarting"))
                    .evidence(format!("last restart {}", ago(self.last_seen, cluster.at)))
                    .advice("If nobody restarted it, its log shows why it exits.");
                return Some(finding.look_closer(cluster, id));
            }
            Kind::Finding(_) => {
                let last = self.finding.clone()?;
                // The next stall of that member takes several seconds to show.
                let is_held = last.rule == Rule::Stall
                    && !last.members.is_empty()
                    && is_recent
                    && !self.is_present;
                let remark =
                    frequency.or_else(|| is_held.then(|| "until a moment ago".to_owned()))?;
                let title = format!("{} ({remark})", last.title);
                let evidence = format!("{last_seen}: {}", last.evidence);
                return Some(Finding {
                    title,
                    severity: Severity::Warning,
                    ..last.evidence(evidence)
                });
            }
        };
        let name = cluster.member(id)?.label();
        let is_settling = self.finding.is_some() && is_recent;
        let is_reported =
            report.findings.iter().any(|it| it.degrades() && it.members.contains(&id));
        let finding = |title| {
            Finding::new(Rule::MemberUp, Severity::Warning, title)
                .about([id])
                .subject(format!("{id} returning"))
        };
        let finding = match frequency {
            Some(frequency) => finding(format!("{name} keeps failing to respond: {frequency}"))
                .advice("Check its host for swapping and a CPU limit, and the network path to it.")
                .look_closer(cluster, id),
            None if is_settling && !is_reported => {
                finding(format!("{name} has only just responded again"))
                    .advice("Wait a few seconds before you stop another member.")
            }
            None => return None,
        };
        Some(finding.evidence(last_seen).chart(Measure::Read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{Thresholds, evaluate};
    use quorate_observe::{Progress, STALL_AFTER, Value, samples};

    /// The state and the titles in each second.
    fn watch(
        seconds: i64,
        snapshot: impl Fn(i64) -> ClusterSnapshot,
    ) -> Vec<(ClusterState, String)> {
        let mut memory = Memory::default();
        let report = |second| {
            let at = samples::moment() + SignedDuration::from_secs(second);
            let cluster = ClusterSnapshot { at, ..snapshot(second) };
            let mut report = evaluate(&cluster, &Thresholds::default());
            memory.amend(&cluster, &mut report);
            let titles = Vec::from_iter(report.findings.iter().map(|it| it.title.as_str()));
            (report.state, titles.join("; "))
        };
        (0..seconds).map(report).collect()
    }

    const HUNG: MemberState = MemberState::Hung { since: Duration::from_secs(12) };

    fn with_third(state: MemberState) -> ClusterSnapshot {
        let mut cluster = samples::one_down();
        cluster.members[2].state = state;
        cluster
    }

    fn first_healthy(states: &[(ClusterState, String)]) -> Option<usize> {
        states.iter().position(|(state, _)| *state == ClusterState::Healthy)
    }

    #[test]
    fn a_stalling_member_is_reported_until_it_has_stopped_stalling() {
        let is_down = |second| second < 60 && second % 6 == 0;
        let states =
            watch(
                120,
                |second| if is_down(second) { with_third(HUNG) } else { samples::healthy() },
            );
        assert!(states[21].1.starts_with("n3 keeps failing to respond: 4 times in 21s"));
        assert_eq!(first_healthy(&states), Some(54 + 30));
    }

    #[test]
    fn only_a_member_that_returns_without_a_restart_has_to_settle() {
        for (state, is_restarted, seconds) in [
            (HUNG, false, 10),
            (HUNG, true, 1),
            (MemberState::Dead { since: Duration::from_secs(12) }, false, 1),
        ] {
            let states = watch(15, |second| {
                let mut cluster = samples::healthy();
                if second == 1 {
                    cluster = with_third(state.clone());
                } else if second > 1 && is_restarted {
                    cluster.members[2].started = Value::Known(samples::moment());
                }
                cluster
            });
            assert_eq!(first_healthy(&states[1..]), Some(seconds), "{state:?}");
        }
    }

    /// `n3` restarts in the seconds 10 and 20, and from second 30 on is in `state`.
    fn after_two_restarts(state: &MemberState, has_metrics: bool) -> Vec<(ClusterState, String)> {
        watch(35, |second| {
            let mut cluster = match second {
                10 | 20 | 30 => with_third(MemberState::Dead { since: Duration::from_secs(1) }),
                31.. if *state != MemberState::Healthy => with_third(state.clone()),
                _ => samples::healthy(),
            };
            let third = &mut cluster.members[2];
            if !has_metrics {
                third.started = Value::unknown("no metrics");
            } else if third.state.is_reached() {
                let started = samples::moment() + SignedDuration::from_secs(second / 10 * 10);
                third.started = Value::Known(started);
            }
            cluster
        })
    }

    #[test]
    fn restarts_do_not_count_as_failures_to_respond() {
        let off = MemberState::Lost { since: Duration::from_secs(12) };
        for has_metrics in [true, false] {
            let states = after_two_restarts(&off, has_metrics);
            assert!(states.iter().all(|(_, title)| !title.contains(" times in ")), "{states:?}");
            let states = after_two_restarts(&MemberState::Healthy, has_metrics);
            assert_eq!(states[31].1, "n3 has restarted 3 times in 20s");
        }
    }

    /// The member responds throughout, and each stall shows only once it has lasted.
    #[test]
    fn a_disk_that_stalls_for_29_of_every_30_seconds_is_never_healthy() {
        let states = watch(130, |second| {
            let mut cluster = samples::healthy();
            if second < 60 && second % 30 < 26 {
                let progress = Progress { apply_stalled: STALL_AFTER, ..Progress::default() };
                cluster.members[2].progress = Value::Known(progress);
            }
            cluster
        });
        assert_eq!(first_healthy(&states), Some(55 + 10));
    }

    #[test]
    fn a_forecast_neither_degrades_nor_hides_a_member_that_settles() {
        let states = watch(15, |second| {
            let mut cluster = if second == 0 { with_third(HUNG) } else { samples::healthy() };
            cluster.members[2].open_files = Value::Known(60_000);
            cluster
        });
        assert_eq!(first_healthy(&states), Some(10));
    }

    #[test]
    fn an_alarm_is_held_only_once_it_keeps_returning() {
        let states = watch(200, |second| {
            if [0, 20, 40].contains(&second) { samples::nospace() } else { samples::healthy() }
        });
        assert_eq!((first_healthy(&states), first_healthy(&states[20..])), (Some(1), Some(1)));
        assert!(states[50].1.contains("(3 times in 50s)"), "{:?}", states[50]);
        assert_eq!(first_healthy(&states[40..]), Some(60));
    }
}
