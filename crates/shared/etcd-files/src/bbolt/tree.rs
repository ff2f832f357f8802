//! Builds a B+tree bottom-up from sorted rows, holding one leaf and two branches per level.

use std::io::{self, Write};

use super::builder::PageBuilder;
use super::page::{PAGE_SIZE, Page};

/// Pages are filled to 90%, like etcd's buckets of sequential keys.
const FILL_BYTES: usize = PAGE_SIZE * 9 / 10;
/// A leaf whose first row overfills a page takes further rows up to this size. Giving each large row
/// its own pages would waste a quarter of a file of Kubernetes objects.
const LARGE_LEAF_MAX: usize = 8 * PAGE_SIZE;
/// A bucket up to this size is inlined in its parent.
const INLINE_MAX: usize = PAGE_SIZE / 4;
/// Maximum elements per page. The count has 16 bits, and 0xFFFF is reserved.
const COUNT_MAX: usize = 0xFFFE;

/// Assigns page IDs and writes the pages in that order.
#[derive(Debug)]
pub(super) struct Pager<W> {
    pub(super) sink: W,
    pub(super) next_id: u64,
    scratch: Vec<u8>,
}

impl<W: Write> Pager<W> {
    pub(super) fn new(sink: W) -> Pager<W> {
        Pager { sink, next_id: 2, scratch: Vec::new() }
    }

    fn put(&mut self, page: &PageBuilder) -> io::Result<u64> {
        let (id, pages) = (self.next_id, page.pages());
        self.scratch.clear();
        page.encode(id, &mut self.scratch);
        self.scratch.resize(pages * PAGE_SIZE, 0);
        self.sink.write_all(&self.scratch)?;
        self.scratch.shrink_to(64 * PAGE_SIZE);
        self.next_id += pages as u64;
        Ok(id)
    }
}

/// The root of a finished tree.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TreeRoot {
    Page(u64),
    /// The encoded page, small enough to inline in the parent.
    Inline(Vec<u8>),
}

/// One level of branches. The previous full branch is held back for rebalancing, because bbolt
/// never creates a branch with a single key.
#[derive(Debug)]
struct Level {
    previous: Option<PageBuilder>,
    current: PageBuilder,
}

/// A tree being written.
#[derive(Debug)]
pub(super) struct Tree {
    leaf: PageBuilder,
    levels: Vec<Level>,
}

impl Tree {
    pub(super) fn new() -> Tree {
        Tree { leaf: PageBuilder::leaf(), levels: Vec::new() }
    }

    /// Continues a tree, given its pages from the root to the last leaf. Only those are written again.
    pub(super) fn resume(last_pages: &[Page]) -> Tree {
        let mut tree = Tree::new();
        for page in last_pages.iter().rev() {
            if page.is_leaf {
                for (key, value) in (0..page.count).map(|index| page.row(index)) {
                    tree.leaf.push(0, key, value);
                }
            } else {
                let mut current = PageBuilder::branch();
                for index in 0..page.count.saturating_sub(1) {
                    current.push(page.child(index), page.key_slice(index), &[]);
                }
                tree.levels.push(Level { previous: None, current });
            }
        }
        tree
    }

    pub(super) fn push<W: Write>(
        &mut self,
        pager: &mut Pager<W>,
        flags: u32,
        key: &[u8],
        value: &[u8],
    ) -> io::Result<()> {
        let size = self.leaf.size() + PageBuilder::cost(key, value);
        let limit = if self.leaf.size() > FILL_BYTES { LARGE_LEAF_MAX } else { FILL_BYTES };
        if self.leaf.count() > 0 && (size > limit || self.leaf.count() >= COUNT_MAX) {
            self.put_leaf(pager)?;
        }
        self.leaf.push(u64::from(flags), key, value);
        Ok(())
    }

    /// Writes the remaining pages. With `may_inline`, a single small leaf is returned instead.
    pub(super) fn finish<W: Write>(
        mut self,
        pager: &mut Pager<W>,
        may_inline: bool,
    ) -> io::Result<TreeRoot> {
        if self.levels.is_empty() {
            if may_inline && self.leaf.size() <= INLINE_MAX {
                let mut bytes = Vec::new();
                self.leaf.encode(0, &mut bytes);
                return Ok(TreeRoot::Inline(bytes));
            }
            return pager.put(&self.leaf).map(TreeRoot::Page);
        }
        self.put_leaf(pager)?;
        // Write each level's remaining branches, from the bottom up, until the top level has a
        // single page: the root.
        let mut depth = 0;
        loop {
            let is_top = depth + 1 == self.levels.len();
            let level = &mut self.levels[depth];
            let previous = level.previous.take();
            let current = std::mem::replace(&mut level.current, PageBuilder::branch());
            for page in balance(previous, current) {
                let is_still_top = is_top && self.levels.len() == depth + 1;
                if is_still_top && page.is_only_one_left {
                    return pager.put(&page.page).map(TreeRoot::Page);
                }
                let id = pager.put(&page.page)?;
                self.add_child(pager, depth + 1, id, page.page.first_key())?;
            }
            depth += 1;
        }
    }

    fn put_leaf<W: Write>(&mut self, pager: &mut Pager<W>) -> io::Result<()> {
        let id = pager.put(&self.leaf)?;
        let first_key = self.leaf.first_key().to_vec();
        self.leaf.clear();
        self.add_child(pager, 0, id, &first_key)
    }

    /// Adds a page to the branch level `depth`. If that starts a new branch, writes the one that was
    /// held back.
    fn add_child<W: Write>(
        &mut self,
        pager: &mut Pager<W>,
        depth: usize,
        id: u64,
        first_key: &[u8],
    ) -> io::Result<()> {
        if self.levels.len() == depth {
            self.levels.push(Level { previous: None, current: PageBuilder::branch() });
        }
        let level = &mut self.levels[depth];
        let size = level.current.size() + PageBuilder::cost(first_key, &[]);
        let is_full = size > FILL_BYTES || level.current.count() >= COUNT_MAX;
        let mut to_write = None;
        if level.current.count() >= 2 && is_full {
            let full = std::mem::replace(&mut level.current, PageBuilder::branch());
            to_write = level.previous.replace(full);
        }
        level.current.push(id, first_key, &[]);
        match to_write {
            Some(page) => {
                let id = pager.put(&page)?;
                self.add_child(pager, depth + 1, id, page.first_key())
            }
            None => Ok(()),
        }
    }
}

/// A branch to write at the end of a level.
struct FinishedPage {
    page: PageBuilder,
    /// Whether this is the only branch left to write on its level.
    is_only_one_left: bool,
}

/// Balances the last one or two branch pages of a level, so that each has at least two keys. The
/// exception is a level that has only one key in total.
fn balance(previous: Option<PageBuilder>, mut current: PageBuilder) -> Vec<FinishedPage> {
    let Some(mut previous) = previous else {
        return vec![FinishedPage { page: current, is_only_one_left: true }];
    };
    if current.count() >= 2 {
        let sibling = |page| FinishedPage { page, is_only_one_left: false };
        return vec![sibling(previous), sibling(current)];
    }
    if previous.count() == 2 {
        for (child, key) in current.entries() {
            previous.push(child, key, &[]);
        }
        return vec![FinishedPage { page: previous, is_only_one_left: true }];
    }
    let mut last = PageBuilder::branch();
    if let Some((child, key)) = previous.pop() {
        last.push(child, &key, &[]);
    }
    for (child, key) in current.entries() {
        last.push(child, key, &[]);
    }
    current = last;
    let sibling = |page| FinishedPage { page, is_only_one_left: false };
    vec![sibling(previous), sibling(current)]
}
