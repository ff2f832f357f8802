//! Events of several revisions in one message: fewer messages for the same events, as etcd sends them to watchers that catch up.

use super::events::EncodedEvents;
use std::sync::Arc;

/// Events of whole revisions.
#[derive(Debug)]
pub(super) struct Message {
    /// Where a watcher goes on that did not get it.
    pub(super) first_revision: i64,
    pub(super) last_revision: i64,
    pub(super) events: Arc<EncodedEvents>,
}

/// Messages in the making, in order.
#[derive(Debug)]
pub(super) struct Messages {
    bytes_max: usize,
    done: Vec<Message>,
}

impl Messages {
    /// No message gets more than `bytes_max` bytes, but for a single larger revision.
    pub(super) fn new(bytes_max: usize) -> Messages {
        Messages { bytes_max, done: Vec::new() }
    }

    /// Adds the events of the next revision.
    pub(super) fn push(&mut self, revision: i64, events: Arc<EncodedEvents>) {
        match self.done.last_mut() {
            Some(last) if last.events.encoded_len() + events.encoded_len() <= self.bytes_max => {
                Arc::make_mut(&mut last.events).append(&events);
                last.last_revision = revision;
            }
            _ => self.done.push(Message {
                first_revision: revision,
                last_revision: revision,
                events,
            }),
        }
    }

    pub(super) fn finish(self) -> Vec<Message> {
        self.done
    }
}
