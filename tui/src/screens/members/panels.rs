//! The members as a grid of panels, which replaces the table on large terminals.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_observe::{Measure, MemberSnapshot};

use super::cells::{problem, state_label, state_style, value_text};
use super::gauge;
use super::rating::{mark, percentile_window, rated};
use super::screen::{Members, rows};
use crate::app::World;
use crate::style::{Align, Area, bytes, distinct, highlighted, joined, short_age};
use crate::widgets::{Drawn, Panel, grid};

const PANEL_WIDTH_MIN: u16 = 32;
/// The columns of a panel's top border besides the name: its ends, the symbols before the name and the state after it.
const TITLE_FRAME: usize = 25;
/// The rows of a panel besides its values: two borders, the version, the gauge and the sizes.
const FIXED_ROWS: u16 = 5;
/// The narrowest column of values, including the gap before it.
const VALUE_WIDTH_MIN: u16 = 19;
/// Room for `✖ 482 ms`.
const RATED_WIDTH: usize = 8;

/// Each value with its label, and a shorter label for narrow panels.
const VALUES: [(Measure, &str, &str); 6] = [
    (Measure::Fsync, "fsync p99", "fsync"),
    (Measure::Commit, "commit p99", "commit"),
    (Measure::Read, "read", "read"),
    (Measure::RoundTrip, "RTT", "RTT"),
    (Measure::Lag, "lag", "lag"),
    (Measure::Memory, "memory", "memory"),
];

/// How the panels are arranged.
#[derive(Debug, Clone, Copy)]
pub struct PanelGrid {
    n_members: u16,
    n_columns: u16,
    n_rows: u16,
    /// The number of values side by side in a panel.
    values_per_row: u16,
}

impl PanelGrid {
    /// The arrangement with the fewest rows whose panels have room for whole names. `None` if there are no members.
    pub fn new(n_members: usize, name_width: usize, width: u16) -> Option<Self> {
        let n_members = u16::try_from(n_members).ok().filter(|n| *n > 0)?;
        let panel_width = u16::try_from(name_width + TITLE_FRAME).ok()?.max(PANEL_WIDTH_MIN);
        let n_rows = n_members.div_ceil((width / panel_width).max(1));
        let n_columns = n_members.div_ceil(n_rows);
        let room = (width / n_columns).saturating_sub(2);
        let values_per_row = [6, 3, 2].into_iter().find(|n| n * VALUE_WIDTH_MIN <= room);
        Some(Self { n_members, n_columns, n_rows, values_per_row: values_per_row.unwrap_or(1) })
    }

    pub fn height(self) -> u16 {
        self.n_rows.saturating_mul(FIXED_ROWS + VALUES.len() as u16 / self.values_per_row)
    }

    /// The area of each panel. A shorter last row has wider panels.
    fn cells(self, rect: Rect) -> impl Iterator<Item = Rect> {
        let n_in_row =
            move |row| self.n_members.saturating_sub(row * self.n_columns).min(self.n_columns);
        (0..)
            .zip(grid(rect, 1, self.n_rows))
            .flat_map(move |(row, rect)| grid(rect, n_in_row(row), 1))
    }

    pub fn draw(self, screen: &Members, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let members = &world.cluster.members;
        let names: Vec<_> = members.iter().map(|m| (m.label(), m.id.to_string())).collect();
        let name_width =
            usize::from(rect.width / self.n_columns).saturating_sub(TITLE_FRAME).max(7);
        let names = distinct(&names, name_width, &look.symbols);
        let rows = rows(world);
        let shown = screen.list.shown(&rows);
        let selected = screen.list.at(&shown);
        let mut drawn = Drawn::default();
        for ((at, row), rect) in shown.iter().enumerate().zip(self.cells(rect)) {
            let mut named = members.iter().zip(&names);
            let Some((member, name)) = named.find(|(member, _)| member.id.to_string() == row.id)
            else {
                continue;
            };
            let mut panel = frame(member, name, world, Panel::text_width(rect.width));
            let mut prefix = |sign, style| {
                panel.title.spans.insert(0, Span::styled(format!("{sign} "), style));
            };
            if screen.list.marks.contains(&row.id) {
                prefix(look.symbols.marked, theme.key);
            }
            if at == selected && !screen.is_in_findings {
                prefix(look.symbols.selected, theme.title);
                panel.title = highlighted(panel.title, 0, look);
                // The colour of a problem matters more than that of the selection.
                if panel.border == theme.quiet {
                    panel.border = theme.key;
                }
            }
            panel.draw(look, buffer, rect);
            self.fill(member, world, &mut Area::new(buffer, Panel::inner(rect), &look.symbols));
            drawn.panels.push((rect, row.id.clone()));
        }
        screen.list.drawn.replace(drawn);
    }

    /// Draws the panel's content: the identity or problem, the database gauge and sizes, and `VALUES`.
    fn fill(self, member: &MemberSnapshot, world: &World, area: &mut Area<'_>) {
        let (look, theme) = (&world.look, &world.look.theme);
        let width = area.width();
        match problem(member) {
            Some(problem) => area.cell(0, width, Align::Left, &problem, mark(member, world).1),
            None => area.spans(0, &joined(identity(member, world), width, look)),
        }
        area.skip();
        area.cell(0, 2, Align::Left, "DB", theme.quiet);
        gauge::draw(member, 3, width.saturating_sub(3), world, area);
        area.skip();
        area.spans(3, &joined(sizes(member, world), width.saturating_sub(3), look));
        area.skip();
        let per_row = usize::from(self.values_per_row);
        let gap = (width / per_row).saturating_sub(VALUE_WIDTH_MIN.into()).clamp(2, 8);
        let is_narrow = (width + gap) / per_row < gap + "commit p99 ".len() + RATED_WIDTH;
        for values in VALUES.chunks(per_row) {
            for (at, (measure, long, short)) in values.iter().enumerate() {
                let x = at * (width + gap) / per_row;
                let room = ((at + 1) * (width + gap) / per_row).saturating_sub(x + gap);
                let value = rated(*measure, member, world);
                let label = if is_narrow { short } else { long };
                area.cell(x, room, Align::Left, label, theme.quiet);
                area.cell(x, room, Align::Right, &value.content, value.style);
            }
            area.skip();
        }
    }
}

/// The border, with the member's name, state and address.
fn frame(member: &MemberSnapshot, name: &str, world: &World, width: usize) -> Panel {
    let (look, theme) = (&world.look, &world.look.theme);
    let (sign, style) = mark(member, world);
    let title = Line::from(vec![
        Span::styled(format!("{sign} "), style),
        Span::styled(name.to_owned(), theme.strong),
    ]);
    let state = state_label(member, width.saturating_sub(name.width() + 7));
    let window = percentile_window(std::iter::once(member)).map(|window| format!("p99 {window}"));
    let footer = window.into_iter().chain(member.endpoint.clone());
    Panel {
        title,
        note: Span::styled(state, state_style(member, world)).into(),
        footer: joined(footer.map(|text| Span::styled(text, theme.quiet)), width, look),
        border: if style == theme.good { theme.quiet } else { style },
    }
}

/// The program and version, the uptime and the ID.
fn identity(member: &MemberSnapshot, world: &World) -> Vec<Span<'static>> {
    let (look, theme) = (&world.look, &world.look.theme);
    let program = match member.program.last().map(String::as_str) {
        Some("quorate-server") => "Quorate",
        Some(program) => program,
        None => "version",
    };
    let version = format!("{program} {}", value_text(&member.version, look, String::clone));
    let mut items = vec![Span::styled(version, theme.text)];
    if let Some(uptime) = member.uptime(world.cluster.at) {
        items.push(Span::styled(format!("up {}", short_age(uptime)), theme.text));
    }
    items.push(Span::styled(member.id.to_string(), theme.quiet));
    items
}

/// The numbers behind the gauge.
fn sizes(member: &MemberSnapshot, world: &World) -> [Span<'static>; 2] {
    let (look, theme) = (&world.look, &world.look.theme);
    let size = |value| value_text(value, look, |n: &u64| bytes(*n));
    let style = if member.db_size.known().is_some() { theme.text } else { theme.quiet };
    let allocated = match member.db_quota.last() {
        Some(quota) => format!("{} of {}", size(&member.db_size), bytes(*quota)),
        None => "quota unknown".to_owned(),
    };
    let in_use = format!("{} in use", size(&member.db_in_use));
    [Span::styled(allocated, style), Span::styled(in_use, theme.quiet)]
}
