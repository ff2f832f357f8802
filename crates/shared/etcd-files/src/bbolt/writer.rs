//! Writes a bbolt file sequentially from sorted buckets and rows, in little memory.
//!
//! The meta pages 0 and 1 depend on everything after them, so they are produced last. The sink
//! receives pages 2 onwards, and [`Layout`] then provides the first two. [`write_file`] seeks back
//! to write them. To stream an image in order, either use a temporary file, or make a first pass
//! into [`std::io::sink`]: the layout depends only on the rows.
//!
//! [`append_file`] writes its pages behind those of an existing file instead, and so can keep a
//! large bucket where it is.

use std::fs::File;
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use super::page::{BUCKET_HEADER, ELEMENT_BUCKET, Meta, NO_FREELIST, PAGE_SIZE};
use super::reader::{Bucket, Database};
use super::tree::{Pager, Tree, TreeRoot};
use crate::error::{Error, Result};

/// bbolt's maximum key size.
const KEY_MAX: usize = 32_768;
/// bbolt's maximum value size.
const VALUE_MAX: usize = (1 << 31) - 2;
/// Transaction id of page 0; page 1 holds the one before, as in etcd's own snapshots.
pub(super) const TRANSACTION_ID: u64 = 2;

/// Size and root of a finished image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    meta: Meta,
}

impl Layout {
    /// Combined size of pages 0 and 1.
    pub const HEAD_BYTES: u64 = 2 * PAGE_SIZE as u64;

    /// Size of the whole image, including pages 0 and 1.
    pub fn size(&self) -> u64 {
        self.meta.high_water * PAGE_SIZE as u64
    }

    /// Pages 0 and 1.
    pub fn head(&self) -> Vec<u8> {
        let mut head = self.meta.encode(0);
        let before = Meta { transaction_id: self.meta.transaction_id - 1, ..self.meta };
        head.extend_from_slice(&before.encode(1));
        head
    }
}

/// Builds an image from buckets in name order and rows in key order.
#[derive(Debug)]
pub struct ImageWriter<W> {
    pager: Pager<W>,
    root: Tree,
    open: Option<OpenBucket>,
    last_name: Option<Vec<u8>>,
    /// The database whose file this image continues.
    base: Option<Database>,
}

#[derive(Debug)]
struct OpenBucket {
    name: Vec<u8>,
    tree: Tree,
    last_key: Vec<u8>,
}

impl<W: Write> ImageWriter<W> {
    /// Starts an image that writes pages 2 onwards to `sink`. Buffer the sink: each page is one
    /// write.
    pub fn new(sink: W) -> ImageWriter<W> {
        ImageWriter {
            pager: Pager::new(sink),
            root: Tree::new(),
            open: None,
            last_name: None,
            base: None,
        }
    }

    /// Begins the next bucket; it may stay empty. Names must ascend.
    pub fn begin_bucket(&mut self, name: &str) -> io::Result<()> {
        self.end_bucket()?;
        let name = name.as_bytes().to_vec();
        if self.last_name.as_ref().is_some_and(|last| *last >= name) {
            return Err(invalid("buckets out of order"));
        }
        self.last_name = Some(name.clone());
        self.open = Some(OpenBucket { name, tree: Tree::new(), last_key: Vec::new() });
        Ok(())
    }

    /// Like [`Self::begin_bucket`], but the bucket starts with the rows that it has in the file that
    /// is appended to. Returns false if there is no such file, so that the caller must push them.
    pub fn continue_bucket(&mut self, name: &str) -> io::Result<bool> {
        self.begin_bucket(name)?;
        let (Some(base), Some(open)) = (&self.base, &mut self.open) else { return Ok(false) };
        let pages =
            base.bucket(name).and_then(|old| old.as_ref().map(Bucket::last_pages).transpose());
        let pages = pages.map_err(io::Error::other)?.unwrap_or_default();
        if let Some(leaf) = pages.last().filter(|leaf| leaf.count > 0) {
            open.last_key = leaf.key_slice(leaf.count - 1).to_vec();
        }
        open.tree = Tree::resume(&pages);
        Ok(true)
    }

    /// Adds a row to the current bucket. Keys must ascend and must not be empty.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let Some(bucket) = &mut self.open else { return Err(invalid("a row before any bucket")) };
        if key <= &bucket.last_key[..] {
            return Err(invalid("keys out of order, or an empty key"));
        }
        if key.len() > KEY_MAX || value.len() > VALUE_MAX {
            return Err(invalid("key or value exceeds bbolt's size limit"));
        }
        bucket.tree.push(&mut self.pager, 0, key, value)?;
        bucket.last_key.clear();
        bucket.last_key.extend_from_slice(key);
        Ok(())
    }

    /// Writes the remaining pages, and returns the sink and the layout.
    pub fn finish(mut self) -> io::Result<(W, Layout)> {
        self.end_bucket()?;
        let TreeRoot::Page(root) = self.root.finish(&mut self.pager, false)? else {
            return Err(invalid("the root bucket cannot be inline"));
        };
        let meta = Meta {
            page_size: PAGE_SIZE as u32,
            root,
            sequence: 0,
            freelist: NO_FREELIST,
            high_water: self.pager.next_id,
            // bbolt keeps even IDs in page 0.
            transaction_id: self.base.map_or(0, |base| base.transaction_id().next_multiple_of(2))
                + TRANSACTION_ID,
        };
        Ok((self.pager.sink, Layout { meta }))
    }

    fn end_bucket(&mut self) -> io::Result<()> {
        let Some(bucket) = self.open.take() else { return Ok(()) };
        let mut value = Vec::with_capacity(BUCKET_HEADER);
        let root = bucket.tree.finish(&mut self.pager, true)?;
        let (id, inline) = match root {
            TreeRoot::Page(id) => (id, Vec::new()),
            TreeRoot::Inline(page) => (0, page),
        };
        value.extend_from_slice(&id.to_le_bytes());
        value.extend_from_slice(&0u64.to_le_bytes());
        value.extend_from_slice(&inline);
        self.root.push(&mut self.pager, ELEMENT_BUCKET, &bucket.name, &value)
    }
}

fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what)
}

/// Writes a whole database into `file` from offset 0: `fill` pushes buckets and rows. The file is
/// left positioned at its end and is not synced. `path` is for messages.
pub fn write_file<F: Write + Seek>(
    file: F,
    path: &Path,
    fill: impl FnOnce(&mut ImageWriter<BufWriter<F>>) -> Result<()>,
) -> Result<Layout> {
    write_image(file, path, None, fill)
}

/// Replaces the buckets of `base` with those that `fill` pushes, as one transaction at the end of its
/// `file`. Then checks the new pages. Does not sync, and a crash may leave the file unusable.
///
/// Both meta pages are replaced, so that damage to one cannot bring the old content back.
pub fn append_file<'a>(
    file: &'a File,
    base: &Database,
    fill: impl FnOnce(&mut ImageWriter<BufWriter<&'a File>>) -> Result<()>,
) -> Result<Database> {
    let path = base.path();
    if !base.is_appendable() {
        return Err(Error::unsupported(path, "its pages cannot be continued"));
    }
    let layout = write_image(file, path, Some(base), fill)?;
    file.set_len(layout.size()).map_err(Error::io("write", path))?;
    let reader = file.try_clone().map_err(Error::io("open", path))?;
    let database = Database::from_file(Arc::new(reader), path, layout.size())?;
    match database.check_from(base.meta.high_water, &mut ())?.findings.into_iter().next() {
        Some(finding) => Err(Error::damaged(path, finding.offset, finding.what)),
        None => Ok(database),
    }
}

fn write_image<F: Write + Seek>(
    file: F,
    path: &Path,
    base: Option<&Database>,
    fill: impl FnOnce(&mut ImageWriter<BufWriter<F>>) -> Result<()>,
) -> Result<Layout> {
    let mut sink = BufWriter::with_capacity(1 << 20, file);
    let failed = || Error::io("write", path);
    let start = base.map_or(Layout::HEAD_BYTES, Database::size);
    sink.seek(SeekFrom::Start(start)).map_err(failed())?;
    let mut image = ImageWriter { base: base.cloned(), ..ImageWriter::new(sink) };
    image.pager.next_id = start / PAGE_SIZE as u64;
    fill(&mut image)?;
    let (mut sink, layout) = image.finish().map_err(failed())?;
    sink.seek(SeekFrom::Start(0)).map_err(failed())?;
    sink.write_all(&layout.head()).map_err(failed())?;
    sink.seek(SeekFrom::Start(layout.size())).map_err(failed())?;
    sink.flush().map_err(failed())?;
    Ok(layout)
}
