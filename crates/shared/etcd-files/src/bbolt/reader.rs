//! Reads a bbolt file page by page, in constant memory and without mmap.
//!
//! The file is untrusted. Page types, bounds, key order and depth are validated on use, so
//! corruption causes an error with the page's offset, never a panic or an infinite loop. `check`
//! validates a whole file.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::page::{BUCKET_HEADER, Meta, NO_MAGIC, PAGE_SIZE, Page, u32_at, u64_at};
use crate::disk::{Disk, File, OsDisk};
use crate::error::{Error, Result};

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// Maximum tree depth. Four levels already hold billions of rows.
pub(super) const DEPTH_MAX: usize = 32;
/// Maximum size of a page including its overflow.
const PAGE_RUN_MAX: u64 = 1 << 30;
/// Page sizes to try when locating the second meta page: 1 KiB to 16 MiB, as in bbolt.
const PAGE_SIZE_SHIFTS: u32 = 15;

/// An open database at one transaction. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Database {
    file: Arc<dyn File>,
    path: Arc<Path>,
    pub(super) meta: Meta,
    /// The elements (page ID, index) that lead to damaged pages. Reads skip them. Empty unless `salvage` set it.
    pub(super) omitted: Arc<BTreeSet<(u64, usize)>>,
}

impl Database {
    /// Opens a database read-only. Takes no lock, so no process may be writing to the file.
    pub fn open(path: &Path) -> Result<Database> {
        let file = OsDisk.open_read(path).map_err(Error::io("open", path))?;
        let length = file.len().map_err(Error::io("stat", path))?;
        Database::from_file(file, path, length)
    }

    /// Reads the first `length` bytes of an open file as a database; `path` is for messages.
    pub fn from_file(file: Arc<dyn File>, path: &Path, length: u64) -> Result<Database> {
        let meta = find_metas(file.as_ref(), path, length)?[0];
        let size = meta.high_water.checked_mul(u64::from(meta.page_size));
        if size.is_none_or(|size| size > length) {
            let what = format!(
                "the database has {} pages of {} bytes, but the file has only {length} bytes",
                meta.high_water, meta.page_size
            );
            return Err(Error::damaged(path, length, what));
        }
        Ok(Database::at(file, path, meta))
    }

    pub(super) fn at(file: Arc<dyn File>, path: &Path, meta: Meta) -> Database {
        Database { file, path: path.into(), meta, omitted: Arc::default() }
    }

    /// Page size in bytes.
    pub fn page_size(&self) -> u64 {
        u64::from(self.meta.page_size)
    }

    /// Database size as bbolt reports it: high-water mark times page size. The file may be longer.
    pub fn size(&self) -> u64 {
        self.meta.high_water * self.page_size()
    }

    /// ID of the transaction being read.
    pub fn transaction_id(&self) -> u64 {
        self.meta.transaction_id
    }

    /// Whether the file seems to come from [`super::ImageWriter`], whose leaves are in key order.
    pub(crate) fn is_sequential(&self) -> bool {
        self.meta.transaction_id == super::writer::TRANSACTION_ID
    }

    /// Whether [`super::append_file`] supports this file. Some ARM64 hosts have larger pages.
    pub fn is_appendable(&self) -> bool {
        self.page_size() == PAGE_SIZE as u64 && self.omitted.is_empty()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The top-level buckets, sorted by name.
    pub fn buckets(&self) -> Result<Vec<(Bytes, Bucket)>> {
        let open = |(name, page, index)| Ok((name, self.bucket_of(&Element { page, index })?));
        self.bucket_elements()?.into_iter().map(open).collect()
    }

    /// The name, page and element of each top-level bucket.
    pub(super) fn bucket_elements(&self) -> Result<Vec<(Bytes, Page, usize)>> {
        let mut elements = Elements::new(self.clone(), self.root(), None)?;
        let mut buckets = Vec::new();
        while let Some(element) = elements.next()? {
            buckets.push((element.key(), element.page, element.index));
        }
        Ok(buckets)
    }

    /// The top-level bucket of this name.
    pub fn bucket(&self, name: &str) -> Result<Option<Bucket>> {
        let mut elements = Elements::new(self.clone(), self.root(), Some(name.as_bytes()))?;
        match elements.next()? {
            Some(element) if element.key() == name.as_bytes() => self.bucket_of(&element).map(Some),
            _ => Ok(None),
        }
    }

    fn root(&self) -> Root {
        Root::Page(self.meta.root)
    }

    fn bucket_of(&self, element: &Element) -> Result<Bucket> {
        let root = match self.is_omitted(&element.page, element.index) {
            true => Root::Inline(Page::empty(element.page.id)),
            false => self.bucket_root(&element.page, element.index)?,
        };
        Ok(Bucket { database: self.clone(), root })
    }

    fn is_omitted(&self, page: &Page, index: usize) -> bool {
        self.omitted.contains(&(page.id, index))
    }

    /// Where the tree of the bucket in a leaf element starts.
    pub(super) fn bucket_root(&self, page: &Page, index: usize) -> Result<Root> {
        if !page.is_bucket(index) {
            return Err(self.damaged(page.id, "row outside any bucket"));
        }
        let value = page.value(index);
        if value.len() < BUCKET_HEADER {
            return Err(self.damaged(page.id, "truncated bucket header"));
        }
        match u64_at(&value, 0) {
            0 => {
                let mut inline = Page::new(value.slice(BUCKET_HEADER..))
                    .map_err(|what| self.damaged(page.id, format!("inline bucket: {what}")))?;
                if !inline.is_leaf {
                    return Err(self.damaged(page.id, "inline bucket is not a leaf"));
                }
                // An inline page has ID 0, so report the containing page in errors.
                inline.id = page.id;
                Ok(Root::Inline(inline))
            }
            root => Ok(Root::Page(root)),
        }
    }

    /// Reads a branch or leaf page with its overflow.
    pub(super) fn page(&self, id: u64) -> Result<Page> {
        let bytes = self.page_bytes(id)?;
        Page::new(bytes).map_err(|what| self.damaged(id, what))
    }

    /// Reads a page of any kind with its overflow.
    pub(super) fn page_bytes(&self, id: u64) -> Result<Bytes> {
        let page_size = self.page_size();
        if id < 2 || id >= self.meta.high_water {
            return Err(
                self.damaged(id.min(self.meta.high_water), format!("page id {id} is out of range"))
            );
        }
        let extend = |known: &[u8], pages: u64| {
            let (mut bytes, start) = (vec![0; (pages * page_size) as usize], known.len());
            bytes[..start].copy_from_slice(known);
            let read = self.file.read_exact_at(&mut bytes[start..], id * page_size + start as u64);
            read.map_err(Error::io("read", &self.path)).map(|()| bytes)
        };
        let first = extend(&[], 1)?;
        let found = u64_at(&first, 0);
        if found != id {
            return Err(self.damaged(id, format!("page {id} has the wrong id {found}")));
        }
        let n_overflow = u64::from(u32_at(&first, 12));
        let pages = n_overflow + 1;
        if pages == 1 {
            return Ok(Bytes::from(first));
        }
        if pages > self.meta.high_water - id || pages * page_size > PAGE_RUN_MAX {
            return Err(
                self.damaged(id, format!("page {id} has an invalid length of {pages} pages"))
            );
        }
        extend(&first, pages).map(Bytes::from)
    }

    pub(super) fn damaged(&self, page: u64, what: impl Into<String>) -> Error {
        Error::damaged(&self.path, page.saturating_mul(self.page_size()), what)
    }
}

/// Finds the valid metas, and with them the page size. There is at least one; the newest is first.
pub(super) fn find_metas(file: &dyn File, path: &Path, length: u64) -> Result<Vec<Meta>> {
    let read = |offset: u64| {
        let mut bytes = [0; Meta::PREFIX];
        if offset + Meta::PREFIX as u64 > length {
            return Ok(Err("too short for a meta page"));
        }
        file.read_exact_at(&mut bytes, offset).map_err(Error::io("read", path))?;
        Ok(Meta::decode(&bytes))
    };
    let first = read(0)?;
    let second = match first {
        Ok(meta) => read(u64::from(meta.page_size))?,
        Err(_) => {
            let mut found = Err("no second meta page");
            for shift in 0..PAGE_SIZE_SHIFTS {
                let offset = 1024 << shift;
                match read(offset)? {
                    Ok(meta) if u64::from(meta.page_size) == offset => found = Ok(meta),
                    _ => {}
                }
            }
            found
        }
    };
    let mut metas: Vec<Meta> = [second, first].into_iter().flatten().collect();
    metas.sort_by_key(|meta| std::cmp::Reverse(meta.transaction_id));
    match metas.first() {
        Some(meta) if meta.page_size >= 1024 && meta.page_size.is_power_of_two() => Ok(metas),
        Some(_) => Err(Error::damaged(path, 0, "invalid page size")),
        None => match first.err() {
            Some(NO_MAGIC) => Err(Error::unsupported(path, "not a bbolt database")),
            what => Err(Error::damaged(path, 0, what.unwrap_or("no valid meta page"))),
        },
    }
}

/// Where a bucket's tree starts.
#[derive(Clone, Debug)]
pub(super) enum Root {
    Page(u64),
    Inline(Page),
}

/// A top-level bucket.
#[derive(Clone, Debug)]
pub struct Bucket {
    database: Database,
    root: Root,
}

impl Bucket {
    /// All rows in key order.
    pub fn rows(&self) -> Result<Rows> {
        Rows::new(self, None)
    }

    /// The rows from `key` onwards, in key order.
    pub fn rows_from(&self, key: &[u8]) -> Result<Rows> {
        Rows::new(self, Some(key))
    }

    /// The value under `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let row = self.rows_from(key)?.next().transpose()?;
        Ok(row.filter(|(found, _)| found == key).map(|(_, value)| value))
    }

    /// The row with the lowest key.
    pub fn first(&self) -> Result<Option<Row>> {
        self.rows()?.next().transpose()
    }

    /// The pages from the root to the last leaf.
    pub(super) fn last_pages(&self) -> Result<Vec<Page>> {
        let mut page = match &self.root {
            Root::Inline(page) => page.clone(),
            Root::Page(id) => self.database.page(*id)?,
        };
        let mut pages = Vec::new();
        while !page.is_leaf {
            if page.count == 0 || pages.len() >= DEPTH_MAX {
                return Err(self.database.damaged(page.id, "a branch leads to no leaf"));
            }
            let child = self.database.page(page.child(page.count - 1))?;
            pages.push(std::mem::replace(&mut page, child));
        }
        pages.push(page);
        Ok(pages)
    }

    /// The row with the highest key.
    pub fn last(&self) -> Result<Option<Row>> {
        match &self.root {
            Root::Inline(page) => self.last_below(page, 0),
            Root::Page(id) => self.last_below(&self.database.page(*id)?, 0),
        }
    }

    fn last_below(&self, page: &Page, depth: usize) -> Result<Option<Row>> {
        if page.is_leaf {
            return Ok(page.count.checked_sub(1).map(|last| (page.key(last), page.value(last))));
        }
        if depth >= DEPTH_MAX {
            return Err(self.database.damaged(page.id, "the tree is too deep"));
        }
        for index in (0..page.count).rev().filter(|index| !self.database.is_omitted(page, *index)) {
            let row = self.last_below(&self.database.page(page.child(index))?, depth + 1)?;
            // Only a subtree whose leaves are all omitted is empty.
            if row.is_some() || self.database.omitted.is_empty() {
                return Ok(row);
            }
        }
        Ok(None)
    }
}

/// An iterator over a bucket's rows. Ends after an error.
#[derive(Debug)]
pub struct Rows(Elements);

impl Rows {
    fn new(bucket: &Bucket, from: Option<&[u8]>) -> Result<Rows> {
        Elements::new(bucket.database.clone(), bucket.root.clone(), from).map(Rows)
    }
}

impl Iterator for Rows {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        let element = match self.0.next().transpose()? {
            Ok(element) => element,
            Err(error) => return Some(Err(error)),
        };
        if element.page.is_bucket(element.index) {
            let what = "unexpected nested bucket, which etcd never creates";
            return Some(Err(self.0.fail(element.page.id, what)));
        }
        Some(Ok((element.key(), element.page.value(element.index))))
    }
}

/// One element of a leaf.
#[derive(Debug)]
struct Element {
    page: Page,
    index: usize,
}

impl Element {
    fn key(&self) -> Bytes {
        self.page.key(self.index)
    }
}

/// The leaf elements of one tree in order. Holds one page per level.
#[derive(Debug)]
struct Elements {
    database: Database,
    /// The path from the root, with the index of each page's next element.
    stack: Vec<(Page, usize)>,
    last_key: Option<Bytes>,
}

impl Elements {
    fn new(database: Database, root: Root, from: Option<&[u8]>) -> Result<Elements> {
        let root = match root {
            Root::Inline(page) => page,
            Root::Page(id) => database.page(id)?,
        };
        let mut elements = Elements { database, stack: vec![(root, 0)], last_key: None };
        if let Some(key) = from {
            elements.seek(key)?;
        }
        Ok(elements)
    }

    fn seek(&mut self, key: &[u8]) -> Result<()> {
        loop {
            let (page, next) = self.stack.last_mut().expect("the root is on the stack");
            let up_to = page.count_up_to(key);
            if page.is_leaf {
                let is_equal = up_to > 0 && page.key_slice(up_to - 1) == key;
                *next = if is_equal { up_to - 1 } else { up_to };
                return Ok(());
            }
            let branch = up_to.saturating_sub(1);
            *next = branch + 1;
            if page.count == 0 || self.database.is_omitted(page, branch) {
                return Ok(());
            }
            let child = page.child(branch);
            self.descend(child)?;
        }
    }

    fn descend(&mut self, child: u64) -> Result<()> {
        if self.stack.len() >= DEPTH_MAX {
            return Err(self.fail(child, "the tree is too deep"));
        }
        match self.database.page(child) {
            // Otherwise a tree of empty pages could be walked forever.
            Ok(page) if page.count == 0 => Err(self.fail(child, "empty page inside a tree")),
            Ok(page) => {
                self.stack.push((page, 0));
                Ok(())
            }
            Err(error) => {
                self.stack.clear();
                Err(error)
            }
        }
    }

    fn fail(&mut self, page: u64, what: &str) -> Error {
        self.stack.clear();
        self.database.damaged(page, what)
    }

    fn next(&mut self) -> Result<Option<Element>> {
        while let Some((page, next)) = self.stack.last_mut() {
            if *next >= page.count {
                self.stack.pop();
                continue;
            }
            let index = *next;
            *next += 1;
            if !page.is_leaf {
                let child = page.child(index);
                if !self.database.is_omitted(page, index) {
                    self.descend(child)?;
                }
                continue;
            }
            let element = Element { page: page.clone(), index };
            let key = element.key();
            // This also bounds the walk: a page that is reached twice fails the check.
            if self.last_key.as_ref().is_some_and(|last| *last >= key) {
                return Err(self.fail(element.page.id, "keys out of order"));
            }
            self.last_key = Some(key);
            return Ok(Some(element));
        }
        Ok(None)
    }
}
