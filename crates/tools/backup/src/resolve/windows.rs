//! Restore windows: the ranges of revisions that a timeline can restore.

pub use quorate_observe::agent_json::Window;

use crate::catalogue::Catalogue;
use crate::format::manifest::Manifest;

/// A timeline's windows, oldest first. `from` and `to` are revisions, and `since` and `until` are times.
pub fn windows(catalogue: &Catalogue, timeline: &str) -> Vec<Window> {
    windows_of(catalogue, timeline, catalogue.valid_backups(Some(timeline)).collect())
}

/// Like [`windows`], with only some of the timeline's backups.
pub fn windows_of(
    catalogue: &Catalogue,
    timeline: &str,
    mut backups: Vec<&Manifest>,
) -> Vec<Window> {
    backups.sort_by_key(|backup| (backup.snapshot.revision, backup.started_at));
    let mut deltas = catalogue.deltas_of(timeline).peekable();
    let mut all: Vec<Window> = Vec::new();
    // A backup joins the previous window if that window reaches its revision, and otherwise starts a new one. Each
    // window then grows by the deltas that continue it without a gap.
    for backup in backups {
        let (revision, at) = (backup.snapshot.revision, backup.captured_at());
        let mut window = all.pop_if(|last| last.to >= revision).unwrap_or_else(|| Window {
            cluster_id: timeline.to_owned(),
            from: revision,
            to: revision,
            since: at,
            until: at,
            has_deltas: false,
        });
        window.until = window.until.max(at);
        while let Some(delta) = deltas.next_if(|delta| delta.after <= window.to) {
            if delta.last >= window.from {
                (window.to, window.has_deltas) = (window.to.max(delta.last), true);
                window.until = window.until.max(delta.until);
            }
        }
        all.push(window);
    }
    // An idle cluster produces no deltas. The checkpoint shows until when its last revision was still the newest.
    let confirmed = catalogue.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
    if let Some((confirmed, last)) = confirmed.zip(all.last_mut())
        && (last.from..=last.to).contains(&confirmed.revision)
    {
        last.until = last.until.max(confirmed.at);
    }
    all
}
