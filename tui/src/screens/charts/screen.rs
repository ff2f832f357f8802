//! The charts screen: a grid with one chart per metric, or one chart in full screen with a table of its values.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;

use quorate_observe::{Measure, MemberSnapshot};

use super::{MeasureChart, filled_span};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::screens::members::rated;
use crate::style::{Align, Area, joined, measure_text, measure_title};
use crate::widgets::{Cell, Listing, Plot, Row, Scroll, grid, split_top};

/// The time ranges that zooming steps through.
const SPANS: [(Duration, &str); 8] = [
    (Duration::from_mins(1), "1m"),
    (Duration::from_mins(5), "5m"),
    (Duration::from_mins(15), "15m"),
    (Duration::from_hours(1), "1h"),
    (Duration::from_hours(3), "3h"),
    (Duration::from_hours(6), "6h"),
    (Duration::from_hours(12), "12h"),
    (Duration::from_hours(24), "24h"),
];

/// The metrics in display order.
const CHARTS: [Measure; 9] = [
    Measure::DbSize,
    Measure::Puts,
    Measure::Fsync,
    Measure::Commit,
    Measure::Read,
    Measure::RoundTrip,
    Measure::Lag,
    Measure::Memory,
    Measure::OpenFiles,
];

/// The number of cursor positions across a chart.
const CURSOR_STEPS: u32 = 60;

/// The smallest chart in the grid, as (columns, rows).
const CHART_SIZE_MIN: (u16, u16) = (50, 9);
const GRID_COLUMNS_MAX: u16 = 3;

/// The width of each column in the table below a full-screen chart.
const VALUE_WIDTH: usize = 12;

#[derive(Debug, Default)]
pub struct Charts {
    /// The position of the time range in `SPANS`.
    span_index: usize,
    /// Whether the operator has chosen the time range.
    is_zoomed: bool,
    /// How many steps before the present the cursor is. At 0 there is no cursor.
    cursor: u32,
    /// The position of the selected chart in `CHARTS`.
    selection: Scroll,
    full_screen: Option<Measure>,
}

impl Charts {
    fn selected(&self) -> Measure {
        CHARTS[self.selection.at.min(CHARTS.len() - 1)]
    }

    /// The time between two cursor positions.
    fn step(&self) -> Duration {
        SPANS[self.span_index].0 / CURSOR_STEPS
    }

    /// The time range under the cursor.
    fn cursor_range(&self, world: &World) -> Option<(Timestamp, Timestamp)> {
        let to = world.cluster.at.checked_sub(self.step() * self.cursor).ok()?;
        let from = to.checked_sub(self.step().max(world.interval)).ok()?;
        (self.cursor > 0).then_some((from, to))
    }

    fn move_cursor(&mut self, steps_back: i32) {
        self.cursor = self.cursor.saturating_add_signed(steps_back).min(CURSOR_STEPS - 1);
    }

    /// Moves the cursor to the next or previous event.
    fn go_to_event(&mut self, is_later: bool, world: &World) {
        let positions = world.timeline.markers().filter_map(|(at, _)| {
            let age = world.cluster.at.duration_since(at).as_millis();
            let steps = u32::try_from(age.div_euclid(self.step().as_millis() as i128)).ok()?;
            (steps < CURSOR_STEPS).then_some(steps)
        });
        let found = match is_later {
            true => positions.filter(|steps| *steps < self.cursor).max(),
            false => positions.filter(|steps| *steps > self.cursor).min(),
        };
        self.cursor = found.unwrap_or(self.cursor);
    }

    fn chart(&self, measure: Measure, world: &World) -> MeasureChart {
        MeasureChart {
            cursor: self.cursor_range(world),
            is_selected: self.full_screen.is_none() && measure == self.selected(),
            ..MeasureChart::new(measure, SPANS[self.span_index].0)
        }
    }

    /// Draws the rows of the grid that fit, and returns the number of charts in them.
    fn draw_grid(&self, world: &World, buffer: &mut Buffer, rect: Rect) -> usize {
        let n_columns = (rect.width / CHART_SIZE_MIN.0).clamp(1, GRID_COLUMNS_MAX);
        let rows: Vec<&[Measure]> = CHARTS.chunks(n_columns.into()).collect();
        let selected_row = self.selection.at / usize::from(n_columns);
        let room = usize::from(rect.height / CHART_SIZE_MIN.1);
        let rows = &rows[self.selection.window_at(selected_row, rows.len(), room)];
        let measures = rows.concat();
        for (measure, cell) in measures.iter().zip(grid(rect, n_columns, rows.len() as u16)) {
            self.chart(*measure, world).draw(world, buffer, cell);
        }
        measures.len()
    }

    /// Draws one chart, and below it each member's values if they leave room for the chart.
    fn draw_full(&self, measure: Measure, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let members = &world.cluster.members;
        let table_height = u16::try_from(members.len() + 1).unwrap_or(u16::MAX);
        let height = Some(rect.height.saturating_sub(table_height))
            .filter(|height| *height >= Plot::HEIGHT_MIN);
        let (chart, table) = split_top(rect, height.unwrap_or(rect.height));
        self.chart(measure, world).draw(world, buffer, chart);
        let mut area = Area::new(buffer, table, &look.symbols);
        let width = |name: String| Span::raw(look.symbols.displayed(&name)).width();
        let longest = members.iter().map(|member| width(member.label())).max();
        let name_width =
            longest.unwrap_or(0).max(6).min(area.width().saturating_sub(3 * VALUE_WIDTH + 6));
        let mut row = |swatch: Span<'_>, name: Span<'_>, values: [Span<'_>; 3]| {
            area.cell(2, 1, Align::Left, &swatch.content, swatch.style);
            area.cell(4, name_width, Align::Left, &name.content, name.style);
            for (at, value) in values.iter().enumerate() {
                let x = 4 + name_width + at * VALUE_WIDTH;
                area.cell(x, VALUE_WIDTH, Align::Right, &value.content, value.style);
            }
            area.skip();
        };
        let quiet = |text| Span::styled(text, theme.quiet);
        row(Span::default(), quiet("MEMBER"), ["NOW", "MAX", "AT CURSOR"].map(quiet));
        let start = world.cluster.at.checked_sub(SPANS[self.span_index].0).ok();
        for (index, member) in members.iter().enumerate() {
            let highest = |range: Option<_>| {
                let value = world.timeline.series().highest(measure, member.id, range?)?;
                Some(Span::styled(measure_text(measure, value), theme.text))
            };
            let [max, at_cursor] =
                [start.map(|at| (at, world.cluster.at)), self.cursor_range(world)]
                    .map(|range| highest(range).unwrap_or_else(|| quiet(look.symbols.unknown)));
            let swatch =
                Span::styled(Plot::swatch(index, look).to_string(), theme.series(index, true));
            let name = Span::styled(member.label(), theme.text);
            row(swatch, name, [rated(measure, member, world), max, at_cursor]);
        }
    }
}

impl Screen for Charts {
    fn location(&self) -> Location {
        Location::Charts(None)
    }

    fn breadcrumb(&self, _world: &World) -> String {
        self.full_screen
            .map_or_else(|| "charts".into(), |measure| format!("charts {}", measure.label()))
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let hints = vec![
            (Action::Open, if self.full_screen.is_some() { "all charts" } else { "full screen" }),
            (Action::Narrower, "zoom in"),
            (Action::Wider, "zoom out"),
            (Action::Earlier, "earlier"),
            (Action::Later, "later"),
            (Action::PreviousPoint, "event"),
            (Action::Freeze, "pause"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::NextPoint, Action::Full, Action::Copy])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if !self.is_zoomed {
            self.span_index =
                SPANS.iter().rposition(|(span, _)| *span <= filled_span(world)).unwrap_or(0);
        }
        if let Location::Charts(Some(measure)) = location {
            self.selection.at = CHARTS.iter().position(|other| other == measure).unwrap_or(0);
            self.full_screen = Some(*measure);
        }
        Vec::new()
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        self.is_zoomed |= matches!(action, Action::Wider | Action::Narrower);
        match action {
            Action::NextPoint => self.go_to_event(true, world),
            Action::PreviousPoint => self.go_to_event(false, world),
            Action::Open | Action::Full => {
                self.full_screen = self.full_screen.xor(Some(self.selected()))
            }
            Action::Wider => self.span_index = (self.span_index + 1).min(SPANS.len() - 1),
            Action::Narrower => self.span_index = self.span_index.saturating_sub(1),
            Action::Earlier => self.move_cursor(1),
            Action::Later => self.move_cursor(-1),
            Action::Left => self.move_cursor(10),
            Action::Right => self.move_cursor(-10),
            action => {
                if self.selection.handle_action(action, CHARTS.len()) {
                    self.full_screen = self.full_screen.map(|_| self.selected());
                }
            }
        }
        Vec::new()
    }

    fn go_back(&mut self) -> bool {
        self.full_screen.take().is_some() || std::mem::take(&mut self.cursor) > 0
    }

    fn listing(&self, world: &World) -> Listing {
        let text = world.look.theme.text;
        let cell = |measure: Measure, member: &MemberSnapshot| {
            let value = measure.of(member).map(|value| measure_text(measure, value));
            Cell::text(value.unwrap_or_default(), text)
        };
        let row = |member: &MemberSnapshot| {
            let mut cells = vec![Cell::text(member.label(), text)];
            cells.extend(CHARTS.map(|measure| cell(measure, member)));
            Row::new(member.id.to_string(), cells)
        };
        let headings = CHARTS.iter().map(|measure| measure_title(*measure).to_owned());
        Listing {
            title: "charts".into(),
            headings: std::iter::once("MEMBER".to_owned()).chain(headings).collect(),
            rows: world.cluster.members.iter().map(row).collect(),
            at: Some(world.selected_row()),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let (top, rest) = split_top(rect, 1);
        let mut notes =
            vec![Span::styled(format!("last {}", SPANS[self.span_index].1), theme.text)];
        if let Some((_, at)) = self.cursor_range(world) {
            notes.push(Span::styled(format!("values at {}", world.clock(at)), theme.key));
        }
        match self.full_screen {
            _ if world.cluster.members.is_empty() => {
                notes.push(Span::styled("no member has responded yet", theme.text));
            }
            Some(measure) => self.draw_full(measure, world, buffer, rest),
            None => {
                let n_hidden = CHARTS.len() - self.draw_grid(world, buffer, rest);
                if n_hidden > 0 {
                    let text = format!("{n_hidden} more charts: {}", look.symbols.arrows);
                    notes.push(Span::styled(text, theme.quiet));
                }
            }
        }
        let mut area = Area::new(buffer, top, &look.symbols);
        area.spans(1, &joined(notes, area.width(), look));
    }
}
