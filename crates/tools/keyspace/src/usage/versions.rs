//! Finds the newest row of each key without holding the keys in memory.
//!
//! For each row, a 16-byte record is added to one of several partitions, chosen by the hash of the row's key. A large
//! partition is spilled to a temporary file, and each partition is sorted separately. The hash has 64 bits and a random
//! seed. With ten million keys, about three scans in a million have a hash collision.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufWriter, Read, Seek, Write};

use tempfile::SpooledTempFile;

use super::ranking::Ranking;

const PARTITIONS: usize = 64;
/// The size at which a partition moves to a file.
const PARTITION_MEMORY: usize = 256 << 10;
const RECORD_BYTES: usize = size_of::<u128>();

pub(super) struct Versions {
    hasher: RandomState,
    partitions: Vec<BufWriter<SpooledTempFile>>,
    rows: u32,
}

/// Rows are numbered from 0, in the order in which they were pushed.
pub(super) struct Newest {
    /// One bit per row.
    bits: Vec<u64>,
    /// The keys with the most rows, ordered by `row`.
    pub most_versions: Vec<Chain>,
}

/// All rows of one key.
pub(super) struct Chain {
    /// The newest of them.
    pub row: u32,
    pub versions: u64,
    pub bytes: u64,
}

impl Versions {
    pub fn new() -> Self {
        let partition = |_| BufWriter::new(SpooledTempFile::new(PARTITION_MEMORY));
        let partitions = (0..PARTITIONS).map(partition).collect();
        Self { hasher: RandomState::new(), partitions, rows: 0 }
    }

    /// Adds the next row. bbolt limits `size` to 31 bits.
    pub fn push(&mut self, key: &[u8], size: u64) -> io::Result<()> {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        let hash = hasher.finish();
        // Hash, row number and size, from the high bits down, so sorting groups a key's rows by
        // age.
        let record = u128::from(hash) << 64 | u128::from(self.rows) << 32 | u128::from(size as u32);
        self.rows = self.rows.checked_add(1).ok_or(io::ErrorKind::FileTooLarge)?;
        self.partitions[hash as usize % PARTITIONS].write_all(&record.to_ne_bytes())
    }

    pub fn finish(self, top_keys: usize) -> io::Result<Newest> {
        let mut bits = vec![0; self.rows as usize / 64 + 1];
        let (mut ranking, mut bytes) = (Ranking::new(top_keys), Vec::new());
        for partition in self.partitions {
            let mut file = partition.into_inner().map_err(io::IntoInnerError::into_error)?;
            bytes.clear();
            file.rewind()?;
            file.read_to_end(&mut bytes)?;
            let (records, _) = bytes.as_chunks::<RECORD_BYTES>();
            let mut records: Vec<u128> = records.iter().copied().map(u128::from_ne_bytes).collect();
            records.sort_unstable();
            for chain in records.chunk_by(|a, b| a >> 64 == b >> 64) {
                let row = (chain[chain.len() - 1] >> 32) as u32;
                bits[row as usize / 64] |= 1 << (row % 64);
                if chain.len() > 1 {
                    let sizes = chain.iter().map(|record| u64::from(*record as u32));
                    ranking.offer(chain.len() as u64, || (row, sizes.sum::<u64>()));
                }
            }
        }
        let chain = |(versions, (row, bytes))| Chain { row, versions, bytes };
        let mut most_versions: Vec<Chain> = ranking.into_sorted().map(chain).collect();
        most_versions.sort_by_key(|chain| chain.row);
        Ok(Newest { bits, most_versions })
    }
}

impl Newest {
    pub fn contains(&self, row: u32) -> bool {
        self.bits.get(row as usize / 64).is_some_and(|bits| bits >> (row % 64) & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There are enough rows to move every partition to a file.
    #[test]
    fn the_last_row_of_each_key_is_found_after_spilling() {
        const KEYS: u32 = 600_000;
        let mut versions = Versions::new();
        for key in (0..KEYS).chain(0..KEYS).chain([7]) {
            versions.push(&key.to_be_bytes(), 10).expect("pushed");
        }
        assert!(versions.partitions.iter().all(|partition| partition.get_ref().is_rolled()));
        let newest = versions.finish(1).expect("sorted");
        assert!((0..=2 * KEYS).all(|row| newest.contains(row) == (row >= KEYS && row != KEYS + 7)));
        let Chain { row, versions, bytes } = newest.most_versions[0];
        assert_eq!((row, versions, bytes), (2 * KEYS, 3, 30));
    }
}
