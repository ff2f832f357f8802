//! Builds the rows of the backups screen's two tables: the store's timelines, and the restore points of one timeline.
//!
//! A timeline is one unbroken history of a cluster. A drill is a test restore of a backup.

use quorate_observe::agent_json::{Timeline, Window, cluster_of};

use crate::app::World;
use crate::past::{Backup, Backups, backups_of};
use crate::style::{bytes, count, printable};
use crate::widgets::{Cell, Column, Row};

pub const TIMELINE_COLUMNS: [Column; 5] = [
    Column::text("TIMELINE", 19, 0),
    Column::text("STATE", 13, 1),
    Column::numeric("BACKUPS", 7, 3),
    Column::text("LAST DRILL", 15, 2),
    Column { rank: 4, ..Column::growing("ORIGIN", 24) },
];

pub const POINT_COLUMNS: [Column; 8] = [
    Column::text("TIME", 34, 0),
    Column::text("TYPE", 6, 1),
    Column::numeric("AGE", 4, 2),
    Column::numeric("KEYS", 9, 4),
    Column::numeric("SIZE", 8, 6),
    Column::text("NOTE", 10, 3),
    Column::numeric("REVISION", 26, 5),
    Column::text("BACKUP", 38, 7),
];

/// A restore point: a window in which any time can be restored, or a full backup.
#[derive(Debug, Clone, Copy)]
pub enum Point<'a> {
    Window(&'a Window),
    Backup(&'a Backup),
}

/// The store's timelines in display order: those of the connected cluster, then the others, each newest first.
pub fn timelines<'a>(backups: &'a Backups, world: &World) -> Vec<&'a Timeline> {
    let mut timelines: Vec<&Timeline> = backups.timelines.iter().rev().collect();
    timelines.sort_by_key(|timeline| {
        cluster_of(&timeline.id).as_ref() != world.cluster.cluster_id.last()
    });
    timelines
}

pub fn timeline_row(timeline: &Timeline, world: &World) -> Row {
    let theme = &world.look.theme;
    let state = match (cluster_of(&timeline.id), world.cluster.cluster_id.last()) {
        (None, _) => Cell::text("imported", theme.quiet),
        (Some(id), Some(live)) if id != *live => Cell::text("other cluster", theme.quiet),
        (_, None) if timeline.is_current => Cell::text("newest", theme.text),
        _ if timeline.is_current => Cell::text("current", theme.good),
        _ => Cell::text("ended", theme.quiet),
    };
    let drill = match &timeline.last_drill {
        Some(drill) => Cell::text(format!("passed {} ago", world.short_age(drill.at)), theme.text),
        None => Cell::text("none passed", theme.warning),
    };
    let cells = vec![
        Cell::text(printable(timeline.id.as_bytes()), theme.text),
        state,
        Cell::count(timeline.n_backups, theme.text),
        drill,
        Cell::text(origin(timeline), theme.quiet),
    ];
    Row::new(timeline.id.clone(), cells)
}

/// The text that says how the timeline began.
pub fn origin(timeline: &Timeline) -> String {
    printable(timeline.origin_text.as_deref().unwrap_or_default().as_bytes())
}

/// The point-in-time restore windows, then the full backups, each newest first. A window with a single revision is
/// omitted, because it is the same as its full backup.
pub fn points<'a>(backups: &'a Backups, timeline: &'a Timeline) -> Vec<Point<'a>> {
    let windows = timeline.windows.iter().rev().filter(|window| window.from < window.to);
    let full = backups_of(timeline, backups).into_iter().map(Point::Backup);
    windows.map(Point::Window).chain(full).collect()
}

impl Point<'_> {
    fn id(self) -> String {
        match self {
            Self::Window(window) => format!("window {}", window.from),
            Self::Backup(backup) => backup.id.clone(),
        }
    }

    pub fn row(self, backups: &Backups, timeline: &Timeline, world: &World) -> Row {
        let theme = &world.look.theme;
        let numeric = |sort_key: u64, text: String| Cell::number(sort_key as f64, text, theme.text);
        let age = |at| numeric(world.age(Some(at)).as_secs(), world.short_age(at));
        let revision = |revision: i64| count(revision.unsigned_abs());
        let cells = match self {
            Self::Window(Window { from: first_rev, to: last_rev, since, until, .. }) => {
                let [start, end] =
                    [since, until].map(|at| world.format_time(*at, "%b %d %H:%M:%S"));
                let revisions = format!("{} to {}", revision(*first_rev), revision(*last_rev));
                vec![
                    Cell::text(format!("{start} to {end}"), theme.text),
                    Cell::text("window", theme.good),
                    age(*until),
                    Cell::text("", theme.quiet),
                    Cell::text("", theme.quiet),
                    Cell::text("any time", theme.good),
                    numeric(last_rev.unsigned_abs(), revisions),
                    Cell::text("", theme.quiet),
                ]
            }
            Self::Backup(Backup { id, started_at, snapshot, .. }) => vec![
                Cell::text(world.format_time(*started_at, "%b %d %H:%M:%S"), theme.text),
                Cell::text("backup", theme.text),
                age(*started_at),
                numeric(snapshot.total_keys, count(snapshot.total_keys)),
                numeric(snapshot.size_bytes, bytes(snapshot.size_bytes)),
                match &timeline.last_drill {
                    _ if backups.invalid.contains(id) => Cell::text("NOT VALID", theme.critical),
                    _ if backups.pinned.contains(id) => Cell::text("pinned", theme.info),
                    Some(drill) if drill.id == *id => Cell::text("drilled", theme.good),
                    _ => Cell::text("", theme.quiet),
                },
                numeric(snapshot.revision.unsigned_abs(), revision(snapshot.revision)),
                Cell::text(printable(id.as_bytes()), theme.quiet),
            ],
        };
        Row::new(self.id(), cells)
    }
}
