//! The replay state: an in-memory index of live keys, leases and alarms, and an overlay of changed
//! rows on top of the database.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{etcdserverpb, leasepb, mvccpb};

use super::permission::Auth;
use crate::bbolt::{Bucket, Database, RewritePlan};
use crate::error::{Error, Result};
use crate::rows::{PairMetadata, Revision, RevisionKey, bucket, decode_lease_key, meta};
use crate::snapfile;

/// A live key's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Live {
    pub(super) create_revision: i64,
    pub(super) modified: Revision,
    pub(super) version: i64,
    pub(super) lease: i64,
}

pub(super) type KeyIndex = BTreeMap<Bytes, Live>;

fn malformed_row(database: &Database, bucket: &str, key: &[u8]) -> Error {
    Error::DamagedRow {
        path: database.path().to_owned(),
        bucket: bucket.to_owned(),
        key: key.to_vec(),
        what: "it cannot be decoded",
    }
}

/// Adds the next row of bucket `key`. Returns `None` if it is malformed.
pub(super) fn index_row(index: &mut KeyIndex, row: RevisionKey, value: &[u8]) -> Option<()> {
    let PairMetadata { key, create_revision, version, lease } = PairMetadata::of(value)?;
    let live = Live { create_revision, modified: row.revision, version, lease };
    match row.is_tombstone {
        true => index.remove(key),
        false => index.insert(Bytes::copy_from_slice(key), live),
    };
    Some(())
}

#[derive(Debug)]
pub(super) struct State<'a> {
    pub(super) database: &'a Database,
    keys: Bucket,
    pub(super) live: KeyIndex,
    pub(super) leases: BTreeMap<i64, leasepb::Lease>,
    /// Raised alarms, each an `AlarmType` number and a member ID.
    pub(super) alarms: BTreeSet<(i32, u64)>,
    pub(super) auth: Auth,
    /// Keys of the v2 API.
    pub(super) v2: quorate_v2::Machine,
    /// Current main revision.
    pub(super) revision: i64,
    pub(super) compact_revision: i64,
    /// The rows changed so far.
    pub(super) plan: RewritePlan,
}

impl<'a> State<'a> {
    /// Builds the index from a database. Memory grows with the number of live keys, as in etcd.
    pub(super) fn load(database: &'a Database) -> Result<State<'a>> {
        State::load_up_to(database, i64::MAX)
    }

    /// Like [`State::load`], with the keys as of a main revision. With 0, it indexes no keys, but loads all else.
    pub(super) fn load_up_to(database: &'a Database, revision: i64) -> Result<State<'a>> {
        let Some(keys) = database.bucket(bucket::KEY)? else {
            return Err(Error::unsupported(database.path(), "the database has no key bucket"));
        };
        let mut state = State {
            database,
            keys,
            live: BTreeMap::new(),
            leases: BTreeMap::new(),
            alarms: BTreeSet::new(),
            auth: Auth::default(),
            v2: quorate_v2::Machine::default(),
            revision: snapfile::current_revision(database)?,
            compact_revision: snapfile::compact_revision(database)?,
            plan: RewritePlan::new(),
        };
        // A scheduled compaction is in effect even if its rows are not deleted yet.
        if let Some(scheduled) = state.row(bucket::META, meta::SCHEDULED_COMPACT)? {
            let scheduled = Revision::decode(&scheduled).map_or(-1, |revision| revision.main);
            state.compact_revision = state.compact_revision.max(scheduled);
        }
        state.load_keys(revision)?;
        state.load_other_buckets()?;
        Ok(state)
    }

    fn load_keys(&mut self, revision: i64) -> Result<()> {
        for row in self.keys.rows()? {
            let (key, value) = row?;
            let malformed = || malformed_row(self.database, bucket::KEY, &key);
            let row = RevisionKey::decode(&key).ok_or_else(malformed)?;
            if row.revision.main > revision {
                break;
            }
            index_row(&mut self.live, row, &value).ok_or_else(malformed)?;
        }
        Ok(())
    }

    fn load_other_buckets(&mut self) -> Result<()> {
        let database = self.database;
        let malformed = |name: &str, key: &[u8]| malformed_row(database, name, key);
        for (key, value) in self.rows(bucket::LEASE)? {
            let id = decode_lease_key(&key).ok_or_else(|| malformed(bucket::LEASE, &key))?;
            let lease =
                leasepb::Lease::decode(value).map_err(|_| malformed(bucket::LEASE, &key))?;
            self.leases.insert(id, lease);
        }
        for (key, _) in self.rows(bucket::ALARM)? {
            let alarm = etcdserverpb::AlarmMember::decode(&key[..])
                .map_err(|_| malformed(bucket::ALARM, &key))?;
            self.alarms.insert((alarm.alarm, alarm.member_id));
        }
        for (key, value) in self.rows(bucket::V2)? {
            self.v2.restore(&key, &value).map_err(|_| malformed(bucket::V2, &key))?;
        }
        let enabled = self.row(bucket::AUTH, meta::AUTH_ENABLED)?;
        self.auth.is_enabled = enabled.is_some_and(|value| value[..] == [1]);
        let revision = self.row(bucket::AUTH, meta::AUTH_REVISION)?;
        self.auth.revision = revision.and_then(|v| meta::decode_number(&v)).unwrap_or(0);
        for (name, value) in self.rows(bucket::AUTH_USERS)? {
            if !self.auth.add_user(name.clone(), value) {
                return Err(malformed(bucket::AUTH_USERS, &name));
            }
        }
        for (name, value) in self.rows(bucket::AUTH_ROLES)? {
            if !self.auth.add_role(name.clone(), value) {
                return Err(malformed(bucket::AUTH_ROLES, &name));
            }
        }
        Ok(())
    }

    /// Rows of a small bucket, including pending changes.
    pub(super) fn rows(&self, name: &str) -> Result<BTreeMap<Bytes, Bytes>> {
        let mut rows = match self.database.bucket(name)? {
            Some(bucket) => bucket.rows()?.collect::<Result<_>>()?,
            None => BTreeMap::new(),
        };
        for (key, value) in self.plan.get(name).into_iter().flat_map(|plan| &plan.changes) {
            match value {
                Some(value) => rows.insert(Bytes::from(key.clone()), Bytes::from(value.clone())),
                None => rows.remove(&key[..]),
            };
        }
        Ok(rows)
    }

    /// Reads a row, including pending changes.
    pub(super) fn row(&self, name: &str, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(changed) = self.plan.get(name).and_then(|plan| plan.changes.get(key)) {
            return Ok(changed.as_ref().map(|value| Bytes::copy_from_slice(value)));
        }
        if name == bucket::KEY {
            return self.keys.get(key);
        }
        match self.database.bucket(name)? {
            Some(bucket) => bucket.get(key),
            None => Ok(None),
        }
    }

    /// Puts or, with `None`, removes a row.
    pub(super) fn change(&mut self, name: &str, key: &[u8], value: Option<Vec<u8>>) {
        let plan = self.plan.entry(name.to_owned()).or_default();
        plan.changes.insert(key.to_vec(), value);
    }

    /// Loads a live key's full key-value pair.
    pub(super) fn pair(&self, live: &Live) -> Result<mvccpb::KeyValue> {
        let row = self.row(bucket::KEY, &live.modified.encode())?;
        let pair = row.and_then(|value| mvccpb::KeyValue::decode(value).ok());
        pair.ok_or_else(|| {
            let what =
                format!("revision {:?} is in the index but not among the rows", live.modified);
            Error::unsupported(self.database.path(), what)
        })
    }

    /// The live keys in a range, in order. `range_end` works as in a range request.
    pub(super) fn range(&self, key: &Bytes, range_end: &Bytes) -> Vec<(Bytes, Live)> {
        if range_end.is_empty() {
            return self.live.get(key).map(|live| (key.clone(), *live)).into_iter().collect();
        }
        let end = match range_end[..] == [0] {
            true => Bound::Unbounded,
            false if range_end <= key => return Vec::new(),
            false => Bound::Excluded(range_end.clone()),
        };
        let found = self.live.range::<Bytes, _>((Bound::Included(key.clone()), end));
        found.map(|(key, live)| (key.clone(), *live)).collect()
    }

    pub(super) fn has_alarm(&self, alarm: etcdserverpb::AlarmType) -> bool {
        self.alarms.iter().any(|(raised, _)| *raised == alarm as i32)
    }
}
