//! Reads a member's log without its database, and joins it to a snapshot of the same history.

use std::collections::BTreeMap;
use std::path::Path;

use super::continuity::{Joined, prove};
use super::salvage::{Salvage, SalvageOptions, Staged, damaged};
use super::write::Method;
use crate::datadir::{DataDir, Survivor, consistent_index};
use crate::error::{Error, Result};
use crate::snapfile::SnapshotFile;
use crate::wal::{Replay, SalvagedLog};

/// The entries of a member's log after its last gap.
#[derive(Debug)]
pub struct MemberLog {
    data_dir: DataDir,
    log: SalvagedLog,
    replay: Replay,
}

impl MemberLog {
    /// Takes no lock. Fails with [`Error::Refused`] if there are no such entries.
    pub fn read(data_dir: &DataDir) -> Result<MemberLog> {
        let log = SalvagedLog::read(&data_dir.wal())?;
        let replay = log.replay_after(u64::MAX);
        if replay.entries.is_empty() {
            return Err(Error::Refused("the WAL has no readable entries".into()));
        }
        Ok(MemberLog { data_dir: data_dir.clone(), log, replay })
    }

    pub fn cluster_id(&self) -> u64 {
        self.replay.metadata.cluster_id()
    }

    /// Term and index of the last entry.
    pub fn end(&self) -> (u64, u64) {
        (self.replay.entries.last().map_or(0, |entry| entry.term), self.replay.last_index())
    }

    /// Whether it has all that its cluster has ever applied, and so continues an empty database.
    pub fn is_whole_history(&self) -> bool {
        self.replay.is_whole_history() && self.log.is_complete(0)
    }

    /// Only Quorate records the leader in its entries.
    pub fn is_quorate(&self) -> bool {
        self.replay.written.keys().next_back().is_some_and(|(_, leader)| *leader != 0)
    }

    /// Uses a verified snapshot file in place of the member's database. The two must share a write,
    /// unless `is_id_unique`: no other history can have had the snapshot's cluster ID.
    ///
    /// # Errors
    /// [`Error::Refused`], with the reason, unless the log provably continues the snapshot.
    pub fn join(self, snapshot: &Path, is_id_unique: bool) -> Result<Salvage> {
        let staged = self.is_quorate().then(Staged::default);
        let MemberLog { data_dir, log, replay } = self;
        let database = SnapshotFile::open(snapshot)?.database()?;
        let (index, file) = (consistent_index(&database)?, Some(database.clone()));
        let mut survivor = Survivor::of_salvage(&data_dir, database, index, replay, &log);
        prove(&mut survivor, Joined::Snapshot { is_id_unique })?;
        let damage = log.damage.iter().map(|(path, what)| damaged(path, what)).collect();
        let options = SalvageOptions { staged, ..SalvageOptions::default() };
        Ok(Salvage {
            survivor,
            log,
            file,
            gaps: BTreeMap::new(),
            options,
            damage,
            mismatch: None,
            keys: None.into(),
            method: Method::Rewrite,
        })
    }
}
