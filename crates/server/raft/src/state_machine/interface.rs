//! The [`Machine`] trait that a state machine implements, and the types that raft exchanges with it.

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_etcd_files::{RequestError, decode_request, request_id};
use quorate_proto::etcdserverpb::InternalRaftRequest;
use quorate_proto::raftpb;
use quorate_threads::Activity;
use std::io;
use std::path::Path;
use tokio::sync::watch;

use crate::error::Fatal;
use crate::membership::StoredMembership;
use quorate_storage::AppliedMark;

/// A replicated command: its bytes as stored in the log and, until it is applied, the decoded request.
///
/// A decoded request has about 600 bytes of overhead. It is therefore held separately and dropped when it is applied,
/// whereas the bytes stay cached for followers much longer.
pub struct Command {
    bytes: Bytes,
    request: Mutex<Option<Box<InternalRaftRequest>>>,
}

const _: () = assert!(size_of::<InternalRaftRequest>() <= 600, "rare commands are boxed");

impl Command {
    /// A command proposed by this member, which already has both forms.
    pub(crate) fn new(bytes: Bytes, request: Box<InternalRaftRequest>) -> Command {
        Command { bytes, request: Mutex::new(Some(request)) }
    }

    /// A command from the log or from a peer. It is decoded when it is applied.
    pub fn encoded(bytes: Bytes) -> Command {
        Command { bytes, request: Mutex::default() }
    }

    /// Decodes the request early, so that the apply thread does not have to.
    ///
    /// # Errors
    /// As [`Command::take_request`].
    pub fn prepare(&self) -> Result<(), RequestError> {
        let request = decode_request(self.bytes.clone())?;
        *self.request.lock() = Some(Box::new(request));
        Ok(())
    }

    /// The encoded request.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Takes the decoded request. Later calls decode it again.
    ///
    /// # Errors
    /// The bytes are not a request that this release knows.
    pub fn take_request(&self) -> Result<Box<InternalRaftRequest>, RequestError> {
        match self.request.lock().take() {
            Some(request) => Ok(request),
            None => decode_request(self.bytes.clone()).map(Box::new),
        }
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Command) -> bool {
        self.bytes == other.bytes
    }
}

impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::fmt::Debug for Command {
    // Prints only the size, because the contents may be secret (passwords, values).
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "command of {} bytes", self.bytes.len())
    }
}

/// A configuration change and the membership after it.
#[derive(Clone, Debug, PartialEq)]
pub struct MembershipChange {
    /// etcd's description of the change: type, member id, JSON context. `id` is the request id to answer.
    pub change: raftpb::ConfChange,
    /// The resulting membership. The state machine stores its encoding with the applied mark.
    pub after: StoredMembership,
}

/// The contents of a committed entry.
pub enum CommittedPayload {
    /// Nothing: the first entry of a new leader.
    Blank,
    Command(Box<InternalRaftRequest>),
    Membership(Box<MembershipChange>),
}

impl CommittedPayload {
    /// The ID under which a caller may be waiting for the outcome; 0 if there is none.
    pub fn request_id(&self) -> u64 {
        match self {
            CommittedPayload::Blank => 0,
            CommittedPayload::Command(request) => request_id(request),
            CommittedPayload::Membership(change) => change.change.id(),
        }
    }
}

/// An entry that a quorum has on disk.
pub struct CommittedEntry {
    /// Term, index and leader, to be written in the same batch as the entry's rows.
    pub mark: AppliedMark,
    pub payload: CommittedPayload,
    /// Whether a caller on this member is waiting for the outcome. If not, no outcome is needed.
    pub is_awaited: bool,
}

/// The outcome of one entry, for the member that proposed it.
#[derive(Debug)]
pub struct Applied<O> {
    /// Id from the request's header, or from the configuration change.
    pub request_id: u64,
    pub outcome: O,
}

/// A state machine's last applied entry, and the membership at that entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedState {
    /// The last applied entry.
    pub mark: AppliedMark,
    /// Empty means unknown. The membership is then computed by scanning the log from its first entry.
    pub membership: StoredMembership,
}

/// Writes a snapshot of the state to a file or a network stream. Runs on a dedicated thread and may block. Writes fail
/// once the receiver is gone.
pub type WriteImage = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// A snapshot that is ready to be written out.
pub struct SnapshotSource {
    /// The state that the image holds.
    pub state: AppliedState,
    /// `None` once the image is being written.
    write: Option<WriteImage>,
}

impl SnapshotSource {
    /// `write` produces a bbolt file without trailer. It is consistent at `state.mark` even while writes continue.
    pub fn new(state: AppliedState, write: WriteImage) -> SnapshotSource {
        SnapshotSource { state, write: Some(write) }
    }

    pub(crate) fn write_to(mut self, out: &mut dyn io::Write) -> io::Result<()> {
        self.write.take().map_or(Ok(()), |write| write(out))
    }
}

impl Drop for SnapshotSource {
    /// An unsent snapshot can be the last user of a database that a defragmentation has replaced. Closing that database
    /// writes to the disk, which raft's tasks must never wait for.
    fn drop(&mut self) {
        if let Some(unsent) = self.write.take() {
            // If no thread can be started, it is dropped here.
            let _ = quorate_threads::spawn("snapshot-drop", move || drop(unsent));
        }
    }
}

/// The state machine that raft drives. The `&mut self` methods are called only by the apply thread, and may block.
pub trait Machine: Send + 'static {
    /// The result of an applied entry, returned to its proposer.
    type Outcome: Send + 'static;

    /// The last applied entry and membership; `None` for an empty state.
    fn applied(&self) -> Option<AppliedState>;

    /// Applies entries in order (at most [`crate::config::APPLY_MAX`] at once) and returns the outcomes of those that are
    /// awaited; others may be left out.
    ///
    /// # Errors
    /// Any error stops the member.
    fn apply(&mut self, entries: &[CommittedEntry]) -> Result<Vec<Applied<Self::Outcome>>, Fatal>;

    /// The operations that make the state durable, for stall detection.
    fn commits(&self) -> Activity;

    /// The newest applied mark that is durable together with its rows. The log is never purged beyond it.
    fn durable(&self) -> watch::Receiver<Option<AppliedMark>>;

    /// Takes a snapshot of the state as it is now, without waiting for it to be written out.
    ///
    /// # Errors
    /// The state cannot be read.
    fn snapshot(&mut self) -> Result<SnapshotSource, Fatal>;

    /// Durably replaces the whole state with the image in `file` (complete and synced), and adopts `state` as the
    /// applied mark and membership. A crash must leave either the old or the new state. The implementation may move the
    /// file; otherwise raft removes it afterwards.
    ///
    /// # Errors
    /// Any error stops the member.
    fn install(&mut self, state: &AppliedState, file: &Path) -> Result<(), Fatal>;
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    use super::*;

    struct View(mpsc::SyncSender<ThreadId>);

    impl Drop for View {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn an_unsent_snapshot_releases_its_view_on_another_thread() {
        let (sender, released_on) = mpsc::sync_channel(1);
        let view = View(sender);
        let write: WriteImage = Box::new(move |_| {
            drop(view);
            Ok(())
        });
        drop(SnapshotSource::new(AppliedState::default(), write));
        assert_ne!(released_on.recv().unwrap(), thread::current().id());
    }
}
