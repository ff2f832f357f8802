//! Turns recorded events back into the rows that the member wrote, and adds them to a snapshot.
//!
//! Keys, their history and their leases are reproduced exactly. Users and roles are those of the base backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message;
use quorate_etcd_files::bbolt::{Changes, RewritePlan, rewrite};
use quorate_etcd_files::rows::{Revision, RevisionKey, bucket, lease_key};
use quorate_etcd_files::snapfile::{SnapshotFile, append_digest};
use quorate_proto::leasepb::Lease;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};

use crate::error::{AgentError, Result};
use crate::format::delta::{LeaseFacts, UNKNOWN_LEASE_TTL};
use crate::snapshot::file_error;
use crate::system::durable::create_private_file;
use crate::system::progress::Progress;

#[derive(Default)]
pub(super) struct Rows {
    keys: Changes,
    leases: Changes,
    /// The leases that the new keys are attached to.
    used_leases: BTreeSet<i64>,
    pub(super) n_bytes: usize,
    last_revision: Revision,
}

impl Rows {
    pub(super) fn extend(&mut self, events: &[&Event], leases: &[LeaseFacts]) {
        events.iter().for_each(|event| self.push(event));
        // Skip leases that are used only by later events, because they did not exist yet.
        for lease in leases.iter().filter(|lease| self.used_leases.contains(&lease.id)) {
            let row = Lease { id: lease.id, ttl: lease.ttl, remaining_ttl: 0 };
            self.leases.insert(lease_key(lease.id).to_vec(), Some(row.encode_to_vec()));
        }
    }

    /// Adds the row that the member wrote for an event.
    fn push(&mut self, event: &Event) {
        let Some(kv) = &event.kv else { return };
        let sub =
            if kv.mod_revision == self.last_revision.main { self.last_revision.sub + 1 } else { 0 };
        self.last_revision = Revision { main: kv.mod_revision, sub };
        let is_tombstone = event.r#type() == EventType::Delete;
        if !is_tombstone && kv.lease != 0 {
            self.used_leases.insert(kv.lease);
        }
        let mut key = Vec::with_capacity(Revision::BYTES + 1);
        RevisionKey { revision: self.last_revision, is_tombstone }.encode_to(&mut key);
        let value = match is_tombstone {
            true => KeyValue { key: kv.key.clone(), ..KeyValue::default() }.encode_to_vec(),
            false => kv.encode_to_vec(),
        };
        self.n_bytes += key.len() + value.len();
        self.keys.insert(key, Some(value));
    }
}

/// Writes the database of `source`, with the rows added, as a snapshot file.
pub(super) fn apply(source: &Path, mut rows: Rows, target: &Path) -> Result<()> {
    let _progress = Progress::work("applying recorded changes");
    let database = SnapshotFile::open(source).and_then(|file| file.database());
    let database = database.map_err(file_error)?;
    let known = database.bucket(bucket::LEASE).map_err(file_error)?;
    for id in rows.used_leases {
        let key = lease_key(id).to_vec();
        let is_known = match &known {
            Some(known) => known.get(&key).map_err(file_error)?.is_some(),
            None => false,
        };
        if !is_known {
            let lease = Lease { id, ttl: UNKNOWN_LEASE_TTL, remaining_ttl: 0 };
            rows.leases.entry(key).or_insert_with(|| Some(lease.encode_to_vec()));
        }
    }
    let mut plan: RewritePlan = BTreeMap::new();
    plan.entry(bucket::KEY.to_owned()).or_default().changes = rows.keys;
    plan.entry(bucket::LEASE.to_owned()).or_default().changes = rows.leases;
    let file = create_private_file(target)?;
    rewrite(&database, plan, &file, target).map_err(file_error)?;
    append_digest(&file).map_err(AgentError::io("write", target))
}
