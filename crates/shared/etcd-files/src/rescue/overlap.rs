//! Compares a database with the log entries that it claims to have applied.
//!
//! The log records neither revisions nor results, so the two are matched backwards from the applied
//! index. A failed retry can be matched in place of the entry that wrote a revision. A
//! contradiction is therefore reported only if it holds wherever the real entries are.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use quorate_input::go_quote::quote;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, TxnRequest,
};
use quorate_proto::mvccpb::KeyValue;

use super::apply::apply;
use super::continuity::other_history;
use super::describe::{may_write, request_of, writes};
use super::rebuild::{main_revision_of, rows_after};
use super::state::State;
use super::{auth, permission};
use crate::bbolt::Database;
use crate::datadir::{Survivor, TailPolicy};
use crate::error::Result;
use crate::snapfile::current_revision;

/// What to compare.
#[derive(Clone, Copy)]
pub(super) struct Scope {
    /// What errors call the database.
    pub(super) name: &'static str,
    /// The first entry.
    pub(super) from: u64,
    /// The most revisions to match.
    pub(super) n_revisions: i64,
    /// The entries are the cluster's whole history, so every revision has one.
    pub(super) is_whole: bool,
    /// The database may have leases, users and alarms from after its applied index.
    pub(super) may_index_lag: bool,
}

/// What entries show about a database that they do not contradict.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// One of them has put a value of its newest revisions.
    SharedWrite,
    /// It shares no write, and lacks the effect of a transaction. Either the transaction failed and
    /// nobody tried again, or the database is from another history.
    MissingWrite,
    None,
}

/// Fails if the entries contradict `state`, the pair's database.
pub(super) fn compare(pair: &Survivor, state: State<'_>, scope: Scope) -> Result<Evidence> {
    let end = pair.consistent_index() + 1;
    let mut overlap = Overlap::new(state, scope, end)?;
    if scope.may_index_lag {
        for entry in pair.control_entries(pair.replay(), end, pair.replay().last_index()) {
            request_of(&entry?).iter().for_each(|request| overlap.note_rules(end, request));
        }
    }
    for index in (scope.from..end).rev() {
        if overlap.is_done() {
            break;
        }
        let entry = pair.range(index, index).next().transpose()?;
        if let Some(request) = entry.as_ref().and_then(request_of) {
            overlap.step_back(index, &request)?;
        }
    }
    let rules_from = overlap.rules_from;
    let after_last_write = overlap.settled_at.map_or(scope.from, |index| index + 1);
    overlap.check_no_writes(pair, after_last_write.max(rules_from)..end, &Changed::default())?;
    // The matching must have ended because the log begins, and not because the histories differ.
    if let Some((index, oldest)) = overlap.oldest.take()
        && !overlap.is_done()
        && oldest.revision - 1 > overlap.state.compact_revision
    {
        let changed = std::mem::take(&mut overlap.changed);
        overlap.check_no_writes(pair, rules_from..index, &changed)?;
    }
    if scope.is_whole
        && let Some(RevisionRows { revision, .. }) = overlap.unmatched
    {
        let name = scope.name;
        return Err(other_history(format!("it has no entry for {name}'s revision {revision}")));
    }
    Ok(overlap.evidence)
}

/// The indexes of the first `n_max` pending entries that may have written the database's last revision.
pub(super) fn pending_causes(pair: &Survivor, n_max: usize) -> Result<Vec<u64>> {
    let revision = current_revision(pair.database())?;
    let Some(rows) = RevisionRows::read(pair.database(), revision)? else { return Ok(Vec::new()) };
    let mut indexes = Vec::new();
    for entry in pair.pending(TailPolicy::KeepTail) {
        let entry = entry?;
        if request_of(&entry).is_some_and(|request| rows.may_result_from(&request)) {
            indexes.push(entry.index());
        }
        if indexes.len() == n_max {
            break;
        }
    }
    Ok(indexes)
}

fn may_store(put: &PutRequest, pair: &KeyValue) -> bool {
    put.key == pair.key
        && (put.ignore_value || put.value == pair.value)
        && (put.ignore_lease || put.lease == pair.lease)
}

/// Whether only a permission or an alarm can make a put fail.
fn is_plain(put: &PutRequest) -> bool {
    put.lease == 0 && !put.ignore_value && !put.ignore_lease
}

fn covers(start: &[u8], range_end: &[u8], key: &[u8]) -> bool {
    key == start || (key > start && (range_end == [0] || key < range_end))
}

fn deletes(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    covers(&delete.key, &delete.range_end, key)
}

/// The rows of one main revision that compaction has left. A tombstone has version 0.
struct RevisionRows {
    revision: i64,
    pairs: Vec<KeyValue>,
}

impl RevisionRows {
    fn read(database: &Database, revision: i64) -> Result<Option<Self>> {
        let mut pairs = Vec::new();
        for row in rows_after(database, revision - 1)? {
            let (key, value) = row?;
            if main_revision_of(&key) != revision {
                break;
            }
            pairs.push(KeyValue::decode(value).unwrap_or_default());
        }
        Ok((!pairs.is_empty()).then_some(Self { revision, pairs }))
    }

    fn may_result_from(&self, request: &InternalRaftRequest) -> bool {
        let writes = writes(request);
        self.pairs.iter().all(|pair| {
            let is_tombstone = pair.version == 0;
            let is_cause = |write: &Request| match write {
                Request::RequestPut(put) => !is_tombstone && may_store(put, pair),
                Request::RequestDeleteRange(delete) => is_tombstone && deletes(delete, &pair.key),
                _ => false,
            };
            // A revision bump leaves a row without a key, which no request has written.
            !pair.key.is_empty()
                && (writes.iter().any(is_cause) || (is_tombstone && request.lease_revoke.is_some()))
        })
    }
}

/// The keys of the matched revisions, each with the checksums of its values.
#[derive(Default)]
struct Changed(BTreeSet<(Vec<u8>, u32)>);

impl Changed {
    fn add(&mut self, pair: &KeyValue) {
        self.0.insert((pair.key.to_vec(), crc32c::crc32c(&pair.value)));
    }

    fn intersects(&self, start: &[u8], range_end: &[u8]) -> bool {
        let next = self.0.range((start.to_vec(), 0)..).next();
        next.is_some_and(|(key, _)| covers(start, range_end, key))
    }

    /// Whether the request may have written one of these revisions, or its result depends on them.
    fn concerns(&self, request: &InternalRaftRequest) -> bool {
        let is_concerned = |write: &Request| match write {
            Request::RequestPut(put) if put.ignore_value || put.ignore_lease => {
                self.intersects(&put.key, &[])
            }
            Request::RequestPut(put) => {
                self.0.contains(&(put.key.to_vec(), crc32c::crc32c(&put.value)))
            }
            Request::RequestDeleteRange(delete) => self.intersects(&delete.key, &delete.range_end),
            _ => false,
        };
        writes(request).iter().any(is_concerned) || request.txn.iter().any(|txn| self.decides(txn))
    }

    fn decides(&self, txn: &TxnRequest) -> bool {
        let mut operations = txn.success.iter().chain(&txn.failure);
        txn.compare.iter().any(|compare| self.intersects(&compare.key, &compare.range_end))
            || operations.any(|operation| match &operation.request {
                Some(Request::RequestTxn(inner)) => self.decides(inner),
                // The revision may have been in the future then.
                Some(Request::RequestRange(range)) => range.revision > 0,
                _ => false,
            })
    }
}

/// The backward walk over the entries that the database has applied.
struct Overlap<'a> {
    scope: Scope,
    state: State<'a>,
    /// Receives the auth requests, which must not change `state`.
    scratch: State<'a>,
    /// No entry creates more than one revision, so the log cannot reach below this one.
    revision_min: i64,
    /// `revision_min` is the limit of the scope instead.
    is_limited: bool,
    /// The newest revision that has no entry yet.
    unmatched: Option<RevisionRows>,
    /// The oldest revision that has an entry, with that entry's index.
    oldest: Option<(u64, RevisionRows)>,
    changed: Changed,
    /// An entry at which the database's last revision existed.
    settled_at: Option<u64>,
    /// The database's permissions and alarms apply from this index on. An earlier write may have
    /// been rejected for a reason that is no longer known.
    rules_from: u64,
    /// The leases that were granted within the walk, and the index of each grant.
    grants: BTreeSet<(i64, u64)>,
    lacks_last_revision: bool,
    evidence: Evidence,
    later_puts: HashSet<Bytes>,
    later_deletes: Vec<DeleteRangeRequest>,
    later_revokes: HashSet<i64>,
}

impl<'a> Overlap<'a> {
    fn new(state: State<'a>, scope: Scope, end: u64) -> Result<Self> {
        let within_log = (state.revision.saturating_sub_unsigned(end - scope.from) + 1).max(1);
        let within_scope = state.revision.saturating_sub(scope.n_revisions) + 1;
        let mut overlap = Overlap {
            scope,
            scratch: State::load_up_to(state.database, 0)?,
            state,
            revision_min: within_log.max(within_scope),
            is_limited: within_scope > within_log,
            unmatched: None,
            oldest: None,
            changed: Changed::default(),
            settled_at: None,
            rules_from: scope.from,
            grants: BTreeSet::new(),
            lacks_last_revision: false,
            evidence: Evidence::None,
            later_puts: HashSet::new(),
            later_deletes: Vec::new(),
            later_revokes: HashSet::new(),
        };
        overlap.unmatched = overlap.newest_rows(overlap.state.revision)?;
        overlap.lacks_last_revision =
            overlap.unmatched.as_ref().is_none_or(|rows| rows.revision < overlap.state.revision);
        Ok(overlap)
    }

    fn is_done(&self) -> bool {
        self.is_limited && self.unmatched.is_none() && self.settled_at.is_some()
    }

    fn newest_rows(&self, revision_max: i64) -> Result<Option<RevisionRows>> {
        for revision in (self.revision_min..=revision_max).rev() {
            if let Some(rows) = RevisionRows::read(self.state.database, revision)? {
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }

    /// Records a request after which a write may succeed that was rejected before.
    fn note_rules(&mut self, index: u64, request: &InternalRaftRequest) {
        let is_disarm =
            request.alarm.is_some_and(|alarm| alarm.action() == AlarmAction::Deactivate);
        if is_disarm || auth::apply(&mut self.scratch, request).is_some() {
            self.rules_from = self.rules_from.max(index);
        }
        self.grants.extend(request.lease_grant.map(|grant| (grant.id, index)));
    }

    fn step_back(&mut self, index: u64, request: &InternalRaftRequest) -> Result<()> {
        self.note_rules(index, request);
        let mut existing = request.compaction.map(|compaction| compaction.revision);
        if let Some(rows) = self.unmatched.take_if(|rows| rows.may_result_from(request)) {
            existing = Some(rows.revision);
            if rows.pairs.iter().any(|pair| pair.version > 0) {
                self.evidence = Evidence::SharedWrite;
            }
            rows.pairs.iter().for_each(|pair| self.changed.add(pair));
            self.unmatched = self.newest_rows(rows.revision - 1)?;
            self.oldest = Some((index, rows));
        } else if let Some((at, rows)) = &mut self.oldest
            && rows.may_result_from(request)
        {
            // The later entry was a retry that changed nothing.
            *at = index;
        }
        // Older releases compact even the last revision away, if it is a deletion.
        let is_delete = |write: &Request| matches!(write, Request::RequestDeleteRange(_));
        let may_be_last = self.lacks_last_revision
            && (request.lease_revoke.is_some() || writes(request).iter().any(is_delete));
        if may_be_last || existing == Some(self.state.revision) {
            self.settled_at.get_or_insert(index);
        }
        if index >= self.rules_from {
            self.check_last_put(request)?;
        }
        if self.evidence == Evidence::None
            && request.txn.is_some()
            && !writes(request).iter().all(|write| self.is_gone(write))
        {
            self.evidence = Evidence::MissingWrite;
        }
        self.later_revokes.extend(request.lease_revoke.map(|revoke| revoke.id));
        for write in writes(request) {
            match write {
                // A copy, because the key shares its buffer with the whole entry.
                Request::RequestPut(put) => _ = self.later_puts.insert(put.key.to_vec().into()),
                Request::RequestDeleteRange(delete) => self.later_deletes.push(delete),
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether the write's keys are absent from the database, as they would be if it had succeeded.
    fn is_gone(&self, write: &Request) -> bool {
        match write {
            Request::RequestPut(put) => {
                let is_removed = self.later_puts.contains(&put.key)
                    || self.later_revokes.contains(&put.lease)
                    || self.is_deleted_later(&put.key);
                is_removed && !self.state.live.contains_key(&put.key)
            }
            Request::RequestDeleteRange(delete) => {
                self.state.range(&delete.key, &delete.range_end).is_empty()
            }
            _ => true,
        }
    }

    fn is_deleted_later(&self, key: &[u8]) -> bool {
        self.later_deletes.iter().rev().any(|delete| deletes(delete, key))
    }

    /// If a key's last write is a put that cannot fail, the database has its value. Unlike the
    /// order of revisions, this can be checked after a compaction too.
    fn check_last_put(&self, request: &InternalRaftRequest) -> Result<()> {
        let Some(put) = &request.put else { return Ok(()) };
        let may_fail = !is_plain(put)
            || !self.state.alarms.is_empty()
            || permission::check(&self.state, request).is_some();
        if may_fail || self.later_puts.contains(&put.key) {
            return Ok(());
        }
        let is_consistent = match self.state.live.get(&put.key) {
            Some(live) => self.state.pair(live)?.value == put.value,
            None => self.is_deleted_later(&put.key),
        };
        if is_consistent {
            return Ok(());
        }
        Err(other_history(format!("{} lacks its put of {}", self.scope.name, quote(&put.key))))
    }

    /// Fails if one of these entries, which match no revision, would have changed a key. `changed`
    /// has the revisions by which the database may be ahead of them.
    fn check_no_writes(
        &mut self,
        pair: &Survivor,
        indexes: Range<u64>,
        changed: &Changed,
    ) -> Result<()> {
        let revision = self.state.revision;
        for entry in pair.range(indexes.start, indexes.end - 1) {
            let entry = entry?;
            let index = entry.index();
            let is_certain = |request: InternalRaftRequest| {
                may_write(&request)
                    && !changed.concerns(&request)
                    && !self.uses_later_lease(index, &request)
            };
            if request_of(&entry).is_some_and(is_certain) {
                apply(&mut self.state, &entry)?;
            }
            if self.state.revision != revision {
                let name = self.scope.name;
                return Err(other_history(format!("{name} lacks the write in entry {index}")));
            }
        }
        Ok(())
    }

    /// Whether the request may have failed for lack of a lease that the database has.
    fn uses_later_lease(&self, index: u64, request: &InternalRaftRequest) -> bool {
        let of_puts = writes(request).into_iter().filter_map(|write| match write {
            Request::RequestPut(put) => Some(put.lease),
            _ => None,
        });
        let mut leases = of_puts.chain(request.lease_revoke.map(|revoke| revoke.id));
        leases.any(|id| self.grants.range((id, index)..=(id, u64::MAX)).next().is_some())
    }
}
