//! Reads values from the value file and verifies their checksums.

use super::extent::Extent;
use crate::{EngineError, nonblocking};
use quorate_etcd_files::disk::File;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Reader {
    file: Arc<dyn File>,
    /// The file's name, for error messages.
    name: String,
}

impl Reader {
    pub(super) fn new(file: Arc<dyn File>, name: String) -> Reader {
        Reader { file, name }
    }

    /// Fills the start of `buffer` with the pieces, one after the other. Adjacent pieces share a system call.
    pub(super) fn read(
        &self,
        extents: &[Extent],
        mut buffer: &mut [u8],
    ) -> Result<(), EngineError> {
        for run in extents.chunk_by(|a, b| a.end() == b.offset) {
            let start = run[0].offset;
            let (bytes, rest) = buffer.split_at_mut((run[run.len() - 1].end() - start) as usize);
            buffer = rest;
            self.read_at(bytes, start)?;
            for extent in run {
                let piece = &bytes[(extent.offset - start) as usize..][..extent.len.into()];
                if crc32c::crc32c(piece) != extent.checksum {
                    let (name, offset) = (&self.name, extent.offset);
                    let what =
                        format!("the value at offset {offset} of {name} has a wrong checksum");
                    return Err(EngineError::Corrupt(what));
                }
            }
        }
        Ok(())
    }

    fn read_at(&self, bytes: &mut [u8], offset: u64) -> Result<(), EngineError> {
        if !nonblocking::is_active() {
            return Ok(self.file.read_exact_at(bytes, offset)?);
        }
        if self.file.read_cached_at(bytes, offset) { Ok(()) } else { Err(nonblocking::give_up()) }
    }
}
