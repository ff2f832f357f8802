//! The space pane: measures sizes and write rates on request, and navigates the result like `ncdu`.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use quorate_keyspace::usage::{Node, Usage};

use crate::app::{Request, World};
use crate::keymap::Action;
use crate::past::Origin;
use crate::query::{Query, Reply, Response, WatchUpdate};
use crate::style::printable;
use crate::widgets::{List, Row};

/// How long writes are counted.
const WATCH_SPAN: Duration = Duration::from_secs(10);

/// What a row stands for. Opening a prefix or one of the two rankings replaces the pane's rows with a new page, as
/// opening a directory does in `ncdu`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    Prefix(Vec<u8>),
    Key(Vec<u8>),
    /// The keys of the current prefix that are in no other row.
    Remainder,
    LargestKeys,
    MostWritten,
}

#[derive(Debug, Default)]
pub struct Space {
    pub(super) origin: Origin,
    pub list: List,
    pub(super) usage: Option<Usage>,
    /// The open pages, outermost first, each with the list state of the page before it.
    pages: Vec<(Item, List)>,
    pub(super) scan: Option<Scan>,
    pub(super) error: Option<String>,
    /// The number of writes that the watch has seen, by key.
    pub(super) writes: BTreeMap<Vec<u8>, u64>,
    /// The query ID and start time of the watch that counts writes.
    watching: Option<(u64, Timestamp)>,
    /// For how long writes were counted, once that has ended.
    pub(super) counted_for: Option<Duration>,
}

/// A running scan. `done` and `total` count keys on a live cluster, and bytes in a file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scan {
    query_id: u64,
    pub done: u64,
    pub total: u64,
}

impl Space {
    pub fn new(origin: Origin) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Why an export of the pane lacks rows.
    pub fn why_partial(&self) -> Vec<String> {
        let is_ranking =
            matches!(self.pages.last(), Some((Item::LargestKeys | Item::MostWritten, _)));
        let reasons =
            [(is_ranking, "only the top keys"), (!self.list.filter.is_empty(), "filtered")];
        reasons.into_iter().filter(|(applies, _)| *applies).map(|(_, why)| why.into()).collect()
    }

    /// `root` is the prefix of the screen.
    pub fn handle_action(
        &mut self,
        action: Action,
        root: &[u8],
        world: &mut World,
    ) -> Vec<Request> {
        // Refresh measures only the open prefix, so the result may cover less than `root`.
        let is_narrowed = self.usage.as_ref().is_some_and(|usage| usage.root.prefix != root);
        match (action, self.selected(world)) {
            _ if self.scan.is_some() => {}
            (Action::Open, _) if self.usage.is_none() => return self.measure(root.to_vec(), world),
            (Action::Refresh, _) if self.usage.is_some() => {
                let prefix = self.node().map_or(root, |node| &node.prefix).to_vec();
                return self.measure(prefix, world);
            }
            (Action::Open | Action::Right, Some(Item::Key(key))) => {
                return vec![Request::Go(self.origin.key(key))];
            }
            (Action::Open | Action::Right, Some(Item::Remainder)) => {
                let prefix = self.node().map_or(root, |node| &node.prefix).to_vec();
                return vec![Request::Go(self.origin.keys(prefix))];
            }
            (Action::Open | Action::Right, Some(page)) => {
                self.pages.push((page, std::mem::take(&mut self.list)));
            }
            (Action::Left, _) if self.pages.is_empty() && is_narrowed => {
                return self.measure(root.to_vec(), world);
            }
            (Action::Left, _) => drop(self.go_back()),
            (action, _) => {
                self.list.handle_action(action, &self.rows(world));
            }
        }
        Vec::new()
    }

    /// Closes the innermost page. Returns `false` if there is none.
    pub fn go_back(&mut self) -> bool {
        self.pages.pop().map(|(_, list)| self.list = list).is_some()
    }

    fn measure(&mut self, prefix: Vec<u8>, world: &mut World) -> Vec<Request> {
        let mut requests = Request::forget(self.stop());
        let (query_id, scan) = world.read(self.origin, Query::Usage { prefix: prefix.clone() });
        *self = Self { scan: Some(Scan { query_id, done: 0, total: 0 }), ..Self::new(self.origin) };
        requests.push(scan);
        if self.origin == Origin::Live {
            let (query_id, watch) = world.ask(Query::Watch { prefix, from: 0 });
            self.watching = Some((query_id, world.now));
            requests.push(watch);
        }
        requests
    }

    /// Gives up the scan and the watch, and returns the queries to cancel.
    pub fn stop(&mut self) -> Vec<u64> {
        let scan = self.scan.take().map(|scan| scan.query_id);
        scan.into_iter().chain(self.watching.take().map(|(query_id, _)| query_id)).collect()
    }

    pub fn on_reply(&mut self, query_id: u64, reply: &Response) {
        if self.scan.is_some_and(|scan| scan.query_id == query_id) {
            self.scan = None;
            match reply {
                Ok(Reply::Scanning { done, total }) => {
                    self.scan = Some(Scan { query_id, done: *done, total: *total });
                }
                Ok(Reply::Usage(usage)) => self.usage = Some(Usage::clone(usage)),
                Ok(_) => {}
                Err(error) => self.error = Some(error.clone()),
            }
        }
        if self.watching.is_some_and(|(own, _)| own == query_id) {
            match reply {
                Ok(Reply::Watch(WatchUpdate::Changes(changes))) => {
                    for change in changes {
                        *self.writes.entry(change.key.clone()).or_default() += 1;
                    }
                }
                // Without a watch, the write rates stay unknown instead of becoming zero.
                Err(_) => self.watching = None,
                Ok(_) => {}
            }
        }
    }

    /// Stops counting writes once the time is up, and returns the query to cancel.
    pub fn stop_when_due(&mut self, world: &World) -> Option<u64> {
        let (query_id, since) =
            self.watching.take_if(|(_, since)| world.age(Some(*since)) >= WATCH_SPAN)?;
        self.counted_for = Some(world.age(Some(since)));
        Some(query_id)
    }

    /// The innermost open page.
    pub(super) fn page(&self) -> Option<&Item> {
        self.pages.last().map(|(page, _)| page)
    }

    /// The usage of the prefix that is shown. With no prefix open, this is the level at which the keys diverge, because
    /// a single row such as `/registry/` tells nothing.
    pub(super) fn node(&self) -> Option<&Node> {
        let mut node = &self.usage.as_ref()?.root;
        if let Some(Item::Prefix(prefix)) = self.page() {
            return node.find(prefix);
        }
        while let [only] = &node.children[..]
            && only.size == node.size
        {
            node = only;
        }
        Some(node)
    }

    pub fn rows(&self, world: &World) -> Vec<Row> {
        self.items(world).into_iter().map(|(_, row)| row).collect()
    }

    /// The rows with whole keys and prefixes, because an export has no heading that names the open prefix.
    pub fn exported_rows(&self, world: &World) -> Vec<Row> {
        let exported = |(item, mut row): (Item, Row)| {
            match item {
                Item::Prefix(key) | Item::Key(key) => row.cells[0].text = printable(&key),
                Item::Remainder => {}
                Item::LargestKeys | Item::MostWritten => return None,
            }
            Some(row)
        };
        self.items(world).into_iter().filter_map(exported).collect()
    }

    pub fn selected(&self, world: &World) -> Option<Item> {
        let (items, rows): (Vec<_>, Vec<_>) = self.items(world).into_iter().unzip();
        items.into_iter().nth(self.list.position(&rows)?)
    }
}
