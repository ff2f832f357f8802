//! Reads values from the value file and verifies their checksums.

use super::leaf::Row;
use crate::{DamagedValue, EngineError, nonblocking};
use bytes::Bytes;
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

    /// Reads the values of `rows` into the start of `buffer`, one after the other. The buffer grows if necessary. Each
    /// value must pass [`Reader::verify`] before it is used.
    pub(super) fn read<'a>(
        &self,
        rows: impl Iterator<Item = &'a Row<'a>>,
        buffer: &mut Vec<u8>,
    ) -> Result<(), EngineError> {
        let extents: Vec<_> = rows.flat_map(Row::extents).collect();
        let len = extents.iter().map(|extent| usize::from(extent.len)).sum();
        if buffer.len() < len {
            *buffer = vec![0; len];
        }
        let mut rest = &mut buffer[..];
        for adjacent in extents.chunk_by(|a, b| a.end() == b.offset) {
            let (start, end) = (adjacent[0].offset, adjacent[adjacent.len() - 1].end());
            let bytes;
            (bytes, rest) = rest.split_at_mut((end - start) as usize);
            self.read_at(bytes, start)?;
        }
        Ok(())
    }

    pub(super) fn verify(&self, row: &Row<'_>, value: &[u8]) -> Result<(), EngineError> {
        let mut rest = value;
        for extent in row.extents() {
            let piece;
            (piece, rest) = rest.split_at(extent.len.into());
            if crc32c::crc32c(piece) != extent.checksum {
                let mut row_key = Vec::new();
                row.append_key(&mut row_key);
                return Err(EngineError::DamagedValue(Box::new(DamagedValue {
                    file: self.name.clone(),
                    offset: extent.offset,
                    row_key: row_key.into(),
                    found: Bytes::copy_from_slice(value),
                })));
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
