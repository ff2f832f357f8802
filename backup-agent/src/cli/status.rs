//! `status`: prints the same health verdict as `check`, but for a person. It adds what can be restored and when the
//! next backup is due.

use clap::Args;
use jiff::Timestamp;
use quorate_cluster::text::{ago, short_duration};
use serde::Serialize;

use super::check::HealthFlags;
use super::flags::Output;
use super::print;
use crate::catalogue::notes::PassedDrill;
use crate::daemon::{ActiveAgent, DefragOutcome, DefragStatus};
use crate::error::Result;
use crate::format::timeline_name::{cluster_of, selector};
use crate::health::StoreSummary;
use crate::resolve::{Window, windows};

#[derive(Args, Debug)]
pub struct StatusCommand {
    #[command(flatten)]
    flags: HealthFlags,
}

#[derive(Default, Serialize)]
struct Report {
    healthy: bool,
    problems: Vec<String>,
    /// Why the next backup is in doubt, or else why the last defragmentation failed.
    warning: Option<String>,
    store: String,
    timeline: Option<String>,
    last_backup: Option<LastBackup>,
    /// The newest range without a gap.
    restorable: Option<Window>,
    /// The oldest backup since the last known break.
    oldest_backup_at: Option<Timestamp>,
    recorded_at: Option<Timestamp>,
    last_drill: Option<PassedDrill>,
    agent: Option<ActiveAgent>,
    stores: Vec<StoreSummary>,
}

#[derive(Serialize)]
struct LastBackup {
    id: String,
    at: Option<Timestamp>,
    revision: i64,
    size_bytes: u64,
}

impl StatusCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let mut report = Report { store: self.flags.store.describe(), ..Report::default() };
        let verdict = self.fill(&mut report).await;
        report.healthy = verdict.is_ok();
        if report.problems.is_empty() {
            report.problems.extend(verdict.as_ref().err().map(ToString::to_string));
        }
        match output {
            Output::Json => print::json(&report),
            Output::Table => report.print(Timestamp::now()),
        }
        verdict
    }

    async fn fill(&self, report: &mut Report) -> Result<()> {
        let (store, catalogue, health) = self.flags.assess().await?;
        let (newest, timeline) = (&health.newest, health.newest.cluster_id.as_str());
        report.problems = health.problems.iter().map(|(_, problem)| problem.to_string()).collect();
        report.timeline = Some(selector(timeline));
        report.last_backup = Some(LastBackup {
            id: newest.id.to_string(),
            at: health.taken_at,
            revision: newest.snapshot.revision,
            size_bytes: newest.snapshot.size_bytes,
        });
        report.restorable = windows(&catalogue, timeline).pop();
        let unbroken = catalogue.unbroken_timelines(timeline).into_iter();
        report.oldest_backup_at =
            unbroken.flat_map(|name| windows(&catalogue, name)).map(|window| window.since).min();
        report.recorded_at = health.recorded.map(|recorded| recorded.at);
        (report.last_drill, report.stores) = (health.notes.proved.clone(), health.stores.clone());
        if let Some(recorded) = health.recorded.filter(|_| health.problems.is_empty())
            && let Some(window) = newest_window(&windows(&catalogue, timeline), recorded.revision)
        {
            report.restorable = Some(window);
        }
        match ActiveAgent::find(&store, cluster_of(timeline)).await {
            Ok(agent) => {
                report.warning = agent.as_ref().and_then(|agent| warning(agent, health.taken_at));
                report.agent = agent;
            }
            Err(error) => report.warning = Some(format!("Cannot read the agent's lease: {error}")),
        }
        health.into_result()
    }
}

/// The newest restore window (a backup and the deltas after it), ignoring backups that are ahead of the `recorded`
/// revision and have no deltas yet. The next delta will join those backups to this window.
fn newest_window(all: &[Window], recorded: i64) -> Option<Window> {
    all.iter().rfind(|window| window.has_deltas || window.from <= recorded).cloned()
}

/// Why the agent needs attention, if it does. `taken_at` is the time of the last backup.
fn warning(agent: &ActiveAgent, taken_at: Option<Timestamp>) -> Option<String> {
    let name = &agent.name;
    if let Some(problem) = &agent.problem {
        return Some(format!("The agent on {name} reports: {problem}"));
    }
    if let Some(run) = agent.defrag.as_ref().and_then(|defrag| defrag.last_run.as_ref())
        && let Some(hint) = &run.hint
    {
        return Some(format!("Defragmentation failed: {}. {hint}", run.message));
    }
    // A later backup shows that something else, such as cron, has replaced the agent. S3 dates objects to the second.
    let is_replaced = taken_at.is_some_and(|at| at.as_second() > agent.seen_at.as_second());
    (!agent.running && !is_replaced).then(|| {
        let when = ago(agent.seen_at, Timestamp::now());
        format!("The agent on {name} stopped {when}. Start it again.")
    })
}

fn defrag_text(defrag: &DefragStatus, now: Timestamp) -> String {
    let last = defrag.last_run.as_ref().map(|run| {
        let summary = format!("{} {}", run.outcome.label(), ago(run.at, now));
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

impl Report {
    fn print(&self, now: Timestamp) {
        let verdict = match (self.healthy, &self.warning) {
            (false, _) => "FAILING",
            (true, Some(_)) => "WARNING",
            (true, None) => "OK",
        };
        println!("{verdict}  {}", self.store);
        let Some(backup) = &self.last_backup else { return };
        let row = |label: &str, text: &str| print!("{}", print::wrap(&format!("{label:16}"), text));
        let when = backup.at.map_or_else(|| "age unknown".to_owned(), |at| ago(at, now));
        let size = print::bytes(backup.size_bytes);
        row("Last backup", &format!("{when}, {size}, revision {}", backup.revision));
        row("Can restore to", &self.restorable_text(now));
        let drill = self.last_drill.as_ref().map(|drill| format!("passed {}", ago(drill.at, now)));
        row("Last drill", drill.as_deref().unwrap_or("none"));
        row("Next backup", &self.next_backup_text(now));
        if let Some(defrag) = self.agent.as_ref().and_then(|agent| agent.defrag.as_ref()) {
            row("Defragmentation", &defrag_text(defrag, now));
        }
        self.stores.iter().for_each(|summary| row("Store", &summary.to_string()));
        // The first problem is printed last, as the command's error.
        self.problems.iter().skip(1).for_each(|problem| row("Also failing", problem));
        // The agent may have found the same problem, which is not printed twice.
        let is_new =
            |warning: &&String| !self.problems.iter().any(|problem| warning.contains(problem));
        if let Some(warning) = self.warning.as_ref().filter(is_new) {
            print!("{}", print::wrap("", warning));
        }
    }

    fn restorable_text(&self, now: Timestamp) -> String {
        let is_recorded = |window: &&Window| window.has_deltas || self.recorded_at.is_some();
        match self.restorable.as_ref().filter(is_recorded) {
            Some(window) => {
                let older = self.oldest_backup_at.filter(|at| *at < window.since);
                let older = older.map(|at| format!("; with gaps, back to {}", print::time(at)));
                let (since, until) = (print::time(window.since), ago(window.until, now));
                format!("any time from {since} to {until}{}", older.unwrap_or_default())
            }
            None => "the time of a backup; later changes are not recorded".to_owned(),
        }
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
    use super::*;

    #[test]
    fn a_backup_ahead_of_the_recorder_does_not_hide_the_history() {
        let (since, until) = (Timestamp::UNIX_EPOCH, Timestamp::UNIX_EPOCH);
        let all = [(1, 10), (15, 15)].map(|(from, to)| Window {
            cluster_id: String::new(),
            from,
            to,
            since,
            until,
            has_deltas: from < to,
        });
        let start = |recorded| newest_window(&all, recorded).map(|window| window.from);
        assert_eq!([10, 15].map(start), [Some(1), Some(15)]);
    }
}
