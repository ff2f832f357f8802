//! Finds what precedes a backup in its history: the earlier restore window, the older backup, and the timelines.

use jiff::Timestamp;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::windows;

use super::source::Point;

/// The end of the restore window before `base`, if the history back to `since` reaches into that window.
pub fn earlier_window(catalogue: &Catalogue, base: &Manifest, since: Timestamp) -> Option<Point> {
    let (timeline, revision) = (&base.cluster_id, base.snapshot.revision);
    let timelines = catalogue.unbroken_timelines(timeline).into_iter();
    let mut newest_first = timelines.flat_map(|name| windows(catalogue, name).into_iter().rev());
    let window = newest_first.find(|window| {
        let is_separate = window.to < revision || window.cluster_id != *timeline;
        window.has_deltas && window.from < revision && is_separate
    })?;
    (base.captured_at() > since && window.until >= since).then(|| Point {
        revision: Some(window.to.min(revision)),
        cluster_id: Some(selector(&window.cluster_id)),
        ..Point::default()
    })
}

/// The `--cluster-id` that selects other revisions of the source's history.
///
/// Timelines share a series if they were split only because continuity could not be verified. If this timeline is in the
/// current one's series, other revisions may lie in any of them, so the scope is the whole cluster, unless keys were lost
/// or the operator has named this timeline.
pub fn scope_of(catalogue: &Catalogue, timeline: &str, point: &Point) -> String {
    let current = catalogue.current_timeline(cluster_of(timeline)).unwrap_or(timeline);
    let series_has_several_timelines = catalogue.series(current) != current;
    let spans_timelines = series_has_several_timelines
        && catalogue.series(current) == catalogue.series(timeline)
        && catalogue.key_loss(current).is_none()
        && point.cluster_id != Some(selector(timeline));
    if spans_timelines { cluster_of(timeline).to_owned() } else { selector(timeline) }
}

pub fn older_backup(catalogue: &Catalogue, base: &Manifest) -> Option<BackupId> {
    let timelines = catalogue.unbroken_timelines(&base.cluster_id).into_iter();
    let backups = timelines.flat_map(|name| catalogue.valid_backups(Some(name)));
    let older = backups.filter(|backup| backup.snapshot.revision < base.snapshot.revision);
    older.max_by_key(|backup| backup.snapshot.revision).map(|backup| backup.id.clone())
}

/// The newest timeline before a rollback or a replacement of the cluster.
pub fn previous_timeline(catalogue: &Catalogue, timeline: &str) -> Option<String> {
    let related = catalogue.related_timelines(timeline).into_iter();
    let unbroken = catalogue.unbroken_timelines(timeline);
    related.take_while(|name| !unbroken.contains(name)).last().map(selector)
}
