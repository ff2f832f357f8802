//! `status`: prints the same health verdict as `check`, but for a person. It adds what can be restored and when the
//! next backup is due.

use clap::Args;
use jiff::Timestamp;
use quorate_advice::text::{ago, short_duration, short_id};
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

use super::check::{Assessment, HealthFlags};
use super::print;
use crate::daemon::{ActiveAgent, DefragOutcome, DefragStatus};

#[derive(Args, Debug)]
pub struct StatusCommand {
    #[command(flatten)]
    flags: HealthFlags,
}

#[derive(Default, Serialize)]
struct Report {
    healthy: bool,
    problems: Vec<String>,
    warning: Option<String>,
    two_clusters: Option<TwoClusters>,
    store: String,
    timeline: Option<String>,
    /// Whose backups were judged, for a person.
    #[serde(skip)]
    cluster: String,
    last_backup: Option<LastBackup>,
    #[serde(flatten)]
    offer: Offer,
    earlier: Option<Earlier>,
    recorded_at: Option<Timestamp>,
    last_drill: Option<PassedDrill>,
    drill_fails: Option<Failure>,
    agent: Option<ActiveAgent>,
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
    fn of(catalogue: &Catalogue, current: &str, keys: &Keys) -> Option<Self> {
        let unbroken = catalogue.unbroken_timelines(current);
        let related = catalogue.related_timelines(current).into_iter().rev();
        related.filter(|timeline| !unbroken.contains(timeline)).find_map(|timeline| {
            let offer = Offer::of(catalogue, timeline, keys, None);
            let (since, until) = (offer.oldest_backup_at?, offer.restorable?.until);
            Some(Self { timeline: selector(timeline), since, until })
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
        if report.problems.is_empty() {
            report.problems.extend(verdict.as_ref().err().map(ToString::to_string));
        }
        match ui.format() {
            Output::Json => ui.json(&report),
            Output::Table => report.print(ui, Timestamp::now()),
        }
        verdict
    }

    async fn fill(&self, report: &mut Report, context: &Context) -> Result<()> {
        let Assessment { catalogue, health, offer, agent, warning } =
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

impl Report {
    fn print(&self, ui: &Ui, now: Timestamp) {
        let verdict = match (self.healthy, &self.warning) {
            _ if self.two_clusters.is_some() => "CRITICAL",
            (false, _) => "FAILING",
            (true, Some(_)) => "WARNING",
            (true, None) => "OK",
        };
        ui.print(format!("{verdict}  {}", self.store));
        let Some(backup) = &self.last_backup else { return };
        let row = |label: &str, text: &str| ui.write(ui.wrap(&format!("{label:16}"), text));
        let when = match (backup.without_quorum_at, backup.at) {
            (Some(at), _) => format!("{} from a member without quorum", ago(at, now)),
            (None, Some(at)) => ago(at, now),
            (None, None) => "age unknown".to_owned(),
        };
        let size = print::bytes(backup.size_bytes);
        let omitted = if backup.lacks_v2_keys { ", without v2 keys" } else { "" };
        row("Cluster", &self.cluster);
        row("Last backup", &format!("{when}, {size}, revision {}{omitted}", backup.revision));
        row("Can restore to", &self.restorable_text(now));
        if let Some(Earlier { timeline, since, until }) = &self.earlier {
            let (since, until) = (print::time_after(*since), print::time_after(*until));
            let period =
                if since == until { since } else { format!("points from {since} to {until}") };
            row("Before that", &format!("{period}, with --cluster-id {timeline}"));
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
        let drill = self.last_drill.as_ref().map(|drill| format!("passed {}", ago(drill.at, now)));
        row(
            "Last drill",
            &match (&self.drill_fails, drill) {
                (Some(_), Some(earlier)) => format!("failed; an earlier one {earlier}"),
                (Some(_), None) => "failed".to_owned(),
                (None, drill) => drill.unwrap_or("none".to_owned()),
            },
        );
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
            ui.write(ui.wrap("", warning));
        }
    }

    fn restorable_text(&self, now: Timestamp) -> String {
        let Offer { restorable, any_time, oldest_backup_at, .. } = &self.offer;
        let Some(window) = restorable else { return "nothing recent".to_owned() };
        let oldest_before = |since| {
            let oldest = oldest_backup_at.filter(|at| *at < since).map(print::time_after);
            oldest.filter(|text| *text != print::time_after(since))
        };
        if !window.has_deltas && self.recorded_at.is_none() {
            let older = oldest_before(window.since)
                .map(|at| format!(". `list` shows earlier points, back to {at}"));
            return format!(
                "the time of a backup; later changes are not recorded{}",
                older.unwrap_or_default()
            );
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
        let older = oldest_before(since).map(|at| format!("; with gaps, back to {at}"));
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
        assert!(text(4_900).ends_with("; with gaps, back to 1970-01-01 00:00:05Z"));
    }
}
