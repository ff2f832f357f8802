//! The last events of the whole store, for those who ask for what they have missed.

use crate::error::{Code, Refusal};
use crate::tree::FIRST_INDEX;
use crate::{Action, Event, Path};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// Events that are remembered, as by etcd.
const EVENTS_MAX: usize = 1000;
/// Bytes that they may take: large values are forgotten sooner.
const BYTES_MAX: usize = 64 << 20;

/// See the module. Events follow each other without gaps.
#[derive(Clone, Debug, Default)]
pub struct History {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
}

impl History {
    /// Adds the next event, and returns the indexes of those that are forgotten for it.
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

    /// Index of the first event that is there; 0 where there is none.
    fn first(&self) -> u64 {
        self.events.front().map_or(0, |event| event.index())
    }

    /// The events of a store at `index`, from `since` on, that somebody who waits for `path` wants.
    ///
    /// # Errors
    /// There were more than are remembered.
    pub(crate) fn since<'a>(
        &'a self,
        since: u64,
        index: u64,
        path: &'a Path,
        is_recursive: bool,
    ) -> Result<impl Iterator<Item = &'a Arc<Event>> + 'a, Refusal> {
        let first = if self.events.is_empty() { index + 1 } else { self.first() };
        // Before the very first event there was nothing that could be missed.
        if since < first && first > FIRST_INDEX + 1 {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(Refusal::of_request(Code::EventIndexCleared, cause));
        }
        let skipped = usize::try_from(since.saturating_sub(first)).unwrap_or(usize::MAX);
        let skipped = skipped.min(self.events.len());
        let later = self.events.range(skipped..);
        Ok(later.filter(move |event| !event.is_refresh && concerns(event, path, is_recursive)))
    }
}

/// Whether an event of the past is shown to somebody who waits for `path`. Hidden keys are, other than when it happens.
fn concerns(event: &Event, path: &Path, is_recursive: bool) -> bool {
    let at = event.path();
    let is_removal = matches!(event.action, Action::Delete | Action::Expire);
    at == *path
        || (is_recursive && at.is_below(path))
        || (is_removal && event.node.is_directory && path.is_below(&at))
}
