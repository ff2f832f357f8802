//! Finds the damaged pages of a database, so that the other pages can be read without them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::page::Page;
use super::reader::{DEPTH_MAX, Database, Root, find_metas};
use crate::disk::{Disk, OsDisk};
use crate::error::{Error, Result};

/// A range of row keys, usually of a damaged page. `None` is unbounded, and `to` is exclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) from: Option<Bytes>,
    pub(crate) to: Option<Bytes>,
}

impl Gap {
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.from.as_ref().is_none_or(|from| key >= &from[..])
            && self.to.as_ref().is_none_or(|to| key < &to[..])
    }
}

/// The readable part of a database.
#[derive(Debug)]
pub(crate) struct Readable {
    /// Reads as if the damaged pages had no rows.
    pub(crate) database: Database,
    /// The key ranges of those pages, by bucket and in order.
    pub(crate) gaps: BTreeMap<String, Vec<Gap>>,
    /// The first problem.
    pub(crate) damage: Option<Error>,
    /// The size of the pages that were walked.
    pub(crate) used_bytes: u64,
}

impl Database {
    /// The transactions that the valid meta pages describe, newest first. There are two, unless
    /// one of these pages is damaged. The file may be truncated.
    pub(crate) fn transactions(path: &Path) -> Result<Vec<Database>> {
        let file = OsDisk.open_read(path).map_err(Error::io("open", path))?;
        let length = file.len().map_err(Error::io("stat", path))?;
        let metas = find_metas(file.as_ref(), path, length)?.into_iter();
        Ok(metas.map(|meta| Database::at(file.clone(), path, meta)).collect())
    }

    /// Walks all buckets except `unchecked`. A leaf is damaged if `check_row` rejects one of its
    /// rows. Fails if the list of buckets is damaged.
    pub(crate) fn readable(
        &self,
        unchecked: Option<&str>,
        mut check_row: impl FnMut(&str, &[u8], &Bytes) -> Result<()>,
    ) -> Result<Readable> {
        let (mut gaps, mut omitted, mut damage) = (BTreeMap::new(), BTreeSet::new(), None);
        let mut used_bytes = 0;
        for (name, page, index) in self.bucket_elements()? {
            if !page.is_packed() {
                return Err(self.damaged(page.id, "the list of buckets is inconsistent"));
            }
            let name = String::from_utf8_lossy(&name).into_owned();
            if unchecked == Some(&name) {
                continue;
            }
            let check_row = &mut |key: &[u8], value: &Bytes| check_row(&name, key, value);
            let mut walk = Walk { database: self, check_row, lost: Vec::new(), used_bytes: 0 };
            let root = self.bucket_root(&page, index).and_then(|root| match root {
                Root::Inline(page) => Ok(page),
                Root::Page(id) => self.page(id),
            });
            if let Err(error) = root.and_then(|root| walk.visit(&root, &Gap::default(), 0)) {
                walk.lost = vec![((page.id, index), Gap::default(), error)];
            }
            used_bytes += walk.used_bytes;
            for (link, gap, error) in walk.lost {
                omitted.insert(link);
                gaps.entry(name.clone()).or_insert_with(Vec::new).push(gap);
                damage.get_or_insert(error);
            }
        }
        let mut database = self.clone();
        database.omitted = Arc::new(omitted);
        Ok(Readable { database, gaps, damage, used_bytes })
    }

    fn is_plausible(&self, page: &Page) -> bool {
        page.is_packed() && !page.has_zeroed_overflow(self.meta.page_size as usize)
    }

    /// The rows of every leaf in the file, in no order. This finds the leaves below a damaged
    /// branch, but also freed pages with rows that have since been removed.
    pub(crate) fn scavenge(&self) -> impl Iterator<Item = (Bytes, Bytes)> + '_ {
        let pages = (2..self.meta.high_water).filter_map(|id| self.page(id).ok());
        pages
            .filter(|page| page.is_leaf && self.is_plausible(page))
            .flat_map(|page| (0..page.count).map(move |index| (page.key(index), page.value(index))))
    }
}

struct Walk<'a> {
    database: &'a Database,
    check_row: &'a mut dyn FnMut(&[u8], &Bytes) -> Result<()>,
    /// The parent page and element of each damaged page, its key range, and the problem.
    lost: Vec<((u64, usize), Gap, Error)>,
    used_bytes: u64,
}

impl Walk<'_> {
    /// Fails if this page is damaged. Records damage further down.
    fn visit(&mut self, page: &Page, range: &Gap, depth: usize) -> Result<()> {
        let is_sorted = (1..page.count).all(|at| page.key_slice(at - 1) < page.key_slice(at));
        let is_empty = page.count == 0 && (depth > 0 || !page.is_leaf);
        if !is_sorted || is_empty || !self.database.is_plausible(page) || depth >= DEPTH_MAX {
            return Err(self
                .database
                .damaged(page.id, format!("page {} is inconsistent", page.id)));
        }
        self.used_bytes += page.size();
        let n_lost_before_page = self.lost.len();
        for index in 0..page.count {
            if page.is_leaf {
                if page.is_bucket(index) {
                    return Err(self.database.damaged(page.id, "unexpected nested bucket"));
                }
                (self.check_row)(page.key_slice(index), &page.value(index))?;
                continue;
            }
            let to =
                if index + 1 < page.count { Some(page.key(index + 1)) } else { range.to.clone() };
            let child_range = Gap { from: Some(page.key(index)), to };
            let n_lost_before_child = self.lost.len();
            let child = self.database.page(page.child(index));
            match child
                .and_then(|child| self.visit(&child, &child_range, depth + 1).map(|()| child))
            {
                Ok(child)
                    if [0, child.count - 1]
                        .iter()
                        .all(|at| child_range.contains(child.key_slice(*at))) => {}
                // The child's keys are outside its range. Either page may be wrong, so this whole page is lost.
                Ok(_) => {
                    self.lost.truncate(n_lost_before_page);
                    let what = format!("page {} contradicts a page below it", page.id);
                    return Err(self.database.damaged(page.id, what));
                }
                Err(error) => {
                    self.lost.truncate(n_lost_before_child);
                    self.lost.push(((page.id, index), child_range, error));
                }
            }
        }
        Ok(())
    }
}
