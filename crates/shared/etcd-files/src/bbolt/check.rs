//! Checks the structure of a whole file, like bbolt's `Tx.Check`. Every page below the high-water
//! mark must be free or reachable exactly once, keys must ascend within their parent's range, and
//! page types must be valid.

use bytes::Bytes;

use super::page::{FLAG_FREELIST, NO_FREELIST, PAGE_HEADER, Page, u16_at, u32_at, u64_at};
use super::reader::{DEPTH_MAX, Database, Root};
use crate::error::{Error, Result};

/// Findings beyond this number are counted but not kept.
const FINDINGS_MAX: usize = 100;

/// One structural problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Byte offset of the page.
    pub offset: u64,
    pub what: String,
}

/// Outcome of [`Database::check`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Check {
    /// The first hundred findings.
    pub findings: Vec<Finding>,
    /// The total number of findings.
    pub count: u64,
}

/// Receives the buckets and their rows in order, unless the check has findings.
pub(crate) trait Visitor {
    fn bucket(&mut self, _name: &[u8]) {}
    fn row(&mut self, _key: &[u8], _value: &[u8]) {}
}

impl Visitor for () {}

impl Database {
    /// Walks the whole file. Corruption is reported as findings; an error means that I/O failed.
    pub fn check(&self) -> Result<Check> {
        self.check_with(&mut ())
    }

    /// Like [`Database::check`], for a caller that needs the rows too.
    pub(crate) fn check_with(&self, visitor: &mut dyn Visitor) -> Result<Check> {
        self.check_from(0, visitor)
    }

    /// Does not enter the pages below `first_page`.
    pub(super) fn check_from(&self, first_page: u64, visitor: &mut dyn Visitor) -> Result<Check> {
        let mut walk = Walk {
            first_page,
            visitor,
            database: self,
            seen: vec![0; (self.meta.high_water / 64 + 1) as usize],
            check: Check::default(),
        };
        // The two meta pages.
        walk.mark(0, 2);
        walk.check_tree(Root::Page(self.meta.root), true)?;
        if self.meta.freelist != NO_FREELIST {
            walk.check_freelist(self.meta.freelist)?;
            for id in 0..self.meta.high_water {
                if !walk.is_seen(id) {
                    walk.add_finding(id, format!("page {id} is neither used nor free"));
                }
            }
        }
        Ok(walk.check)
    }
}

/// A page still to be walked, with the range that its keys must be in.
struct PendingPage {
    root: Root,
    depth: usize,
    low: Option<Bytes>,
    high: Option<Bytes>,
}

struct Walk<'a> {
    database: &'a Database,
    visitor: &'a mut dyn Visitor,
    first_page: u64,
    /// One bit per page.
    seen: Vec<u64>,
    check: Check,
}

impl Walk<'_> {
    fn add_finding(&mut self, page: u64, what: impl Into<String>) {
        self.check.count += 1;
        if self.check.findings.len() < FINDINGS_MAX {
            let offset = page.saturating_mul(self.database.page_size());
            self.check.findings.push(Finding { offset, what: what.into() });
        }
    }

    fn is_seen(&self, id: u64) -> bool {
        self.seen[(id / 64) as usize] >> (id % 64) & 1 == 1
    }

    /// Marks the pages as used. Returns false if any already was.
    fn mark(&mut self, id: u64, count: u64) -> bool {
        let mut is_new = true;
        for page in id..(id + count).min(self.database.meta.high_water) {
            if self.is_seen(page) {
                is_new = false;
                self.add_finding(page, format!("page {page} is used twice"));
            }
            self.seen[(page / 64) as usize] |= 1 << (page % 64);
        }
        is_new
    }

    /// Records corruption as a finding, and propagates I/O errors.
    fn record_damage<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(Error::Damaged { offset, what, .. }) => {
                self.add_finding(offset / self.database.page_size(), what);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn check_tree(&mut self, root: Root, has_buckets: bool) -> Result<()> {
        let mut todo = vec![PendingPage { root, depth: 0, low: None, high: None }];
        while let Some(next) = todo.pop() {
            let page = match &next.root {
                Root::Inline(page) => page.clone(),
                Root::Page(id) if *id < self.first_page => {
                    self.mark(*id, 1);
                    continue;
                }
                Root::Page(id) => {
                    let bytes = self.database.page_bytes(*id);
                    let Some(bytes) = self.record_damage(bytes)? else { continue };
                    let n_overflow = u64::from(u32_at(&bytes, 12));
                    if !self.mark(*id, n_overflow + 1) {
                        continue;
                    }
                    let page = Page::new(bytes).map_err(|what| self.database.damaged(*id, what));
                    let Some(page) = self.record_damage(page)? else { continue };
                    page
                }
            };
            self.check_keys(&page, &next);
            if next.depth >= DEPTH_MAX {
                self.add_finding(page.id, "the tree is too deep");
            } else if !page.is_leaf {
                push_children(&page, &next, &mut todo);
            } else {
                self.check_leaf(&page, has_buckets)?;
            }
        }
        Ok(())
    }

    fn check_keys(&mut self, page: &Page, pending: &PendingPage) {
        let mut last: Option<&[u8]> = None;
        for index in 0..page.count {
            let key = page.key_slice(index);
            if last.is_some_and(|last| last >= key) {
                self.add_finding(page.id, format!("keys out of order at element {index}"));
            }
            let is_low = pending.low.as_ref().is_some_and(|low| key < &low[..]);
            if is_low || pending.high.as_ref().is_some_and(|high| key >= &high[..]) {
                self.add_finding(
                    page.id,
                    format!("element {index} is outside its parent's key range"),
                );
            }
            last = Some(key);
        }
        if page.count == 0 && pending.depth > 0 {
            self.add_finding(page.id, "empty page inside a tree");
        }
    }

    fn check_leaf(&mut self, page: &Page, has_buckets: bool) -> Result<()> {
        for index in 0..page.count {
            match (page.is_bucket(index), has_buckets) {
                (true, true) => {
                    let root = self.database.bucket_root(page, index);
                    if let Some(root) = self.record_damage(root)? {
                        self.visitor.bucket(page.key_slice(index));
                        self.check_tree(root, false)?;
                    }
                }
                (false, false) => {
                    let (key, value) = page.row(index);
                    self.visitor.row(key, value);
                }
                (true, false) => self.add_finding(page.id, "unexpected nested bucket"),
                (false, true) => self.add_finding(page.id, "row outside any bucket"),
            }
        }
        Ok(())
    }

    fn check_freelist(&mut self, id: u64) -> Result<()> {
        let bytes = self.database.page_bytes(id);
        let Some(bytes) = self.record_damage(bytes)? else { return Ok(()) };
        let n_overflow = u64::from(u32_at(&bytes, 12));
        self.mark(id, n_overflow + 1);
        if u16_at(&bytes, 8) != FLAG_FREELIST {
            self.add_finding(id, "not a freelist page");
            return Ok(());
        }
        let (mut at, mut count) = (PAGE_HEADER, u64::from(u16_at(&bytes, 10)));
        // A count that does not fit the header is stored before the page IDs.
        if count == 0xFFFF {
            count = u64_at(&bytes, at);
            at += 8;
        }
        if count > ((bytes.len() - at) / 8) as u64 {
            self.add_finding(id, format!("a freelist of {count} pages does not fit its page"));
            return Ok(());
        }
        for index in 0..count as usize {
            let free = u64_at(&bytes, at + index * 8);
            if free >= self.database.meta.high_water {
                self.add_finding(id, format!("free page {free} is out of range"));
            } else {
                self.mark(free, 1);
            }
        }
        Ok(())
    }
}

fn push_children(page: &Page, parent: &PendingPage, todo: &mut Vec<PendingPage>) {
    // Pushed in reverse, so that pages are walked in the order of their keys.
    for index in (0..page.count).rev() {
        let is_last = index + 1 == page.count;
        todo.push(PendingPage {
            root: Root::Page(page.child(index)),
            depth: parent.depth + 1,
            low: Some(page.key(index)),
            high: if is_last { parent.high.clone() } else { Some(page.key(index + 1)) },
        });
    }
}
