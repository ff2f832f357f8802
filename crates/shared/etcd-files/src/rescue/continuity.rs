//! Proves that a log continues a database. Whatever applies log entries to a database calls this first.
//!
//! IDs, indexes and terms are not enough: a restore resets the applied index, and a cluster that is
//! recreated with the same flags repeats them all. So the entries up to the database's index must
//! also account for its newest revisions, which `overlap` checks.
//!
//! An intact member may have no write in both files, as after a snapshot from the
//! leader. Its own database therefore needs no shared write, if it stands where the log expects it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use prost::Message;
use quorate_proto::raftpb::{ConfChange, EntryType};

use super::describe::{may_write, request_of};
use super::overlap::{self, Evidence, Scope};
use super::state::{KeyIndex, State};
use crate::bbolt::Database;
use crate::datadir::{FIRST_TERM, Survivor};
use crate::error::{Error, Result};
use crate::rows::{bucket, member_key, meta, parse_member_key};
use crate::snapfile::current_revision;

/// Begins the reason for a refusal if the two contradict each other, and do not merely lack proof.
pub const OTHER_HISTORY: &str = "the WAL belongs to another history";

/// How many of its own database's revisions are matched with a member's log. Every recovery waits for this.
const OWN_REVISIONS: RangeInclusive<u64> = 4..=1000;

/// With large values, only about this many bytes of them are matched.
const OWN_BYTES: u64 = 4 << 20;

/// How many later entries are tried as a database's real position. Each try reads all of its keys.
const OTHER_INDEXES_MAX: usize = 8;

/// The database that a log is joined to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Joined {
    /// The one in the member's directory.
    Own,
    /// The same, if not all of its keys can be read. Only its position is checked.
    Outline,
    /// A backup or a file. It must share a write with the log, unless `is_id_unique`: no other
    /// history can have had its cluster ID.
    Snapshot { is_id_unique: bool },
}

/// The releases that differ in what their databases record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Schema {
    /// No term, and only a write or a Raft snapshot advances the applied index.
    V3_4,
    /// The rows of the term and the members may be left over from another release.
    V3_5,
    /// Also Quorate's.
    Later,
}

impl Joined {
    fn is_own(self) -> bool {
        matches!(self, Self::Own | Self::Outline)
    }

    fn name(self) -> &'static str {
        if self.is_own() { "the database" } else { "the snapshot" }
    }
}

/// Fails with [`Error::Refused`], and the reason, if there is no proof. Otherwise the pending
/// entries of `pair` are those that its database lacks.
pub(crate) fn prove(pair: &mut Survivor, joined: Joined) -> Result<()> {
    prove_with_keys(pair, joined, None)
}

/// `keys` is the database's index, which saves a pass over it.
pub(super) fn prove_with_keys(
    pair: &mut Survivor,
    joined: Joined,
    keys: Option<&KeyIndex>,
) -> Result<()> {
    check_position(pair, joined)?;
    if joined.is_own() && is_superseded(pair)? {
        pair.discard_entries();
    }
    let log = pair.replay();
    let is_log_lost = log.entries.is_empty() && log.snapshots.is_empty();
    let index = pair.consistent_index();
    // A database that is ahead of its log is compared with no entry, so an outline is enough.
    let needs_keys = index <= log.last_index();
    if (joined == Joined::Outline && needs_keys) || (joined.is_own() && is_log_lost) {
        return Ok(());
    }
    let first = log.first_index;
    let schema = schema_of(pair.database())?;
    let attempt = |pair: &Survivor, from| Proof { pair, joined, schema, keys, from }.run();
    let refusal = match attempt(pair, first) {
        Err(refusal @ Error::Refused(_)) if joined.is_own() => refusal,
        other => return other.map(drop),
    };
    // Before 3.5.22 and 3.6.1, --force-new-cluster replaces entries that the database has applied.
    let replaced = log.overwritten.iter().filter(|indexes| indexes.start <= index);
    if let Some(end) = replaced.map(|indexes| indexes.end).max()
        && attempt(pair, end.clamp(first, index + 1)).is_ok()
    {
        return Ok(());
    }
    for real_index in other_applied_indexes(pair)? {
        pair.set_consistent_index(real_index);
        if attempt(pair, first).is_ok_and(|has_shared_write| has_shared_write) {
            return Ok(());
        }
    }
    pair.set_consistent_index(index);
    Err(refusal)
}

/// Whether etcd 3.5 has saved the database since its creation or restore.
fn may_have_wrong_index(database: &Database) -> Result<bool> {
    Ok(schema_of(database)? == Schema::V3_5 && stored_term(database)? > Some(FIRST_TERM))
}

/// Where a database of etcd 3.5 may really stand. Up to 3.5.2, it can save an entry's index without
/// its write. Up to 3.5.5, a defragmentation saves the last writes without their index.
fn other_applied_indexes(pair: &Survivor) -> Result<Vec<u64>> {
    let index = pair.consistent_index();
    if !may_have_wrong_index(pair.database())? {
        return Ok(Vec::new());
    }
    let mut indexes = overlap::pending_causes(pair, OTHER_INDEXES_MAX)?;
    indexes.extend(pair.replay().entry_ref(index).map(|_| index - 1));
    Ok(indexes)
}

fn check_position(pair: &Survivor, joined: Joined) -> Result<()> {
    let name = joined.name();
    let index = pair.consistent_index();
    let first = pair.replay().first_index;
    let last = pair.replay().last_index();
    if first - 1 > index {
        return Err(Error::Refused(format!(
            "there is a gap: {name} ends at entry {index}, and the WAL is unbroken only from entry \
             {first}"
        )));
    }
    // A member's own database may be ahead of its log, which then adds nothing.
    if last < index && !joined.is_own() {
        let what = format!("the WAL ends at entry {last}, before {name}'s entry {index}");
        return Err(Error::Refused(what));
    }
    let is_index_exact = !joined.is_own() || !may_have_wrong_index(pair.database())?;
    if pair.has_whole_history() && is_index_exact {
        check_revision(name, current_revision(pair.database())?, index)?;
    }
    Ok(())
}

/// For a log with its cluster's whole history: no entry creates more than one revision.
fn check_revision(name: &str, revision: i64, applied_index: u64) -> Result<()> {
    if revision.saturating_sub_unsigned(applied_index) <= 1 {
        return Ok(());
    }
    Err(other_history(format!(
        "{name} has revision {revision} at entry {applied_index}, as if it was restored elsewhere"
    )))
}

/// Quorate installs a leader's snapshot before its log records that. After a crash in between, the
/// log ends with uncommitted entries of an earlier term.
fn is_superseded(pair: &Survivor) -> Result<bool> {
    let log = pair.replay();
    let index = pair.consistent_index();
    let is_quorate = log.written.keys().any(|(_, leader)| *leader != 0);
    let terms = stored_term(pair.database())?.zip(log.entry_ref(index));
    let is_later = terms.is_some_and(|(term, entry)| term > entry.term);
    Ok(is_quorate && is_later && index > log.hard_state.commit())
}

fn own_revisions(pair: &Survivor) -> i64 {
    let (fewest, most) = OWN_REVISIONS.into_inner();
    let index = pair.consistent_index();
    let entries = (index.saturating_sub(most)..=index).filter_map(|at| pair.replay().entry_ref(at));
    let lengths = Vec::from_iter(entries.map(|entry| u64::from(entry.position.length)));
    let n_revisions = (OWN_BYTES * lengths.len() as u64).checked_div(lengths.iter().sum());
    n_revisions.unwrap_or(most).clamp(fewest, most).cast_signed()
}

struct Proof<'a> {
    pair: &'a Survivor,
    joined: Joined,
    schema: Schema,
    keys: Option<&'a KeyIndex>,
    /// The first entry that the database is compared with.
    from: u64,
}

impl Proof<'_> {
    /// Returns whether the database and the log share a write.
    fn run(&self) -> Result<bool> {
        let Self { pair, joined, .. } = *self;
        let is_whole = self.is_whole();
        let evidence = self.evidence()?;
        let has_shared_write = evidence == Evidence::SharedWrite;
        self.check_members(has_shared_write)?;
        self.check_term(has_shared_write)?;
        match joined {
            _ if has_shared_write => {}
            Joined::Snapshot { is_id_unique: true } => {}
            // Only the empty state is known to begin every history.
            _ if is_whole && current_revision(pair.database())? == 1 => {}
            Joined::Snapshot { is_id_unique: false } => return Err(self.lacks_shared_write()),
            Joined::Own | Joined::Outline if is_whole => {}
            Joined::Own | Joined::Outline => self.check_expected(evidence)?,
        }
        Ok(has_shared_write)
    }

    fn is_whole(&self) -> bool {
        self.pair.has_whole_history() && self.from == 1
    }

    fn is_ahead_of_log(&self) -> bool {
        self.pair.consistent_index() > self.pair.replay().last_index()
    }

    fn is_restored(&self) -> bool {
        self.pair.replay().restore_record().is_some()
    }

    fn evidence(&self) -> Result<Evidence> {
        if self.is_ahead_of_log() {
            return Ok(Evidence::None);
        }
        if self.joined == Joined::Own {
            let evidence = self.compare(own_revisions(self.pair))?;
            // After a restore, an older shared write is worth a search of the whole log.
            if evidence == Evidence::SharedWrite || !self.is_restored() {
                return Ok(evidence);
            }
        }
        self.compare(i64::MAX)
    }

    fn compare(&self, n_revisions: i64) -> Result<Evidence> {
        let scope = Scope {
            name: self.joined.name(),
            from: self.from,
            n_revisions,
            is_whole: self.is_whole(),
            may_index_lag: self.schema != Schema::Later && self.term()?.is_none(),
        };
        overlap::compare(self.pair, self.state()?, scope)
    }

    fn state(&self) -> Result<State<'_>> {
        let Some(keys) = self.keys else { return State::load(self.pair.database()) };
        let mut state = State::load_up_to(self.pair.database(), 0)?;
        state.live = keys.clone();
        Ok(state)
    }

    /// Releases before 3.5 never update the first term, which a restore records.
    fn term(&self) -> Result<Option<u64>> {
        Ok(stored_term(self.pair.database())?.filter(|term| *term > FIRST_TERM))
    }

    fn lacks_shared_write(&self) -> Error {
        Error::Refused(format!(
            "the WAL has none of {}'s last writes, so nothing shows that they belong to the same \
             history",
            self.joined.name()
        ))
    }

    /// Whether the database has applied nothing since the restore that began the log.
    fn is_at_restore(&self) -> bool {
        self.pair.replay().restore_record().map(|record| record.index())
            == Some(self.pair.consistent_index())
    }

    /// A database may not list a member that has just joined, but then it lists one that the log knows.
    fn check_members(&self, has_shared_write: bool) -> Result<()> {
        let log = self.pair.replay();
        // A restore by etcdctl 3.4, whose record has no members, keeps the old cluster's in the database.
        let is_old_restore = log.restore_record().is_some_and(|it| it.conf_state.is_none());
        let may_be_stale = match self.schema {
            Schema::V3_5 => is_old_restore || has_shared_write,
            Schema::V3_4 | Schema::Later => is_old_restore && self.is_at_restore(),
        };
        let own = log.metadata.node_id();
        let listed = listed_members(self.pair.database())?;
        if may_be_stale || listed.is_empty() || listed.contains(&own) {
            return Ok(());
        }
        if !listed.is_disjoint(&logged_members(self.pair)?) {
            return Ok(());
        }
        let name = self.joined.name();
        Err(other_history(format!("{name} does not list its member {}", member_key(own))))
    }

    fn check_term(&self, has_shared_write: bool) -> Result<()> {
        let index = self.pair.consistent_index();
        let is_explained = has_shared_write || self.is_at_restore();
        let may_be_stale = self.joined.is_own() && self.schema == Schema::V3_5;
        if index < self.from || (may_be_stale && is_explained) {
            return Ok(());
        }
        match self.term()?.zip(self.pair.replay().entry_ref(index)) {
            Some((term, entry)) if term != entry.term => Err(other_history(format!(
                "its entry {index} has term {}, and {}'s has term {term}",
                entry.term,
                self.joined.name()
            ))),
            _ => Ok(()),
        }
    }

    /// Without a shared write, the database must be the one that the member last saved.
    fn check_expected(&self, evidence: Evidence) -> Result<()> {
        // A server saves its database before it records a Raft snapshot.
        let saved_at = self.pair.replay().last_snapshot().map_or(0, |record| record.index());
        if saved_at > self.pair.consistent_index() {
            return Err(self.lacks_shared_write());
        }
        // All clusters that are restored with the same flags pass through the same positions, whatever their keys.
        if self.is_restored() && (evidence == Evidence::MissingWrite || self.has_unseen_write()?) {
            return Err(self.lacks_shared_write());
        }
        Ok(())
    }

    /// Whether an entry that was not compared with the database may write.
    fn has_unseen_write(&self) -> Result<bool> {
        let first =
            if self.is_ahead_of_log() { self.from } else { self.pair.consistent_index() + 1 };
        for entry in self.pair.range(first, self.pair.replay().last_index()) {
            if request_of(&entry?).is_some_and(|request| may_write(&request)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn meta_row(database: &Database, key: &[u8]) -> Result<Option<bytes::Bytes>> {
    database.bucket(bucket::META)?.map_or(Ok(None), |rows| rows.get(key))
}

fn stored_term(database: &Database) -> Result<Option<u64>> {
    Ok(meta_row(database, meta::TERM)?.and_then(|term| meta::decode_number(&term)))
}

fn schema_of(database: &Database) -> Result<Schema> {
    if meta_row(database, meta::STORAGE_VERSION)?.is_some() {
        return Ok(Schema::Later);
    }
    Ok(stored_term(database)?.map_or(Schema::V3_4, |_| Schema::V3_5))
}

/// The IDs of the database's present and removed members.
fn listed_members(database: &Database) -> Result<BTreeSet<u64>> {
    let mut ids = BTreeSet::new();
    for name in [bucket::MEMBERS, bucket::MEMBERS_REMOVED] {
        let Some(rows) = database.bucket(name)? else { continue };
        for row in rows.rows()? {
            ids.extend(parse_member_key(&row?.0));
        }
    }
    Ok(ids)
}

/// The IDs of all members that the log mentions.
fn logged_members(pair: &Survivor) -> Result<BTreeSet<u64>> {
    let log = pair.replay();
    let mut ids = BTreeSet::from_iter(log.written.keys().map(|(_, leader)| *leader));
    for members in log.snapshots.iter().filter_map(|record| record.conf_state.as_ref()) {
        ids.extend(members.voters.iter().chain(&members.learners));
    }
    for entry in pair.control_entries(log, log.first_index, log.last_index()) {
        let entry = entry?;
        if entry.r#type() == EntryType::EntryConfChange {
            ids.extend(ConfChange::decode(entry.data()).ok().map(|change| change.node_id()));
        }
    }
    Ok(ids)
}

pub(super) fn other_history(evidence: String) -> Error {
    Error::Refused(format!("{OTHER_HISTORY}: {evidence}"))
}
