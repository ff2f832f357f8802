//! Runs a rescue: applies the pending entries and writes the snapshot file with its digest.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use quorate_files::create_private;
use quorate_proto::raftpb;

use super::apply::{Applied, apply};
use super::state::State;
use crate::bbolt::{append_validated, copy_pages, rewrite_validated};
use crate::datadir::{Survivor, TailPolicy};
use crate::error::{Error, Result};
use crate::rows::{bucket, meta};
use crate::snapfile::{
    DIGEST_BYTES, Inspection, SnapshotFile, concurrently, inspect_and_append_digest,
};

/// The result of a rescue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rescued {
    /// Newest revision in the file.
    pub revision: i64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Number of log entries replayed.
    pub entries: u64,
    /// Index and error of each entry that etcd would have rejected. These changed nothing.
    pub refused: Vec<(u64, &'static str)>,
    /// File size in bytes.
    pub size: u64,
    /// What the file held when it was read back.
    pub inspection: Inspection,
    /// The SHA-256 at its end, unless that was omitted.
    pub digest: Option<[u8; 32]>,
}

/// Atomically writes a dead member's state as a snapshot file at `target`, which must not exist.
/// Fails if an entry cannot be applied faithfully, such as an unknown request type.
pub fn rescue(survivor: &Survivor, policy: TailPolicy, target: &Path) -> Result<Rescued> {
    let mut state = State::load(survivor.database())?;
    let replayed = replay(&mut state, survivor, policy, |_| {})?;
    write(state, replayed, Method::Rewrite, false, target)
}

/// The part of [`Rescued`] that the log determines.
pub(super) struct Replayed {
    applied_index: u64,
    entries: u64,
    refused: Vec<(u64, &'static str)>,
}

/// Applies the pending entries. `on_no_change` sees each entry that created no revision.
pub(super) fn replay(
    state: &mut State<'_>,
    survivor: &Survivor,
    policy: TailPolicy,
    mut on_no_change: impl FnMut(&raftpb::Entry),
) -> Result<Replayed> {
    let (mut applied_index, mut term) = (survivor.consistent_index(), None);
    let (mut entries, mut refused) = (0, Vec::new());
    for entry in survivor.pending(policy) {
        let (entry, revision) = (entry?, state.revision);
        match apply(state, &entry)? {
            Applied::Done => {}
            Applied::Refused(text) => refused.push((entry.index(), text)),
            Applied::Impossible(why) => {
                let text = format!("entry {} cannot be applied: {why}", entry.index());
                return Err(Error::unsupported(survivor.database().path(), text));
            }
        }
        if state.revision == revision {
            on_no_change(&entry);
        }
        (applied_index, term) = (entry.index(), Some(entry.term()));
        entries += 1;
    }
    let mark = applied_index.to_be_bytes().to_vec();
    state.change(bucket::META, meta::CONSISTENT_INDEX, Some(mark));
    if let Some(term) = term {
        // Update the row only if it exists: its absence identifies a release before 3.5.
        if state.row(bucket::META, meta::TERM)?.is_some() {
            state.change(bucket::META, meta::TERM, Some(term.to_be_bytes().to_vec()));
        }
    }
    Ok(Replayed { applied_index, entries, refused })
}

/// How the replayed changes get into the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// Copy the pages, and append one transaction. If that fails, rewrite.
    Append,
    Rewrite,
}

pub(super) fn write(
    state: State<'_>,
    Replayed { applied_index, entries, refused }: Replayed,
    method: Method,
    omits_digest: bool,
    target: &Path,
) -> Result<Rescued> {
    if target.exists() {
        return Err(Error::Refused(format!("{} already exists", target.display())));
    }
    let building = target.with_added_extension("part");
    let attempt = |method| write_part(&state, method, omits_digest, &building);
    let (inspection, digest) = match attempt(method) {
        // A bad sector in a free page, or an oddity of the tree, does not stop a rewrite.
        Err(_) if method == Method::Append => attempt(Method::Rewrite),
        written => written,
    }?;
    fs::rename(&building, target).map_err(Error::io("rename", &building))?;
    let parent = target.parent().unwrap_or(Path::new("."));
    quorate_files::sync_directory(parent).map_err(Error::io("sync", parent))?;
    let size = inspection.status.size + digest.map_or(0, |_| DIGEST_BYTES);
    let revision = state.revision;
    Ok(Rescued { revision, applied_index, entries, refused, size, inspection, digest })
}

/// Writes and syncs the file, and reads it back.
fn write_part(
    State { database, plan, .. }: &State<'_>,
    method: Method,
    omits_digest: bool,
    path: &Path,
) -> Result<(Inspection, Option<[u8; 32]>)> {
    let file = Arc::new(create_private(path).map_err(Error::io("create", path))?);
    let accept = |_: &str, _: &[u8], _: &[u8]| Ok(());
    if method == Method::Append && database.is_appendable() {
        copy_pages(database, &file, path)?;
        append_validated(database, plan, &file, bucket::KEY, accept)?;
    } else {
        rewrite_validated(database, plan, &*file, path, accept)?;
    }
    if !omits_digest {
        let (inspection, digest) = inspect_and_append_digest(file, path)?;
        return Ok((inspection, Some(digest)));
    }
    let written = SnapshotFile::from_file(file.clone(), path)?;
    let (synced, inspection) = concurrently(|| file.sync_data(), || written.inspect());
    synced.map_err(Error::io("sync", path))?;
    Ok((inspection?, None))
}
