//! The table of timelines that `list` shows.
//!
//! A timeline is one line of a cluster's history; a rollback, for example, starts a new one. A restore window is a backup
//! and the deltas that follow it without a missing revision.

use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::origin::Origin;
use quorate_backup::format::timeline_name::{cluster_of, number, selector};
use quorate_backup::resolve::{Window, windows};
use quorate_observe::agent_json::Timeline;

use super::print;

/// The maximum number of point-in-time restore windows shown per timeline. The newest are shown.
const WINDOWS_SHOWN: usize = 5;

pub fn summaries(
    catalogue: &Catalogue,
    is_selected: impl Fn(&str) -> bool,
) -> Vec<Timeline<Origin>> {
    let mut timelines: Vec<_> = catalogue.timelines().filter(|name| is_selected(name)).collect();
    timelines.sort_by_key(|timeline| (cluster_of(timeline), number(timeline)));
    let summary = |timeline: &str| Timeline {
        id: selector(timeline),
        is_current: catalogue.current_timeline(cluster_of(timeline)) == Some(timeline),
        origin: catalogue.origin(timeline).cloned(),
        origin_text: catalogue.origin(timeline).map(Origin::to_string),
        began_at: catalogue.began_at(timeline),
        n_backups: catalogue.valid_backups(Some(timeline)).count() as u64,
        total_keys: catalogue.newest_of(timeline).map(|newest| newest.snapshot.total_keys),
        last_drill: catalogue.last_drill(timeline).cloned(),
        windows: windows(catalogue, timeline),
    };
    timelines.into_iter().map(summary).collect()
}

pub fn table(timelines: &[Timeline<Origin>]) -> String {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let row = |timeline: &Timeline<Origin>| {
        [
            timeline.id.clone(),
            or_dash(timeline.began_at.map(print::time)),
            or_dash(timeline.windows.last().map(|window| print::time(window.until))),
            timeline.n_backups.to_string(),
            or_dash(timeline.total_keys.map(|n| n.to_string())),
            or_dash(timeline.origin_text.clone()),
        ]
    };
    let rows: Vec<_> = timelines.iter().map(row).collect();
    let mut text = quorate_context::ui::table(
        &["TIMELINE", "FROM", "UNTIL", "BACKUPS", "KEYS", "ORIGIN"],
        &rows,
    );
    for timeline in timelines {
        let recorded: Vec<_> = timeline.windows.iter().filter(|window| window.has_deltas).collect();
        let n_hidden = recorded.len().saturating_sub(WINDOWS_SHOWN);
        if n_hidden > 0 {
            text += &format!(
                "{} has {n_hidden} older windows; --output json shows them\n",
                timeline.id
            );
        }
        for Window { from, to, since, until, .. } in &recorded[n_hidden..] {
            let (id, since, until) = (&timeline.id, print::time(*since), print::time(*until));
            text += &format!(
                "{id} can restore any revision from {from} to {to} ({since} to {until})\n"
            );
        }
    }
    text
}
