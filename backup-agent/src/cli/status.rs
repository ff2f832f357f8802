//! `status`: prints the same health verdict as `check`, but for a person. It adds what would be lost, what can be
//! restored, the store's size and the drills.

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::text::{ago, short_duration, short_id};
use quorate_advice::{Call, Flag, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::notes::{Failure, PassedDrill};
use quorate_backup::error::Result;
use quorate_backup::format::encryption::{Keys, describe_recipients};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::health::{NeededKey, Offer, StoreSummary};
use quorate_context::{Context, Output, Ui};
use quorate_observe::agent_json::TwoClusters;
use serde::Serialize;

use super::check::{Assessment, HealthFlags, uses_service};
use super::loss::Loss;
use super::{print, service};
use crate::daemon::{ActiveAgent, DefragOutcome, DefragStatus, members_without_agent};

const QUARTER_DAYS: i64 = 92;
/// Enough for a quarter of weekly drills.
const DRILLS_NAMED_MAX: usize = 14;

#[derive(Args, Debug)]
pub struct StatusCommand {
    #[command(flatten)]
    flags: HealthFlags,
    /// Also show the timelines, and every drill that the store remembers
    #[arg(long, short)]
    verbose: bool,
}

#[derive(Default, Serialize)]
struct Report {
    healthy: bool,
    /// This user may not read the store, which says nothing about the backups.
    #[serde(skip)]
    needs_root: bool,
    problems: Vec<String>,
    warning: Option<String>,
    two_clusters: Option<TwoClusters>,
    store: String,
    timeline: Option<String>,
    /// Whose backups were judged, for a person.
    #[serde(skip)]
    cluster: String,
    would_lose: Option<Loss>,
    size_bytes: Option<u64>,
    last_backup: Option<LastBackup>,
    #[serde(flatten)]
    offer: Offer,
    earlier: Option<Earlier>,
    recorded_at: Option<Timestamp>,
    last_drill: Option<PassedDrill>,
    /// The last one that passed on each day, oldest first.
    drills: Vec<PassedDrill>,
    drill_fails: Option<Failure>,
    agent: Option<ActiveAgent>,
    members_without_agent: Vec<String>,
    stores: Vec<StoreSummary>,
}

/// What can be restored from before the last recovery or rollback.
#[derive(Serialize)]
struct Earlier {
    /// The value for `--cluster-id`.
    timeline: String,
    since: Timestamp,
    until: Timestamp,
}

impl Earlier {
    fn text(&self, is_verbose: bool) -> String {
        let since = print::time_after(self.since);
        let until = print::time_after(self.until);
        let period = if since == until { since } else { format!("points from {since} to {until}") };
        if is_verbose {
            format!("{period}, with {} {}", Flag::ClusterId, self.timeline)
        } else {
            format!("{period}; -v shows how")
        }
    }

    fn of(catalogue: &Catalogue, current: &str, keys: &Keys) -> Option<Self> {
        let unbroken = catalogue.unbroken_timelines(current);
        let related = catalogue.related_timelines(current).into_iter().rev();
        related.filter(|timeline| !unbroken.contains(timeline)).find_map(|timeline| {
            let offer = Offer::of(catalogue, timeline, keys, None);
            let (since, until) = (offer.oldest_backup_at?, offer.restorable?.until);
            // The period may span several timelines, and then only the cluster's ID selects all of it.
            let cluster = cluster_of(timeline);
            let spans = catalogue.unbroken_timelines(timeline).len() > 1
                && catalogue.current_timeline(cluster) == Some(timeline);
            let timeline = if spans { cluster.to_owned() } else { selector(timeline) };
            Some(Self { timeline, since, until })
        })
    }
}

#[derive(Serialize)]
struct LastBackup {
    id: String,
    /// The start of the last backup that is known to have been up to date.
    at: Option<Timestamp>,
    /// The start of this backup, if it is from a member without quorum.
    without_quorum_at: Option<Timestamp>,
    revision: i64,
    size_bytes: u64,
    lacks_v2_keys: bool,
}

impl StatusCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let mut report = Report { store: self.flags.store.describe(), ..Report::default() };
        let verdict = self.fill(&mut report, context).await;
        report.healthy = verdict.is_ok();
        report.needs_root =
            uses_service(&context.connection) && verdict.as_ref().is_err_and(service::needs_root);
        if report.problems.is_empty() {
            report.problems.extend(verdict.as_ref().err().map(ToString::to_string));
        }
        match ui.format() {
            Output::Json => ui.json(&report),
            Output::Table => report.print(context, self.verbose, Timestamp::now()),
        }
        if report.needs_root { verdict.map_err(service::suggest_sudo) } else { verdict }
    }

    async fn fill(&self, report: &mut Report, context: &Context) -> Result<()> {
        let Assessment { store, catalogue, health, offer, stored, agent, warning } =
            self.flags.assess(Some(&context.connection), &context.place).await?;
        let (newest, timeline) = (&health.newest, health.newest.cluster_id.as_str());
        report.problems = health.problems.iter().map(|(_, problem)| problem.to_string()).collect();
        report.timeline = Some(selector(timeline));
        report.cluster = cluster_text(newest);
        report.last_backup = Some(LastBackup {
            id: newest.id.to_string(),
            at: health.taken_at,
            without_quorum_at: (!newest.has_quorum()).then_some(newest.started_at),
            revision: newest.snapshot.revision,
            size_bytes: newest.snapshot.size_bytes,
            lacks_v2_keys: newest.v2_keys.are_omitted,
        });
        report.recorded_at = health.recorded.map(|recorded| recorded.at);
        (report.last_drill, report.stores) = (health.notes.proved.clone(), health.stores.clone());
        report.offer = offer;
        if let Some(stored) = stored {
            let loss = Loss::measure(stored, &catalogue, timeline, &context.connection).await;
            report.would_lose = Some(loss);
        }
        report.members_without_agent = members_without_agent(&store, cluster_of(timeline)).await;
        report.size_bytes = Some(catalogue.size_bytes);
        report.drills = catalogue.passed_drills(timeline);
        let keys = self.flags.store.keys().unwrap_or_default();
        report.earlier = Earlier::of(&catalogue, timeline, &keys);
        report.two_clusters.clone_from(&health.two_clusters);
        (report.agent, report.warning) = (agent, warning);
        report.drill_fails.clone_from(&health.notes.drill_fails);
        health.into_result()
    }
}

fn cluster_text(backup: &Manifest) -> String {
    let id = short_id(cluster_of(&backup.cluster_id));
    let mut names = Vec::from_iter(backup.members.iter().map(|member| member.name.as_str()));
    names.retain(|name| !name.is_empty());
    names.sort_unstable();
    if names.is_empty() { id } else { format!("{id} ({})", names.join(", ")) }
}

fn key_text(key: &NeededKey, is_newest: bool) -> String {
    let names = describe_recipients(&key.recipients, " or ");
    if is_newest { names } else { format!("{names}, until {}", print::time(key.until)) }
}

fn lacking_text(members: &[String], place: &Place) -> String {
    let hosts = format!("on the host of {}", members.join(", "));
    if place.workload().is_some() {
        return hosts;
    }
    let setup = Call::new(["backup", "setup"]).as_root().elsewhere().line(place);
    format!("{hosts}; run `{setup}` there")
}

fn defrag_text(defrag: &DefragStatus, now: Timestamp) -> String {
    let last = defrag.last_run.as_ref().map(|run| {
        let summary = format!("{} {}", run.outcome, ago(run.at, now));
        match run.outcome {
            // The warning has the reason.
            DefragOutcome::Failed => summary,
            _ => format!("{summary}: {}", run.message),
        }
    });
    let next = match defrag.next_run_at.map(|at| at.duration_since(now).try_into()) {
        _ if defrag.running => "running now".to_owned(),
        Some(Ok(wait)) => format!("next in {}", short_duration(wait)),
        _ => "due now".to_owned(),
    };
    last.into_iter().chain([next]).collect::<Vec<_>>().join("; ")
}

fn row(ui: &Ui, label: &str, text: &str) {
    ui.write(ui.wrap(&format!("{label:16}"), text));
}

impl LastBackup {
    fn text(&self, now: Timestamp) -> String {
        let when = match (self.without_quorum_at, self.at) {
            (Some(at), _) => format!("{} from a member without quorum", ago(at, now)),
            (None, Some(at)) => ago(at, now),
            (None, None) => "age unknown".to_owned(),
        };
        let omitted = if self.lacks_v2_keys { ", without v2 keys" } else { "" };
        format!("{when}, {}, revision {}{omitted}", print::bytes(self.size_bytes), self.revision)
    }
}

impl Report {
    fn print(&self, context: &Context, is_verbose: bool, now: Timestamp) {
        let ui = &context.ui;
        let verdict = match (self.healthy, &self.warning) {
            _ if self.two_clusters.is_some() => "CRITICAL",
            _ if self.needs_root => "UNKNOWN",
            (false, _) => "FAILING",
            (true, Some(_)) => "WARNING",
            (true, None) => "OK",
        };
        ui.print(format!("{verdict}  {}", self.store));
        let Some(backup) = &self.last_backup else { return };
        let row = |label: &str, text: &str| row(ui, label, text);
        row("Cluster", &self.cluster);
        if is_verbose && let Some(timeline) = &self.timeline {
            row("Timeline", timeline);
        }
        let loss = self.would_lose.as_ref().map_or("unknown".to_owned(), |loss| loss.text(now));
        let v2_keys = if backup.lacks_v2_keys { "the v2 keys; otherwise " } else { "" };
        row("Would lose", &format!("{v2_keys}{loss}"));
        row("Can restore to", &self.restorable_text(now));
        if let Some(earlier) = &self.earlier {
            row("Before that", &earlier.text(is_verbose));
        }
        for (index, key) in self.offer.keys.iter().enumerate() {
            row("Needs key", &key_text(key, index == 0));
        }
        for (class, n) in &self.offer.archived {
            row(
                "Archived",
                &format!("{n} objects in {class}, which must be retrieved before a restore"),
            );
        }
        if self.stores.is_empty() {
            row("Store size", &print::bytes(self.size_bytes.unwrap_or_default()));
        }
        for summary in &self.stores {
            match summary.error {
                Some(_) => row("Store", &summary.to_string()),
                None => row("Store", &format!("{summary}; {}", print::bytes(summary.size_bytes))),
            }
        }
        self.print_drills(ui, is_verbose, now);
        row("Last backup", &backup.text(now));
        row("Next backup", &self.next_backup_text(now));
        if !self.members_without_agent.is_empty() {
            row("No agent known", &lacking_text(&self.members_without_agent, &context.place));
        }
        if let Some(defrag) = self.agent.as_ref().and_then(|agent| agent.defrag.as_ref()) {
            row("Defragmentation", &defrag_text(defrag, now));
        }
        // The first problem is printed last, as the command's error.
        self.problems.iter().skip(1).for_each(|problem| row("Also failing", problem));
        // The agent may have found the same problem, which is not printed twice.
        let is_new =
            |warning: &&String| !self.problems.iter().any(|problem| warning.contains(problem));
        if let Some(warning) = self.warning.as_ref().filter(is_new) {
            ui.write(ui.wrap("", warning));
        }
    }

    fn print_drills(&self, ui: &Ui, is_verbose: bool, now: Timestamp) {
        let passed = self.last_drill.as_ref().map(|drill| format!("passed {}", ago(drill.at, now)));
        let last = match (&self.drill_fails, passed) {
            (Some(_), Some(earlier)) => format!("failed; an earlier one {earlier}"),
            (Some(_), None) => "failed".to_owned(),
            (None, Some(passed)) => passed,
            (None, None) if self.drills.is_empty() => "none".to_owned(),
            (None, None) => "none since the cluster's data was replaced".to_owned(),
        };
        row(ui, "Last drill", &last);
        if is_verbose {
            for PassedDrill { id, at } in self.drills.iter().rev() {
                row(ui, "Drill passed", &format!("{}, of backup {id}", print::time(*at)));
            }
        } else if let Some(text) = self.quarter_text(now) {
            row(ui, "Drills passed", &text);
        }
    }

    /// `None` if it would only repeat the last drill.
    fn quarter_text(&self, now: Timestamp) -> Option<String> {
        let start = now - SignedDuration::from_hours(24 * QUARTER_DAYS);
        let recent = Vec::from_iter(self.drills.iter().filter(|drill| drill.at >= start));
        if recent.iter().all(|drill| Some(*drill) == self.last_drill.as_ref()) {
            return None;
        }
        let count = format!("on {} of the last {QUARTER_DAYS} days", recent.len());
        if recent.len() > DRILLS_NAMED_MAX {
            return Some(format!("{count}; -v lists them"));
        }
        let days = recent.iter().map(|drill| drill.at.strftime("%b %-d").to_string());
        Some(format!("{count}: {}", Vec::from_iter(days).join(", ")))
    }

    fn restorable_text(&self, now: Timestamp) -> String {
        let Offer { restorable, any_time, oldest_backup_at, .. } = &self.offer;
        let Some(window) = restorable else { return "nothing recent".to_owned() };
        let oldest_before = |since| {
            let oldest = oldest_backup_at.filter(|at| *at < since).map(print::time_after);
            oldest.filter(|text| *text != print::time_after(since))
        };
        if !window.has_deltas && self.recorded_at.is_none() {
            let oldest = print::time_after(oldest_backup_at.unwrap_or(window.since));
            return format!("the time of a backup, back to {oldest}; no deltas are recorded");
        }
        let (since, until) = any_time
            .as_ref()
            .map_or((window.since, window.until), |period| (period.since, period.until));
        let period = format!("from {} to {}", print::time_after(since), ago(until, now));
        let newest = match any_time.as_ref().map(|period| period.gaps.as_slice()) {
            None => format!("any revision {period}"),
            Some([]) => format!("any time {period}"),
            Some([earlier @ .., last]) => {
                let more = if earlier.is_empty() {
                    String::new()
                } else {
                    format!(" and {} earlier gaps", earlier.len())
                };
                format!(
                    "any time {period}, except {} to {}{more}",
                    print::time(last.since),
                    print::time_after(last.until)
                )
            }
        };
        // Backups outlast their deltas, and may be older than the first delta.
        let older = oldest_before(since).map(|at| format!("; older backups go back to {at}"));
        newest + &older.unwrap_or_default()
    }

    fn next_backup_text(&self, now: Timestamp) -> String {
        let Some(agent) = self.agent.as_ref().filter(|agent| agent.running) else {
            return "unknown: no running agent was found".to_owned();
        };
        match agent.next_backup_at.map(|at| at.duration_since(now).try_into()) {
            Some(Ok(wait)) => format!("in {}, by {}", short_duration(wait), agent.name),
            Some(Err(_)) => format!("due now, by {}", agent.name),
            None => format!("by {}", agent.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_backup::resolve::Window;

    use super::*;

    #[test]
    fn the_oldest_backup_is_named_only_if_it_extends_the_printed_range() {
        let at = |millisecond| Timestamp::from_millisecond(millisecond).unwrap();
        let (since, until) = (at(5_900), at(60_000));
        let text = |oldest| {
            let mut report = Report::default();
            report.offer.restorable = Some(Window {
                cluster_id: String::new(),
                from: 1,
                to: 2,
                since,
                until,
                has_deltas: true,
            });
            report.offer.oldest_backup_at = Some(at(oldest));
            report.restorable_text(until)
        };
        assert_eq!(text(5_100), "any revision from 1970-01-01 00:00:06Z to just now");
        assert!(text(4_900).ends_with("; older backups go back to 1970-01-01 00:00:05Z"));
    }

    #[test]
    fn a_quarter_of_daily_drills_takes_one_line() {
        let now = Timestamp::constant(1_799_000_000, 0);
        let drill = |days: i64| PassedDrill {
            id: String::new(),
            at: now - SignedDuration::from_hours(24 * days - 1),
        };
        let report = Report { drills: (1..=184).rev().map(drill).collect(), ..Report::default() };
        assert_eq!(report.quarter_text(now).unwrap(), "on 92 of the last 92 days; -v lists them");
    }
}
