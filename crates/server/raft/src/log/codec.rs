//! Converts between etcd's WAL entries and openraft's entries.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quorate_etcd_files::wal::EntryParts;
use quorate_proto::raftpb::{self, ConfChange, ConfChangeType, EntryType};

use crate::membership::{Membership, StoredMembership};
use crate::state_machine::interface::Command;
use crate::type_config::{Change, Entry, EntryData, LeaderId, LogId};
use quorate_storage::SyncedPosition;

/// The log ID of an entry. Entries written by etcd have no leader ID, so it is 0 on every member.
pub(crate) fn entry_log_id(entry: &raftpb::Entry) -> LogId {
    let leader_id = LeaderId { term: entry.term(), node_id: entry.leader_member_id() };
    LogId { leader_id, index: entry.index() }
}

/// Converts a log ID to the form in which the state records how far the WAL is synced.
pub(super) fn log_position(log_id: &LogId) -> SyncedPosition {
    let LogId { leader_id, index } = *log_id;
    SyncedPosition { term: leader_id.term, leader_member_id: leader_id.node_id, index }
}

/// Converts an entry for openraft. For a configuration entry that does not carry its resulting membership, `known`
/// supplies it.
///
/// # Errors
/// Describes what this version cannot decode.
pub(crate) fn from_wire(entry: raftpb::Entry, known: Option<&Membership>) -> Result<Entry, String> {
    let log_id = entry_log_id(&entry);
    let index = log_id.index;
    let payload = match entry_type(&entry)? {
        EntryType::EntryNormal => match entry.data {
            None => EntryData::Blank,
            Some(data) if data.is_empty() => EntryData::Blank,
            Some(data) => EntryData::Command(Arc::new(Command::encoded(data))),
        },
        EntryType::EntryConfChange => {
            let after = match (membership_in(&entry), known) {
                (Some(membership), _) => membership?,
                (None, Some(known)) => known.clone(),
                (None, None) => return Err(format!("entry {index} has no membership information")),
            };
            EntryData::Change(Arc::new(Change::new(conf_change(&entry)?, after)))
        }
        EntryType::EntryConfChangeV2 => {
            return Err(format!(
                "entry {index} is a joint configuration change, which etcd never writes"
            ));
        }
    };
    Ok(Entry { log_id, payload })
}

/// The entry's type. Checked explicitly, because the decoder maps an unknown number to the first variant.
fn entry_type(entry: &raftpb::Entry) -> Result<EntryType, String> {
    EntryType::try_from(entry.r#type.unwrap_or_default())
        .map_err(|error| format!("entry {} was written by a newer release: {error}", entry.index()))
}

/// The configuration change in an entry.
pub(crate) fn conf_change(entry: &raftpb::Entry) -> Result<ConfChange, String> {
    let data = entry.data.clone().unwrap_or_default();
    let change = ConfChange::decode(data).map_err(|error| error.to_string()).and_then(|change| {
        match ConfChangeType::try_from(change.r#type.unwrap_or_default()) {
            Ok(_) => Ok(change),
            Err(error) => Err(format!("configuration change from a newer release: {error}")),
        }
    });
    change.map_err(|error| format!("entry {}: {error}", entry.index()))
}

/// The membership that an entry carries, if it carries one.
pub(crate) fn membership_in(entry: &raftpb::Entry) -> Option<Result<Membership, String>> {
    let bytes = entry.membership.clone()?;
    let stored = StoredMembership::decode(bytes);
    Some(stored.map(|s| s.membership).map_err(|error| format!("entry {}: {error}", entry.index())))
}

/// The fields of an entry, encoded for the WAL or the wire.
#[derive(Default)]
pub(super) struct Encoded {
    kind: EntryType,
    data: Bytes,
    membership: Option<Bytes>,
}

impl Encoded {
    pub(super) fn of(entry: &Entry) -> Encoded {
        match &entry.payload {
            EntryData::Blank => Encoded::default(),
            EntryData::Command(command) => {
                Encoded { data: command.bytes().clone(), ..Encoded::default() }
            }
            EntryData::Change(change) => Encoded {
                kind: EntryType::EntryConfChange,
                data: encode_change(&change.change),
                membership: Some(encode_membership(&change.after)),
            },
        }
    }

    pub(super) fn parts(&self, log_id: &LogId) -> EntryParts<'_> {
        EntryParts {
            kind: self.kind,
            term: log_id.leader_id.term,
            index: log_id.index,
            data: &self.data,
            leader_member_id: Some(log_id.leader_id.node_id),
            membership: self.membership.as_deref(),
        }
    }
}

pub(crate) fn to_wire(entry: &Entry) -> raftpb::Entry {
    let Encoded { kind, data, membership } = Encoded::of(entry);
    raftpb::Entry {
        r#type: Some(kind as i32),
        term: Some(entry.log_id.leader_id.term),
        index: Some(entry.log_id.index),
        data: (!data.is_empty()).then_some(data),
        leader_member_id: Some(entry.log_id.leader_id.node_id),
        membership,
    }
}

/// Approximate size of an entry in memory and on the wire, in bytes.
pub(crate) fn size(entry: &Entry) -> usize {
    const OVERHEAD: usize = 96;
    OVERHEAD
        + match &entry.payload {
            EntryData::Blank => 0,
            EntryData::Command(command) => command.bytes().len(),
            EntryData::Change(change) => 256 * change.after.members.len(),
        }
}

/// etcd's readers expect every scalar field of a change to be present.
fn encode_change(change: &ConfChange) -> Bytes {
    let explicit = ConfChange {
        id: Some(change.id()),
        r#type: Some(change.r#type() as i32),
        node_id: Some(change.node_id()),
        context: change.context.clone(),
    };
    explicit.encode_to_vec().into()
}

/// A membership inside an entry stores no log position, because the entry's log ID provides it.
fn encode_membership(membership: &Membership) -> Bytes {
    let stored = StoredMembership { membership: membership.clone(), ..StoredMembership::default() };
    stored.encode()
}
