//! Counts the pages that a database uses. etcd stores no freelist, so a page is free if no bucket leads to it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use quorate_etcd_files::Result;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::disk::File;

use crate::FileView;

/// A read-only file that remembers which of its pages were read.
#[derive(Debug)]
pub(super) struct PageCounter {
    file: Arc<dyn File>,
    page_size: u64,
    /// One bit per page.
    read: Vec<AtomicU64>,
}

impl PageCounter {
    /// Opens the view's database again, so that its reads are counted.
    pub fn reopen(view: &FileView) -> Result<(Database, Arc<Self>)> {
        let (database, file) = (&view.database, Arc::clone(&view.file));
        let (path, page_size) = (database.path(), database.page_size());
        let read = (0..=database.size() / page_size / 64).map(|_| AtomicU64::new(0)).collect();
        let counter = Arc::new(Self { file, page_size, read });
        Ok((Database::from_file(counter.clone(), path, database.size())?, counter))
    }

    pub fn bytes_read(&self) -> u64 {
        let pages = self.read.iter().map(|bits| u64::from(bits.load(Relaxed).count_ones()));
        pages.sum::<u64>() * self.page_size
    }
}

impl File for PageCounter {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let end = (offset + buffer.len() as u64).div_ceil(self.page_size);
        for page in offset / self.page_size..end {
            if let Some(bits) = self.read.get((page / 64) as usize) {
                bits.fetch_or(1 << (page % 64), Relaxed);
            }
        }
        self.file.read_exact_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn write_all_at(&self, _data: &[u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
