//! Builds and draws the rows of the space pane: the size, key count and write rate of each prefix or key.
//!
//! `Origin::Past` and the `FILE_` columns are for an opened backup or snapshot file, which has no write rate.

use quorate_keyspace::usage::{Breakdown, Node, Part, Usage};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::space::{Item, Space};
use crate::app::World;
use crate::past::Origin;
use crate::query::{PrefixPart, PrefixSize, reason};
use crate::style::{
    Area, bytes, count, percent, prefix_name, printable, progress_bar, rate, several, wrap,
};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table};

/// The width of a bar.
const BAR_CELLS: usize = 10;

const SIZE_COLUMNS: [Column; 6] = [
    Column::growing("PREFIX", 18),
    Column::numeric("KEYS", 9, 3),
    Column::numeric("SIZE", 9, 1),
    Column::numeric("SHARE", 6, 2),
    Column::numeric("WRITES", 7, 1),
    Column::text("GRAPH", BAR_CELLS, 4),
];

/// The index of the write rate in [`SIZE_COLUMNS`].
const WRITES_COLUMN: usize = 4;

const FILE_SIZE_COLUMNS: [Column; 5] =
    [SIZE_COLUMNS[0], SIZE_COLUMNS[1], SIZE_COLUMNS[2], SIZE_COLUMNS[3], SIZE_COLUMNS[5]];

const FILE_VERSION_COLUMNS: [Column; 2] =
    [VERSION_COLUMNS[0], Column::numeric("VERSIONS STORED", 23, 1)];

const VERSION_COLUMNS: [Column; 2] =
    [Column::growing("KEY", 18), Column::numeric("WRITES SINCE CREATION", 23, 1)];

/// A row's part of the keys and bytes under the open prefix.
struct Share {
    item: Item,
    name: String,
    keys: u64,
    bytes: u64,
}

impl Share {
    /// The row is named by the part of the key after `parent`.
    fn of_key(key: &[u8], bytes: u64, parent: &[u8]) -> Self {
        let name = printable(if key == parent { key } else { &key[parent.len()..] });
        Self { item: Item::Key(key.to_vec()), name, keys: 1, bytes }
    }
}

impl Space {
    pub fn columns(&self) -> &'static [Column] {
        match (self.page(), self.origin) {
            (Some(Item::MostWritten), Origin::Live) => &VERSION_COLUMNS,
            (Some(Item::MostWritten), Origin::Past) => &FILE_VERSION_COLUMNS,
            (_, Origin::Live) => &SIZE_COLUMNS,
            (_, Origin::Past) => &FILE_SIZE_COLUMNS,
        }
    }

    /// The rows of the open page, the largest first.
    pub(super) fn items(&self, world: &World) -> Vec<(Item, Row)> {
        let (Some(usage), Some(node)) = (&self.usage, self.node()) else { return Vec::new() };
        let theme = &world.look.theme;
        let row = |item: Item, cells| (item.clone(), Row::new(format!("{item:?}"), cells));
        let sized = |share: Share| {
            let cells = self.cells(&share, node.size.live_bytes, world);
            row(share.item, cells)
        };
        match self.page() {
            Some(Item::LargestKeys) => {
                let keys = usage.largest_keys.iter();
                keys.map(|entry| sized(Share::of_key(&entry.key, entry.bytes, b""))).collect()
            }
            Some(Item::MostWritten) => {
                let keys = usage.most_versions.iter().map(|entry| {
                    let writes = Cell::count(entry.versions, theme.text);
                    let name = Cell::text(printable(&entry.key), theme.text);
                    row(Item::Key(entry.key.clone()), vec![name, writes])
                });
                keys.collect()
            }
            Some(_) => shares(usage, node).into_iter().map(sized).collect(),
            None => {
                let link = |(item, name)| {
                    let mut cells = vec![Cell::text("", theme.quiet); self.columns().len()];
                    cells[0] = Cell::text(name, theme.key);
                    row(item, cells)
                };
                let links = [
                    (Item::LargestKeys, "[largest keys]"),
                    (Item::MostWritten, "[most written keys]"),
                ];
                shares(usage, node).into_iter().map(sized).chain(links.map(link)).collect()
            }
        }
    }

    /// A listing of [`Space::exported_rows`], without its bars.
    pub fn exported(mut listing: Listing) -> Listing {
        listing.headings.pop_if(|heading| heading == "GRAPH");
        listing.rows.iter_mut().for_each(|row| row.cells.truncate(listing.headings.len()));
        listing
    }

    fn cells(&self, share: &Share, total: u64, world: &World) -> Vec<Cell> {
        let theme = &world.look.theme;
        let writes = match self.writes_per_second(&share.item) {
            Some(0.0) => Cell::number(0.0, "0/s", theme.text),
            Some(writes) => Cell::number(writes, format!("{}/s", rate(writes)), theme.text),
            None => Cell::text(world.look.symbols.unknown, theme.quiet),
        };
        let mut cells = size_cells(share, total, world);
        if self.origin == Origin::Live {
            cells.insert(WRITES_COLUMN, writes);
        }
        cells
    }

    fn writes_per_second(&self, item: &Item) -> Option<f64> {
        let seconds = self.counted_for?.as_secs_f64();
        let writes = match item {
            Item::Prefix(prefix) => {
                let below = self.writes.range(prefix.clone()..);
                below.take_while(|(key, _)| key.starts_with(prefix)).map(|(_, count)| count).sum()
            }
            Item::Key(key) => self.writes.get(key).copied().unwrap_or(0),
            _ => return None,
        };
        Some(writes as f64 / seconds)
    }

    fn status(&self, world: &World) -> String {
        if let Some(scan) = self.scan {
            let bar = bar(scan.done as f64 / scan.total.max(1) as f64, world);
            return match scan.total {
                0 => "scanning; Esc cancels".to_owned(),
                total if self.origin == Origin::Past => {
                    format!("{bar} {} of {}; Esc cancels", bytes(scan.done), bytes(total))
                }
                total => {
                    format!("{bar} {} of {}; Esc cancels", count(scan.done), several(total, "key"))
                }
            };
        }
        match (self.page(), self.node(), &self.error) {
            (_, _, Some(error)) => format!("scan failed: {}", reason(error, "keys")),
            (_, None, _) if self.origin == Origin::Past => "Enter measures every key".to_owned(),
            (_, None, _) => "Enter reads every key, and counts writes for 10 s".to_owned(),
            (Some(Item::LargestKeys), ..) => "largest keys".to_owned(),
            (Some(Item::MostWritten), ..) => "most written keys".to_owned(),
            (_, Some(Node { prefix, size, .. }), _) => {
                let name = prefix_name(prefix);
                format!("{name}   {} in {}", bytes(size.live_bytes), several(size.keys, "key"))
            }
        }
    }

    pub fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Panel::new("SPACE", look).focused(true, look).around(look, buffer, rect);
        area.message(1, &Line::styled(self.status(world), theme.text));
        let Some(usage) = &self.usage else { return };
        let mut summary: Vec<_> =
            usage.breakdown.iter().flat_map(|breakdown| part_lines(breakdown, world)).collect();
        let width = area.width().saturating_sub(6);
        let notes = usage.notes.iter().flat_map(|note| wrap(note, width, &look.symbols));
        summary.extend(notes.map(|line| Line::styled(format!("     {line}"), theme.warning)));
        summary.iter().for_each(|line| area.line(line));
        area.skip();
        draw_table(self.columns(), &self.rows(world), &self.list, true, look, &mut area, 0);
    }
}

/// The part of a measurement that is under `prefix`, unless it has too little detail.
pub(super) fn measured_size(usage: &Usage, prefix: &[u8]) -> Option<PrefixSize> {
    let node = usage.root.find(prefix)?;
    let part = |share: Share| match share.item {
        Item::Prefix(path) | Item::Key(path) => {
            Some(PrefixPart { path, n_keys: share.keys, bytes: share.bytes })
        }
        Item::Remainder | Item::LargestKeys | Item::MostWritten => None,
    };
    let parts = shares(usage, node).into_iter().filter_map(part).collect();
    Some(PrefixSize { n_keys: node.size.keys, bytes: node.size.live_bytes, n_unread: 0, parts })
}

/// The largest children of a prefix, as a table without a selection.
pub(super) fn draw_prefix_size(
    prefix: &[u8],
    size: &PrefixSize,
    world: &World,
    area: &mut Area<'_>,
) {
    let row = |part: &PrefixPart| {
        let share = Share { keys: part.n_keys, ..Share::of_key(&part.path, part.bytes, prefix) };
        Row::new(String::new(), size_cells(&share, size.bytes, world))
    };
    let rows = Vec::from_iter(size.parts.iter().take(area.lines_left()).map(row));
    if !rows.is_empty() {
        draw_table(&FILE_SIZE_COLUMNS, &rows, &List::default(), false, &world.look, area, 0);
    }
}

fn size_cells(share: &Share, total: u64, world: &World) -> Vec<Cell> {
    let theme = &world.look.theme;
    let part = share.bytes as f64 / total.max(1) as f64;
    vec![
        Cell::text(&share.name, theme.text),
        Cell::count(share.keys, theme.quiet),
        Cell::number(share.bytes as f64, bytes(share.bytes), theme.text),
        Cell::number(part, percent(part), theme.text),
        Cell::number(part, bar(part, world), theme.info),
    ]
}

/// The rows for `node`: one per child prefix, one per large key directly under it, and one for all remaining keys.
fn shares(usage: &Usage, node: &Node) -> Vec<Share> {
    let prefixes = node.children.iter().map(|child| Share {
        item: Item::Prefix(child.prefix.clone()),
        name: printable(&child.prefix[node.prefix.len()..]),
        keys: child.size.keys,
        bytes: child.size.live_bytes,
    });
    let is_direct = |key: &[u8]| {
        key.starts_with(&node.prefix)
            && !node.children.iter().any(|child| key.starts_with(&child.prefix))
    };
    let direct = usage.largest_keys.iter().filter(|entry| is_direct(&entry.key));
    let keys = direct.map(|entry| Share::of_key(&entry.key, entry.bytes, &node.prefix));
    let mut shares: Vec<Share> = prefixes.chain(keys).collect();
    shares.sort_by_key(|share| std::cmp::Reverse(share.bytes));
    let keys = node.size.keys - shares.iter().map(|share| share.keys).sum::<u64>();
    let bytes = node.size.live_bytes - shares.iter().map(|share| share.bytes).sum::<u64>();
    if keys > 0 {
        let name = "(other keys)".to_owned();
        shares.push(Share { item: Item::Remainder, name, keys, bytes });
    }
    shares
}

/// One line per part of the database file.
fn part_lines(breakdown: &Breakdown, world: &World) -> Vec<Line<'static>> {
    let theme = &world.look.theme;
    let line = |(part, size): &(Part, u64)| {
        let is_measured = !matches!(part, Part::Unmeasured | Part::UnmeasuredWithOtherKeys);
        let share = *size as f64 / breakdown.total_bytes.max(1) as f64;
        let remark = if is_measured { "" } else { " (by subtraction)" };
        Line::from(vec![
            Span::styled(format!("{:>12}  ", bytes(*size)), theme.text),
            Span::styled(bar(share, world), theme.info),
            Span::styled(format!("  {}{remark}", part.name()), theme.quiet),
        ])
    };
    let total =
        Line::styled(format!("{:>12}  database", bytes(breakdown.total_bytes)), theme.strong);
    std::iter::once(total).chain(breakdown.parts.iter().map(line)).collect()
}

fn bar(part: f64, world: &World) -> String {
    progress_bar(part, BAR_CELLS, &world.look.symbols)
}
