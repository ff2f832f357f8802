//! Notices when another client creates and deletes a key that a restore is to create. A guard cannot distinguish such a key
//! from one that stayed absent.
//!
//! The watch stays open during the writes. A new one at the end would make etcd read all of them again.

use std::collections::HashMap;

use bytes::Bytes;
use quorate_client::EtcdError;

use super::Journal;
use crate::live::{ChangeReader, Wanted};
use crate::selection::{KeyRange, successor};
use crate::{Change, Error, LiveView, Progress, Result};

pub(super) struct Deletions {
    /// For each key to create, its step and a revision at which the key was absent.
    absent: HashMap<Bytes, (usize, i64)>,
    /// A new watch needs the deletions after this revision.
    resume_after: i64,
    reader: Option<Box<ChangeReader>>,
    /// Steps, each with the revision of its key's first deletion.
    found: Vec<(usize, i64)>,
    /// Why some deletions may have been missed.
    pub unchecked: Option<&'static str>,
}

impl Deletions {
    /// For the steps that are yet to be written.
    pub fn new(journal: &Journal) -> Self {
        let creations =
            journal.creations().filter(|(step, _)| journal.status(*step).is_unsettled());
        let absent =
            HashMap::from_iter(creations.map(|(step, at)| (journal.key(step).clone(), (step, at))));
        let resume_after = absent.values().map(|(_, at)| *at).min().unwrap_or(0);
        Self { absent, resume_after, reader: None, found: Vec::new(), unchecked: None }
    }

    /// Reads the history up to the revision of `cluster`.
    pub async fn catch_up(&mut self, cluster: &LiveView) -> Result<()> {
        let read = self.read_until(cluster).await;
        self.settle(read)?;
        // A watch may miss the deletions of its first revision.
        self.resume_after = self.resume_after.max(cluster.revision() - 1);
        Ok(())
    }

    /// Reads what has arrived, without waiting.
    pub fn poll(&mut self) -> Result<()> {
        let Self { absent, reader: Some(reader), found, .. } = self else { return Ok(()) };
        let read = reader.read_arrived(|change| note(absent, found, change));
        let seen = reader.seen();
        self.settle(read)?;
        // After an error, a new watch then need not read the restore's own writes.
        self.resume_after = self.resume_after.max(seen - 1);
        Ok(())
    }

    /// Call this after an error, because the watch's member may have stopped responding.
    pub fn disconnect(&mut self) {
        self.reader = None;
    }

    pub fn take_found(&mut self) -> Vec<(usize, i64)> {
        std::mem::take(&mut self.found)
    }

    async fn read_until(&mut self, cluster: &LiveView) -> Result<()> {
        let Self { absent, resume_after, reader, found, .. } = self;
        let reader = match reader {
            Some(reader) => reader,
            None => {
                let (Some(first), Some(last)) = (absent.keys().min(), absent.keys().max()) else {
                    return Ok(());
                };
                let range = KeyRange { start: first.clone(), end: Some(successor(last)) };
                let wanted = Wanted::Deletions { newest: cluster.revision() };
                let opened = ChangeReader::open(&cluster.client, range, wanted, *resume_after);
                let opened = reader.insert(Box::new(Box::pin(opened).await));
                opened.connect().await?;
                opened
            }
        };
        let visit = |change: Change<'_>| note(absent, found, change);
        reader.read_until(cluster.revision(), &Progress::default(), visit).await
    }

    fn settle(&mut self, read: Result<()>) -> Result<()> {
        let reader = self.reader.as_ref();
        let has_gap = reader.is_some_and(|reader| reader.complete_after() > self.resume_after);
        if has_gap || matches!(read, Err(Error::Compacted(_))) {
            self.unchecked.get_or_insert("the history since the plan has been compacted");
        }
        let Err(error) = read else { return Ok(()) };
        self.disconnect();
        match error {
            Error::Compacted(_) => Ok(()),
            Error::Cluster(error) if error.etcd() == Some(EtcdError::PermissionDenied) => {
                self.unchecked.get_or_insert("this user may not watch enough keys");
                Ok(())
            }
            error => Err(error),
        }
    }
}

fn note(
    absent: &mut HashMap<Bytes, (usize, i64)>,
    found: &mut Vec<(usize, i64)>,
    deletion: Change<'_>,
) {
    if let Some(&(step, absent_at)) = absent.get(deletion.key)
        && deletion.revision > absent_at
    {
        absent.remove(deletion.key);
        found.push((step, deletion.revision));
    }
}
