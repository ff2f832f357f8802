//! Backups in the model. This follows `backup::pipeline`, with a backup's ID in place of its snapshot file.

use std::io::Write;

use super::cluster::{Data, QUOTA_BYTES};
use super::oracle::Verdict;
use super::recorder::{Agent, Link};
use super::world::World;
use crate::error::Result;
use crate::format::backup_id::BackupId;
use crate::format::manifest::Manifest;
use crate::format::manifest::tests::sample;
use crate::format::packing::{Compression, StoredFacts};
use crate::format::pin::Pin;
use crate::notify::Event;
use crate::snapshot::History;
use crate::store::SnapshotStore;
use crate::system::file_hash::Sha256;
use crate::timeline::{Capture, Evidence, mark_superseded, place};

impl World {
    pub async fn backup(&mut self, agent: usize) -> Verdict {
        let (has_quorum, is_healthy) = (self.partitioned_data.is_none(), self.is_healthy());
        let data = self.partitioned_data.take().unwrap_or_else(|| self.data.clone());
        let manifest =
            match self.run_backup(agent, self.cluster_id.clone(), &data, has_quorum).await {
                Ok(manifest) => manifest,
                Err(error) if is_healthy => return Err(format!("the backup failed: {error}")),
                Err(_) => return Ok(()),
            };
        let (id, timeline) = (manifest.id.as_str(), &manifest.cluster_id);
        self.oracle.backed_up(id, timeline, &data.state, manifest.captured_at())?;
        self.n_notifications += Event::findings(&manifest).len();
        self.last_backup = Some(manifest);
        Ok(())
    }

    pub async fn run_backup(
        &mut self,
        agent: usize,
        cluster_id: String,
        data: &Data,
        has_quorum: bool,
    ) -> Result<Manifest> {
        let started_at = self.clock(agent);
        let catalogue = self.catalogue(agent).await?;
        let id = BackupId::new(started_at, data.revision(), self.now.as_millisecond() as u32);
        let captured_at = self.clock(agent);
        let mut manifest =
            Manifest { cluster_id, started_at, finished_at: captured_at, ..sample(id.as_str()) };
        manifest.quota_bytes = Some(QUOTA_BYTES);
        manifest.members[0].peer_urls = vec![format!("http://10.0.0.{}:2380", self.n_moves)];
        let object = self.pack(&mut manifest);
        let facts = &mut manifest.snapshot;
        (facts.revision, facts.compact_revision) = (data.revision(), data.compact_revision);
        facts.total_keys = data.state.keys.len() as u64;
        facts.hash_kv = data.hash_kv(data.revision())?;
        let previous = Capture::previous_timeline(&catalogue, &manifest, data)?;
        let mut evidence = match previous {
            Some(name) => Evidence::read(&self.store, &catalogue, name, &self.keys).await,
            None => Evidence::default(),
        };
        if let Agent { session: Some(session), is_paused: false, .. } = &self.agents[agent]
            && has_quorum
            && manifest.cluster_id == self.cluster_id
            && session.link != Link::Broken
            && previous == Some(session.recording.timeline())
            && session.recording.has_reached(data.revision())
        {
            evidence.add_unbroken_watch(session.recording.tail().clone());
        }
        let capture = Capture { manifest: &manifest, history: data, captured_at, has_quorum };
        let placement = place(&catalogue, previous.zip(Some(&evidence)), &capture)?;
        for backup in placement.apply_to(&mut manifest) {
            Pin::KeyLoss.set(&self.store, &backup).await?;
        }
        self.snapshots.insert(id.clone(), data.clone());
        self.store.put_bytes(&manifest.snapshot.object, object.into()).await?;
        let object = id.manifest_object(&manifest.cluster_id);
        self.store.put_bytes(&object, manifest.encode().into()).await?;
        // The model does not cover an outage that begins after the manifest is written but before
        // the previous timeline is marked as superseded.
        let outage = self.store.contents().outage_after.take();
        mark_superseded(&self.store, &manifest).await;
        self.store.contents().outage_after = outage;
        Ok(manifest)
    }

    /// The content of a backup's snapshot object, which is described in its manifest.
    fn pack(&self, manifest: &mut Manifest) -> Vec<u8> {
        let (mut bytes, facts) = (manifest.id.to_string().into_bytes(), &mut manifest.snapshot);
        (facts.size_bytes, facts.sha256) =
            (bytes.len() as u64, hex::encode(Sha256::digest(&bytes)));
        if self.keys.encrypts() {
            let mut encrypted = self.keys.encrypt(Vec::new()).expect("a key");
            bytes =
                encrypted.write_all(&bytes).and_then(|()| encrypted.finish()).expect("encrypted");
            facts.stored = Some(StoredFacts {
                size_bytes: bytes.len() as u64,
                sha256: hex::encode(Sha256::digest(&bytes)),
                compression: Compression::None,
                encryption: Some("age".into()),
                recipients: self.keys.recipients(),
            });
        }
        bytes
    }
}
