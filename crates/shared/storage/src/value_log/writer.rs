//! Appends values to the value file, and moves old ones out of nearly empty blocks.

use super::extent::{BLOCK_BYTES, Block, Extent, PIECE_BYTES_MAX};
use super::index::{Edit, Index};
use super::leaf::KEY_BYTES_MAX;
use super::space::Space;
use crate::EngineError;
use crate::engine::Change;
use quorate_etcd_files::disk::File;
use std::io;
use std::sync::Arc;

/// Each commit starts on a new page, so that a torn write cannot damage the values of an earlier commit.
const PAGE_BYTES: usize = 4096;

#[derive(Debug)]
pub(super) struct Writer {
    file: Arc<dyn File>,
    file_len: u64,
    space: Space,
    /// The block that is being filled.
    head: Option<Block>,
    /// Bytes appended to the head block that are not written to the file yet.
    buffer: Vec<u8>,
    /// Where in the file `buffer` belongs.
    buffer_offset: u64,
    /// Bytes written since the file was opened, including padding.
    bytes_written: u64,
    /// The value of `bytes_written` at the last sync.
    bytes_synced: u64,
}

impl Writer {
    /// `file` must contain all extents of `index`.
    pub(super) fn new(file: Arc<dyn File>, file_len: u64, index: &Index) -> Writer {
        Writer {
            file,
            file_len,
            space: Space::new(index, file_len),
            head: None,
            buffer: Vec::new(),
            buffer_offset: 0,
            bytes_written: 0,
            bytes_synced: 0,
        }
    }

    pub(super) fn file_len(&self) -> u64 {
        self.file_len
    }

    /// See [`Space::reclaim`].
    pub(super) fn reclaim(&mut self) {
        self.space.reclaim();
    }

    /// Writes the values of `changes`, without syncing. Returns the index that succeeds `current`.
    pub(super) fn write(
        &mut self,
        current: &Arc<Index>,
        changes: &[Change],
    ) -> Result<Index, EngineError> {
        let bytes_written_before = self.bytes_written;
        let edited = self.append_changes(current, changes)?;
        self.space.account(&edited.diff(current));
        // An evacuated block is not available before the next commit. Assume that commit is as large as this one, and
        // evacuates as much again.
        let victims =
            self.space.victims(2 * (self.bytes_written - bytes_written_before), self.head);
        let next = if victims.is_empty() {
            edited
        } else {
            let relocated = edited.relocated(&victims, |extent| Ok(self.copy(extent)?))?;
            self.write_whole_pages()?;
            self.space.account(&relocated.diff(&edited));
            relocated
        };
        self.space.retire(current, self.head);
        Ok(next)
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.bytes_synced < self.bytes_written {
            self.file.sync_data()?;
            self.bytes_synced = self.bytes_written;
        }
        Ok(())
    }

    fn append_changes(&mut self, index: &Index, changes: &[Change]) -> Result<Index, EngineError> {
        let mut extents = Vec::with_capacity(changes.len());
        let mut spans = Vec::with_capacity(changes.len());
        for Change { key, value, .. } in changes {
            if key.len() > KEY_BYTES_MAX {
                return Err(EngineError::Other(format!("a row key has {} bytes", key.len())));
            }
            let start = extents.len();
            match value {
                None => {}
                Some(value) if value.is_empty() => extents.push(Extent::default()),
                Some(value) => {
                    for piece in value.chunks(PIECE_BYTES_MAX) {
                        extents.push(self.append(piece, crc32c::crc32c(piece))?);
                    }
                }
            }
            spans.push(start..extents.len());
        }
        self.write_whole_pages()?;
        let edits =
            changes.iter().zip(spans).map(|(change, span)| (&change.key[..], &extents[span]));
        Ok(index.edited(&edits.collect::<Vec<Edit<'_>>>()))
    }

    /// Copies a piece to the head. It keeps its checksum, so a damaged piece stays detectable and stops no write.
    fn copy(&mut self, extent: Extent) -> io::Result<Extent> {
        let mut piece = vec![0; extent.len.into()];
        self.file.read_exact_at(&mut piece, extent.offset)?;
        self.append(&piece, extent.checksum)
    }

    fn append(&mut self, piece: &[u8], checksum: u32) -> io::Result<Extent> {
        let head_end = self.head.map_or(0, |head| (head as u64 + 1) * BLOCK_BYTES);
        let room = (head_end - self.buffer_offset) as usize;
        if self.buffer.len() + piece.len() > room {
            // Fill the block, because a hole would fragment the file.
            self.write_buffer(room)?;
            let head = self.space.allocate();
            (self.head, self.buffer_offset) = (Some(head), head as u64 * BLOCK_BYTES);
        }
        let offset = self.buffer_offset + self.buffer.len() as u64;
        self.buffer.extend_from_slice(piece);
        Ok(Extent { offset, len: piece.len() as u16, checksum })
    }

    fn write_whole_pages(&mut self) -> io::Result<()> {
        self.write_buffer(self.buffer.len().next_multiple_of(PAGE_BYTES))
    }

    /// Writes the buffer, padded with zeros to `len` bytes.
    fn write_buffer(&mut self, len: usize) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        self.buffer.resize(len, 0);
        self.file.write_all_at(&self.buffer, self.buffer_offset)?;
        self.buffer.clear();
        self.buffer_offset += len as u64;
        self.bytes_written += len as u64;
        self.file_len = self.file_len.max(self.buffer_offset);
        Ok(())
    }
}
