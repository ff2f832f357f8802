//! Reads the history that a live cluster has not compacted yet, through a watch.

use std::time::Duration;

use quorate_client::{ClientError, WatchOptions, from_key_end};

use super::LiveView;
use crate::{Change, Error, Progress, Result, Selection, Unit};

/// Past events are available at once, so a longer silence means that the member is not responding.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl LiveView {
    /// Visits the selected changes after revision `after`, up to the view's (pinned) revision.
    /// Returns `after`, or the compaction revision if the changes in between were compacted.
    ///
    /// This watches all keys, because only an event of the pinned revision proves that nothing is
    /// missing. Older etcd releases send progress notifications ahead of past events.
    pub(crate) async fn changes(
        &self,
        selection: &Selection,
        mut after: i64,
        progress: &Progress,
        mut visit: impl FnMut(Change<'_>) + Send,
    ) -> Result<i64> {
        // A new cluster is at revision 1, which has no event.
        let mut seen = after.max(1);
        while seen < self.revision {
            // Start at `seen` instead of `seen + 1`, so that the watch fails if the history was compacted at
            // `seen + 1`. etcd may have dropped the deletions of that revision.
            let (key, range_end, start) = (from_key_end(), from_key_end(), seen);
            // With fragments, etcd would measure the whole response again after each event.
            let options =
                WatchOptions { key, range_end, start_revision: start, ..Default::default() };
            let mut watcher = self.client.watch().start(options);
            while seen < self.revision {
                let message =
                    tokio::time::timeout(SILENCE_MAX, watcher.next()).await.ok().flatten();
                let events = match message {
                    // No event was visited yet, so the watch can start again at the compaction revision.
                    Some(Err(ClientError::Compacted { compact_revision })) if seen == start => {
                        (after, seen) = (compact_revision, compact_revision);
                        break;
                    }
                    Some(Err(ClientError::Compacted { .. })) => return Err(Error::Compacted(seen)),
                    Some(message) => message?.events,
                    None => {
                        return Err(ClientError::Timeout { after: SILENCE_MAX, last: None }.into());
                    }
                };
                for kv in events.iter().filter_map(|event| event.kv.as_ref()) {
                    seen = kv.mod_revision;
                    if (start + 1..=self.revision).contains(&seen) && selection.contains(&kv.key) {
                        visit(Change::of(kv, seen));
                    }
                }
                let [done, total] = [seen, self.revision].map(|at| at.abs_diff(start));
                progress.report(Unit::Revisions, done.min(total), total);
            }
        }
        Ok(after)
    }
}
