//! Reads header blocks.

use super::huffman;
use super::table::{Field, Name, TABLE_BYTES_MAX, Table};
use bytes::Bytes;

/// A block that breaks the rules. The table is not what the client thinks it is any more, so the connection must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http2) struct Broken;

/// The state of one client's headers.
#[derive(Debug)]
pub(in crate::http2) struct Decoder {
    table: Table,
}

impl Decoder {
    pub(in crate::http2) fn new() -> Decoder {
        Decoder { table: Table::new() }
    }

    /// Changes whenever a block has changed what later ones mean.
    pub(in crate::http2) fn generation(&self) -> u64 {
        self.table.generation
    }

    /// Shows the headers of a block in their order.
    pub(in crate::http2) fn decode(
        &mut self,
        block: &[u8],
        mut see: impl FnMut(&Field),
    ) -> Result<(), Broken> {
        let mut reader = Reader { rest: block };
        let mut may_resize = true;
        while let Some(first) = reader.rest.first() {
            // Section 6: what a representation is stands in its first bits, an index or a size in the rest.
            match first.leading_zeros() {
                0 => see(self.table.get(reader.integer(7)?).ok_or(Broken)?),
                1 => {
                    let field = self.literal(&mut reader, 6)?;
                    see(&field);
                    self.table.insert(field);
                }
                2 => {
                    let bytes_max = reader.integer(5)?;
                    if !may_resize || bytes_max > TABLE_BYTES_MAX {
                        return Err(Broken);
                    }
                    self.table.resize(bytes_max);
                    continue;
                }
                _ => see(&self.literal(&mut reader, 4)?),
            }
            may_resize = false;
        }
        Ok(())
    }

    fn literal(&self, reader: &mut Reader<'_>, index_bits: u32) -> Result<Field, Broken> {
        let (name, name_bytes) = match reader.integer(index_bits)? {
            0 => {
                let name = reader.string()?;
                (Name::read(&name), name.len())
            }
            index => {
                let known = self.table.get(index).ok_or(Broken)?;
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
    fn byte(&mut self) -> Result<u8, Broken> {
        let (byte, rest) = self.rest.split_first().ok_or(Broken)?;
        self.rest = rest;
        Ok(*byte)
    }

    /// An integer whose first byte has that many bits for it (section 5.1).
    fn integer(&mut self, bits: u32) -> Result<usize, Broken> {
        let most = (1 << bits) - 1;
        let mut value = usize::from(self.byte()?) & most;
        if value < most {
            return Ok(value);
        }
        // Four more bytes hold all that a block can hold.
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(Broken)
    }

    fn string(&mut self) -> Result<Bytes, Broken> {
        let is_huffman = self.rest.first().ok_or(Broken)? & 0x80 != 0;
        let length = self.integer(7)?;
        let (string, rest) = self.rest.split_at_checked(length).ok_or(Broken)?;
        self.rest = rest;
        if is_huffman {
            huffman::decode(string).map(Bytes::from).ok_or(Broken)
        } else {
            Ok(Bytes::copy_from_slice(string))
        }
    }
}
