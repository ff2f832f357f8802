//! The geometry of the value file, and the reference to one piece of a value in it.

/// The unit in which the file grows and its space is reused. Cloud volumes count up to this much as one I/O operation.
pub(super) const BLOCK_BYTES: u64 = 256 << 10;
/// Longer values are stored in several pieces. A piece never crosses a block boundary, so this is also the most that
/// can be wasted at the end of a block.
pub(super) const PIECE_BYTES_MAX: usize = 16 << 10;

/// The number of a block, counted from the start of the file.
pub(super) type Block = usize;

/// Where a piece of a value is, and what it must contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) len: u16,
    /// CRC-32C of the piece. It is stored apart from the piece, so it also detects lost and misdirected writes.
    pub(super) checksum: u32,
}

impl Extent {
    pub(super) const ENCODED_BYTES: usize = 12;

    pub(super) fn block(self) -> Block {
        (self.offset / BLOCK_BYTES) as Block
    }

    pub(super) fn end(self) -> u64 {
        self.offset + u64::from(self.len)
    }

    /// Six bytes of offset, two of length and four of checksum, all big-endian.
    pub(super) fn encode(self) -> [u8; Self::ENCODED_BYTES] {
        let mut bytes = [0; Self::ENCODED_BYTES];
        bytes[..8].copy_from_slice(&(self.offset << 16 | u64::from(self.len)).to_be_bytes());
        bytes[8..].copy_from_slice(&self.checksum.to_be_bytes());
        bytes
    }

    pub(super) fn decode(bytes: [u8; Self::ENCODED_BYTES]) -> Extent {
        let [position @ .., a, b, c, d] = bytes;
        let position = u64::from_be_bytes(position);
        let checksum = u32::from_be_bytes([a, b, c, d]);
        Extent { offset: position >> 16, len: position as u16, checksum }
    }
}
