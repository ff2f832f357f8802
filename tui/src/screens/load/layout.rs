//! Lays out the load screen. A small terminal shows one table at a time, and a large one shows all with charts.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use quorate_observe::Measure;

use super::pane::Pane;
use super::scope::Scope;
use super::screen::LoadScreen;
use super::summary;
use crate::app::World;
use crate::screens::charts::{MeasureChart, filled_span};
use crate::style::Area;
use crate::widgets::{Panel, Plot, draw_table, grid, split_top};

/// From this width on, tables stand side by side.
const WIDE: u16 = 140;

/// From this height on, the totals are panels.
const TALL: u16 = 34;

/// The rows taken by a panel's borders and a table's headings.
const TABLE_FRAME: u16 = 3;

/// The height that a table needs to be useful.
const TABLE_HEIGHT: u16 = TABLE_FRAME + 4;

const CHARTS: [Measure; 3] = [Measure::Requests, Measure::SentBytes, Measure::Read];
const CHART_WIDTH: u16 = 48;

/// Fills `rect` from the top: the summary, the member table and the charts if they fit, then the other tables. If those
/// do not all fit, they become tabs of one panel.
pub fn draw(screen: &LoadScreen, world: &World, buffer: &mut Buffer, rect: Rect) {
    let scope = screen.scope(world);
    let is_wide = rect.width >= WIDE;
    let rest = draw_summary(scope, is_wide && rect.height >= TALL, buffer, rect);
    let mut panes = screen.panes(world);
    let members_height = world.cluster.members.len().clamp(1, 99) as u16 + TABLE_FRAME;
    let mut rest = match rest.height >= members_height + TABLE_HEIGHT {
        true => {
            let (members, rest) = split_top(rest, members_height);
            draw_pane(screen, &[Pane::Members], world, buffer, members);
            panes.retain(|pane| *pane != Pane::Members);
            rest
        }
        false => rest,
    };
    let n_columns = if is_wide { 2 } else { 1 };
    let n_rows = (panes.len() as u16).div_ceil(n_columns);
    let is_tabbed = rest.height < n_rows * TABLE_HEIGHT;
    let spare = rest.height.saturating_sub(if is_tabbed { 1 } else { n_rows } * TABLE_HEIGHT);
    if spare >= Plot::HEIGHT_MIN {
        let (charts, below) = split_top(rest, (rest.height * 2 / 5).clamp(Plot::HEIGHT_MIN, spare));
        let cells = grid(charts, (charts.width / CHART_WIDTH).clamp(1, 3), 1);
        for (measure, cell) in CHARTS.into_iter().zip(cells) {
            let chart =
                MeasureChart { only: scope.only, ..MeasureChart::new(measure, filled_span(world)) };
            chart.draw(world, buffer, cell);
        }
        rest = below;
    }
    if is_tabbed {
        return draw_pane(screen, &panes, world, buffer, rest);
    }
    for (pane, cell) in panes.iter().zip(grid(rest, n_columns, n_rows)) {
        draw_pane(screen, &[*pane], world, buffer, cell);
    }
}

/// Draws the summary, and returns the area below it.
fn draw_summary(scope: Scope<'_>, has_panels: bool, buffer: &mut Buffer, rect: Rect) -> Rect {
    let look = &scope.world.look;
    let groups = summary::groups(scope);
    let mut area = Area::new(buffer, rect, &look.symbols);
    let width = area.width().saturating_sub(2);
    let full_database = summary::full_database(width, scope.world);
    if let Some(line) = &full_database {
        area.spans(1, line);
        area.skip();
    }
    let finding = summary::finding(width, scope.world);
    // On very short terminals, the advice is dropped to make room for the table.
    let taken = TABLE_HEIGHT + 3 + u16::from(full_database.is_some());
    let room = usize::from(rect.height.saturating_sub(taken)).max(1);
    for line in finding.iter().take(if finding.len() <= room { room } else { 1 }) {
        area.spans(1, line);
        area.skip();
    }
    if !has_panels {
        // The second column has the longer lines.
        let left = area.width() * 47 / 100;
        for [first, second] in groups.as_chunks::<2>().0 {
            area.spans(1, &first.line(left - 1, look));
            area.spans(left + 1, &second.line(area.width() - left - 1, look));
            area.skip();
        }
        return area.rest();
    }
    let (panels, rest) = split_top(area.rest(), 5);
    for (group, cell) in groups.iter().zip(grid(panels, groups.len() as u16, 1)) {
        Panel::new(group.title, look).draw(look, buffer, cell);
        let mut inner = Area::new(buffer, Panel::inner(cell), &look.symbols);
        group.lines(look).for_each(|line| inner.line(&line));
    }
    rest
}

/// Draws a panel with a tab for each pane. It shows the pane that has the focus, or else the first.
fn draw_pane(screen: &LoadScreen, tabs: &[Pane], world: &World, buffer: &mut Buffer, rect: Rect) {
    let (look, theme) = (&world.look, &world.look.theme);
    let focus = screen.focus(world);
    let has_focus = tabs.contains(&focus);
    let Some(&pane) = tabs.iter().find(|tab| !has_focus || **tab == focus) else { return };
    let table = screen.table(pane, world);
    let mut title = Line::default();
    for tab in tabs {
        let gap = if title.spans.is_empty() { "" } else { "  " };
        title.push_span(Span::styled(gap, theme.quiet));
        title.push_span(if *tab == pane {
            Span::styled(tab.to_string(), theme.title)
        } else {
            Span::styled(tab.to_string().to_lowercase(), theme.quiet)
        });
    }
    let panel = Panel {
        title,
        footer: Span::styled(table.caption, theme.quiet).into(),
        border: if has_focus { theme.key } else { theme.quiet },
        ..Panel::default()
    };
    panel.draw(look, buffer, rect);
    if table.rows.is_empty() {
        let mut area = Area::new(buffer, Panel::inner(rect), &look.symbols);
        return area.message(0, &Line::styled(table.why_empty, theme.quiet));
    }
    let rows = Panel::rows(rect);
    let mut area = Area::new(buffer, Rect { width: rows.width - 1, ..rows }, &look.symbols);
    let mut columns = table.columns.to_vec();
    // Minor columns are dropped before a name is cut.
    for column in columns.iter_mut().filter(|column| column.heading == "MEMBER") {
        column.width = column.width.max(world.name_width().min(area.width() / 2));
    }
    draw_table(&columns, &table.rows, screen.list_of(pane), has_focus, look, &mut area, 0);
}
