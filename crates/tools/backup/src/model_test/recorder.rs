//! An agent's recorder in the model. It drives `Recording` in the same order as `daemon::session`, and reads the store for every connection.

use jiff::{SignedDuration, Timestamp};
use quorate_proto::mvccpb::Event;

use super::oracle::Verdict;
use super::world::{PlannedPrune, World};
use crate::error::Result;
use crate::format::checkpoint::{Confirmed, checkpoint_object};
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::snapshot::History;
use crate::store::SnapshotStore;
use crate::timeline::{ClusterPosition, Evidence, KvHash, NeedsBackup, Recording, is_superseded};

#[derive(Default)]
pub struct Agent {
    pub session: Option<Session>,
    pub is_paused: bool,
    /// A prune that was planned before a pause, and runs when the agent wakes.
    pub late_prune: Option<PlannedPrune>,
}

pub struct Session {
    pub recording: Recording,
    /// The next revision that the watch delivers.
    next: i64,
    pub link: Link,
    keys: Keys,
}

/// The state of a session's connection to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Link {
    Up,
    /// The watch delivers nothing, but reads still succeed because a load balancer routes them to another member.
    CutOff,
    Broken,
}

impl World {
    /// One round of the recorder: tries up to four times to confirm the cluster's current revision, with a full backup
    /// whenever it needs one. Every confirmation is reported to the oracle. A store failure just ends the round.
    pub async fn record(&mut self, agent: usize) -> Verdict {
        self.wake(agent).await?;
        let is_healthy = self.is_healthy();
        for _ in 0..4 {
            if self.agents[agent].session.is_none() {
                match self.connect(agent).await {
                    Ok(Ok(session)) => self.agents[agent].session = Some(session),
                    Ok(Err(_)) => {
                        self.backup(agent).await?;
                        continue;
                    }
                    Err(_) => return Ok(()),
                }
            }
            let head = Confirmed { revision: self.data.revision(), at: self.clock(agent) };
            let is_accepted = self.deliver(agent);
            let session = self.agents[agent].session.as_mut().expect("connected");
            if session.link != Link::Broken {
                session.recording.confirm(head);
            }
            if self.flush(agent).await.is_err() {
                return Ok(());
            }
            let recording = &self.agents[agent].session.as_ref().expect("connected").recording;
            let Ok(is_outdated) = is_superseded(&self.store, recording.timeline()).await else {
                return Ok(());
            };
            if recording.confirmed() == Some(head) && !is_outdated {
                let timeline = recording.timeline().to_owned();
                if self.write_checkpoint(agent).await.is_err() {
                    return Ok(());
                }
                let now = self.clock(agent);
                return self.oracle.recorded(&timeline, now);
            }
            self.agents[agent].session = None;
            if !is_accepted {
                self.backup(agent).await?;
            }
        }
        match is_healthy {
            true => Err("recording does not resume, even after a full backup".to_owned()),
            false => Ok(()),
        }
    }

    /// The outer error is a store failure. The inner error means that recording needs a full backup.
    async fn connect(&mut self, agent: usize) -> Result<Result<Session, NeedsBackup>> {
        let catalogue = self.catalogue(agent).await?;
        let Some(timeline) = catalogue.current_timeline(&self.cluster_id) else {
            return Ok(Err(NeedsBackup::NoBase));
        };
        let evidence = Evidence::read(&self.store, &catalogue, timeline, &self.keys).await;
        Ok(Recording::resume(&catalogue, timeline, evidence)
            .and_then(|recording| self.open_watch(recording)))
    }

    fn open_watch(&self, mut recording: Recording) -> Result<Session, NeedsBackup> {
        let (data, compact_revision) = (&self.data, self.data.compact_revision);
        let (revision, raft_index) = (data.revision(), data.raft_index());
        let mut position = ClusterPosition { revision, raft_index, compact_revision: 0 };
        let mut start = recording.connect(position)?;
        if compact_revision > start.revision {
            position.compact_revision = compact_revision;
            start = recording.connect(position)?;
        }
        if let Some(KvHash { revision, .. }) = start.hash {
            // etcd hashes the compact revision only while it is the current one.
            let can_hash = revision > compact_revision || revision == data.revision();
            let hash = data.hash_kv(revision).ok().filter(|_| can_hash);
            let hash = hash.map(|hash| KvHash { revision, compact_revision, hash });
            if recording.verify_by_hash(hash).is_err() {
                let state = data
                    .state_at(revision, recording.row_hash())
                    .ok()
                    .filter(|_| revision >= compact_revision);
                recording.verify_by_state(state)?;
            }
        }
        Ok(Session { recording, next: start.revision, link: Link::Up, keys: self.keys.clone() })
    }

    /// Follows `daemon::early_watch`. `queued` is what a watch from the revision `start` has received, with the times.
    pub async fn adopt_watch(
        &mut self,
        backup: &Manifest,
        start: i64,
        queued: Vec<(Vec<Event>, Timestamp)>,
    ) -> Verdict {
        let catalogue = self.catalogue(0).await.map_err(|error| error.to_string())?;
        let evidence =
            Evidence::read(&self.store, &catalogue, &backup.cluster_id, &self.keys).await;
        let mut recording = Recording::resume(&catalogue, &backup.cluster_id, evidence)
            .map_err(|error| error.to_string())?;
        if !recording.adopt(backup, start) {
            return Err("the recorder rejects the watch from before its backup".to_owned());
        }
        for (events, at) in queued {
            recording.receive(events, at).map_err(|error| error.to_string())?;
        }
        let (next, keys) = (self.data.revision() + 1, self.keys.clone());
        self.agents[0].session = Some(Session { recording, next, link: Link::Up, keys });
        Ok(())
    }

    /// Passes new events to the agent. Returns false if it rejects them.
    pub fn deliver(&mut self, agent: usize) -> bool {
        let now = self.clock(agent);
        let Agent { session: Some(session), is_paused: false, .. } = &mut self.agents[agent] else {
            return true;
        };
        if session.link != Link::Up {
            return true;
        }
        let received =
            self.data.watch(session.next).map(|events| session.recording.receive(events, now));
        session.next = self.data.revision() + 1;
        if received != Some(Ok(())) {
            session.link = Link::Broken;
        }
        !matches!(received, Some(Err(_)))
    }

    pub async fn flush(&mut self, agent: usize) -> Result<()> {
        if !self.has_pending(agent) {
            return Ok(());
        }
        self.write_checkpoint(agent).await?;
        let now = self.clock(agent);
        let Session { recording, keys, .. } =
            self.agents[agent].session.as_mut().expect("connected");
        let timeline = recording.timeline().to_owned();
        let delta = recording.pending().expect("changes");
        let (name, bytes) = delta.encode(&timeline, now, keys)?;
        self.store.put_bytes(&name.object, bytes.into()).await?;
        recording.stored();
        Ok(())
    }

    pub fn has_pending(&mut self, agent: usize) -> bool {
        self.agents[agent]
            .session
            .as_mut()
            .is_some_and(|session| session.recording.pending().is_some())
    }

    pub async fn write_checkpoint(&self, agent: usize) -> Result<()> {
        let Some(Session { recording, .. }) = &self.agents[agent].session else { return Ok(()) };
        let checkpoint = recording.checkpoint(Some(SignedDuration::from_secs(1)));
        self.store.put_bytes(&checkpoint_object(recording.timeline()), checkpoint.encode()).await
    }
}
