//! Combines the events of several revisions into one message, as etcd does for watchers that are catching up.

use super::events::EncodedEvents;
use std::sync::Arc;

/// The events of one or more complete revisions.
#[derive(Debug)]
pub(super) struct Message {
    /// Where a watcher resumes if it could not accept this message.
    pub(super) first_revision: i64,
    pub(super) last_revision: i64,
    pub(super) events: Arc<EncodedEvents>,
}

/// Builds a sequence of messages.
#[derive(Debug)]
pub(super) struct Messages {
    bytes_max: usize,
    done: Vec<Message>,
}

impl Messages {
    /// No message exceeds `bytes_max`, unless a single revision does.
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
