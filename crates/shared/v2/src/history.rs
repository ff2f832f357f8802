//! The most recent events of the whole store, for watches that start at a past index.

use crate::error::{Code, V2Error};
use crate::tree::FIRST_INDEX;
use crate::{Action, Event, Path};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// Number of events to keep, as in etcd.
const EVENTS_MAX: usize = 1000;
/// Memory limit for the events, so that large values are evicted sooner.
const BYTES_MAX: usize = 64 << 20;

/// Consecutive events, without gaps.
#[derive(Clone, Debug, Default)]
pub struct History {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
}

impl History {
    /// Adds the next event, and returns the indexes of the evicted ones.
    pub(crate) fn push(&mut self, event: Arc<Event>) -> Range<u64> {
        self.bytes += event.size();
        self.events.push_back(event);
        let first = self.first();
        while self.events.len() > EVENTS_MAX || (self.bytes > BYTES_MAX && self.events.len() > 1) {
            let oldest = self.events.pop_front();
            self.bytes -= oldest.map_or(0, |event| event.size());
        }
        first..self.first()
    }

    /// Index of the oldest event; 0 if there is none.
    fn first(&self) -> u64 {
        self.events.front().map_or(0, |event| event.index())
    }

    /// The events from index `since` on that match a watch on `path`.
    ///
    /// # Errors
    /// Some of the requested events have been evicted.
    pub(crate) fn since<'a>(
        &'a self,
        since: u64,
        current_index: u64,
        path: &'a Path,
        is_recursive: bool,
    ) -> Result<impl Iterator<Item = &'a Arc<Event>> + 'a, V2Error> {
        let first = if self.events.is_empty() { current_index + 1 } else { self.first() };
        // Nothing can have been missed before the very first event.
        if since < first && first > FIRST_INDEX + 1 {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(V2Error::of_request(Code::EventIndexCleared, cause));
        }
        let skipped = usize::try_from(since.saturating_sub(first)).unwrap_or(usize::MAX);
        let skipped = skipped.min(self.events.len());
        let later = self.events.range(skipped..);
        Ok(later.filter(move |event| !event.is_refresh && matches_watch(event, path, is_recursive)))
    }
}

/// Whether a past event matches a watch on `path`. Unlike live notifications, this includes hidden keys.
fn matches_watch(event: &Event, path: &Path, is_recursive: bool) -> bool {
    let changed = event.path();
    let is_removal = matches!(event.action, Action::Delete | Action::Expire);
    changed == *path
        || (is_recursive && changed.is_below(path))
        || (is_removal && event.node.is_directory && path.is_below(&changed))
}
