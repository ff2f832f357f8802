//! Decodes HPACK header blocks (RFC 7541).

use super::huffman;
use super::table::{Field, Name, TABLE_BYTES_MAX, Table};
use bytes::Bytes;

/// An invalid block. The table is now out of sync with the client's, so the connection must close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http2) struct HpackError;

#[derive(Debug)]
pub(in crate::http2) struct Decoder {
    table: Table,
}

impl Decoder {
    pub(in crate::http2) fn new() -> Decoder {
        Decoder { table: Table::new() }
    }

    /// Changes whenever a block modifies the dynamic table.
    pub(in crate::http2) fn generation(&self) -> u64 {
        self.table.generation
    }

    /// Calls `visit` for each header in order.
    pub(in crate::http2) fn decode(
        &mut self,
        block: &[u8],
        mut visit: impl FnMut(&Field),
    ) -> Result<(), HpackError> {
        let mut reader = Reader { rest: block };
        let mut may_resize = true;
        while let Some(first) = reader.rest.first() {
            // The leading bits select the representation, and the rest hold an index or a size (section 6). The
            // arms are: an indexed field, a literal to add to the table, a table size update, and any other literal.
            match first.leading_zeros() {
                0 => visit(self.table.get(reader.integer(7)?).ok_or(HpackError)?),
                1 => {
                    let field = self.literal(&mut reader, 6)?;
                    visit(&field);
                    self.table.insert(field);
                }
                2 => {
                    let bytes_max = reader.integer(5)?;
                    if !may_resize || bytes_max > TABLE_BYTES_MAX {
                        return Err(HpackError);
                    }
                    self.table.resize(bytes_max);
                    continue;
                }
                _ => visit(&self.literal(&mut reader, 4)?),
            }
            may_resize = false;
        }
        Ok(())
    }

    fn literal(&self, reader: &mut Reader<'_>, index_bits: u32) -> Result<Field, HpackError> {
        let (name, name_bytes) = match reader.integer(index_bits)? {
            0 => {
                let name = reader.string()?;
                (Name::read(&name), name.len())
            }
            index => {
                let known = self.table.get(index).ok_or(HpackError)?;
                (known.name.clone(), known.name_bytes)
            }
        };
        Ok(Field::new(name, name_bytes, reader.string()?))
    }
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    fn byte(&mut self) -> Result<u8, HpackError> {
        let (byte, rest) = self.rest.split_first().ok_or(HpackError)?;
        self.rest = rest;
        Ok(*byte)
    }

    /// Reads an integer with a prefix of `bits` bits (section 5.1).
    fn integer(&mut self, bits: u32) -> Result<usize, HpackError> {
        let prefix_max = (1 << bits) - 1;
        let mut value = usize::from(self.byte()?) & prefix_max;
        if value < prefix_max {
            return Ok(value);
        }
        // Four continuation bytes cover any valid length or index.
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(HpackError)
    }

    fn string(&mut self) -> Result<Bytes, HpackError> {
        let is_huffman = self.rest.first().ok_or(HpackError)? & 0x80 != 0;
        let length = self.integer(7)?;
        let (string, rest) = self.rest.split_at_checked(length).ok_or(HpackError)?;
        self.rest = rest;
        if is_huffman {
            huffman::decode(string).map(Bytes::from).ok_or(HpackError)
        } else {
            Ok(Bytes::copy_from_slice(string))
        }
    }
}
