//! The charts screen: one panel per metric, with a row per member on a shared scale. Missing data is a gap, never 0.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_cluster::model::{Measure, MemberSnapshot};
use quorate_cluster::timeline::Weight;

use crate::app::{Hint, Location, Request, Screen, World};
use crate::keymap::Action;
use crate::style::{
    Align, Appearance, Area, ago, bytes, distinct, heading, measure_text, measure_title,
};
use crate::widgets::{Cell, Listing, Row, Scroll};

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

/// Database growth is only shown after observing it for this long.
const GROWTH_WINDOW_MIN: Duration = Duration::from_mins(2);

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

/// The width of each value column on the right: cursor, now and max.
const VALUE_WIDTH: usize = 11;
const CHART_LEFT: usize = 3;
const NAME_MAX: usize = 16;

#[derive(Debug)]
pub struct Charts {
    span: usize,
    /// Columns between the cursor and the right edge.
    cursor: usize,
    measure: Scroll,
    /// Whether the selected metric fills the screen.
    is_full: bool,
}

impl Default for Charts {
    fn default() -> Self {
        Self { span: 1, cursor: 0, measure: Scroll::default(), is_full: false }
    }
}

/// The chart layout, and the mapping from columns to time.
struct Axis {
    end: Timestamp,
    span: Duration,
    name_width: usize,
    width: usize,
}

impl Axis {
    fn new(world: &World, span: Duration, width: usize) -> Self {
        let names = world.cluster.members.iter().map(|member| member.label().width());
        let name_width = names.max().unwrap_or(0).clamp(6, NAME_MAX);
        let width = width.saturating_sub(CHART_LEFT + name_width + 1 + 3 * (VALUE_WIDTH + 1) + 1);
        let now = world.cluster.at;
        // Align to whole columns, so that older ones do not shift while the newest fills.
        let column = (span.as_millis() as i64 / width.max(1) as i64).max(1);
        let end = (now.as_millisecond() / column + 1) * column;
        let end = Timestamp::from_millisecond(end - 1).unwrap_or(now);
        Self { end, span, name_width, width }
    }

    /// The visible events, each with its distance in columns from the right edge.
    fn events(&self, world: &World) -> impl Iterator<Item = (usize, Weight)> {
        let column = (self.span.as_millis() as i64 / self.width.max(1) as i64).max(1);
        world.timeline.events().filter_map(move |event| {
            let age = self.end.as_millisecond() - event.at.as_millisecond();
            let back = usize::try_from(age / column).ok().filter(|back| *back < self.width)?;
            (age >= 0).then_some((back, event.weight))
        })
    }

    /// The first column to the right of the charts.
    fn right(&self) -> usize {
        CHART_LEFT + self.name_width + 1 + self.width
    }

    fn time(&self, columns_back: usize) -> Timestamp {
        let column = self.span.as_millis() as i64 / self.width.max(1) as i64;
        let at = self.end.as_millisecond() - column * columns_back as i64;
        Timestamp::from_millisecond(at).unwrap_or(self.end)
    }
}

impl Charts {
    fn selected(&self) -> Measure {
        CHARTS[self.measure.at.min(CHARTS.len() - 1)]
    }

    fn columns(
        world: &World,
        measure: Measure,
        member: &MemberSnapshot,
        axis: &Axis,
    ) -> Vec<Option<f64>> {
        let span = (axis.time(axis.width), axis.end);
        world.timeline.series().columns(measure, member.id, span, axis.width)
    }

    /// Draws one metric: a heading, then a chart of `height` rows per member.
    fn panel(
        &self,
        measure: Measure,
        height: usize,
        world: &World,
        axis: &Axis,
        area: &mut Area<'_>,
    ) {
        let (look, theme) = (&world.look, &world.look.theme);
        let members = &world.cluster.members;
        let charts: Vec<Vec<Option<f64>>> =
            members.iter().map(|member| Self::columns(world, measure, member, axis)).collect();
        let highest = charts.iter().flatten().flatten().copied().reduce(f64::max);
        let scale = scale(measure, highest, world);
        let is_selected = !self.is_full && measure == self.selected();
        if is_selected {
            area.cell(1, 1, Align::Left, look.symbols.selected, theme.title);
        }
        let name = if is_selected { theme.selected } else { theme.text };
        let note = match highest {
            None => "no data yet".to_owned(),
            Some(_) => note(measure, scale, world),
        };
        area.spans(
            CHART_LEFT - 1,
            &Line::from(vec![
                Span::styled(format!(" {:<11}", heading(measure_title(measure))), name),
                Span::styled(note, theme.quiet),
            ]),
        );
        area.skip();
        let names: Vec<(String, String)> =
            members.iter().map(|member| (member.label(), member.id.to_string())).collect();
        let names = distinct(&names, axis.name_width, &look.symbols);
        for ((member, chart), label) in members.iter().zip(&charts).zip(&names) {
            self.bars(chart, scale, height, look, axis, area);
            let is_selected = Some(member.id) == world.selected().map(|selected| selected.id);
            let style = if is_selected { theme.strong } else { theme.text };
            area.cell(CHART_LEFT, axis.name_width, Align::Left, label, style);
            let at_cursor = chart.iter().rev().nth(self.cursor).copied().flatten();
            let now = measure.of(member);
            let highest = chart.iter().flatten().copied().reduce(f64::max);
            let figures = [(at_cursor, theme.text), (now, theme.strong), (highest, theme.quiet)];
            for (at, (figure, style)) in figures.into_iter().enumerate() {
                let unknown = || look.symbols.unknown.to_owned();
                let text = figure.map_or_else(unknown, |figure| measure_text(measure, figure));
                let x = axis.right() + 1 + at * (VALUE_WIDTH + 1);
                area.cell(x, VALUE_WIDTH, Align::Right, &text, style);
            }
            area.skip();
        }
    }

    /// Draws one member's chart and the cursor. Leaves `area` on the chart's last row.
    fn bars(
        &self,
        chart: &[Option<f64>],
        scale: f64,
        height: usize,
        look: &Appearance,
        axis: &Axis,
        area: &mut Area<'_>,
    ) {
        let left = CHART_LEFT + axis.name_width + 1;
        for level in (0..height).rev() {
            let text: String =
                chart.iter().map(|figure| block(*figure, scale, level, height, look)).collect();
            area.cell(left, axis.width, Align::Left, &text, look.theme.info);
            if self.cursor > 0 && self.cursor < axis.width {
                let x = axis.right() - self.cursor - 1;
                area.cell(x, 1, Align::Left, look.symbols.cursor, look.theme.key);
            }
            if level > 0 {
                area.skip();
            }
        }
    }

    /// Draws the event markers. If several share a column, the most severe wins.
    fn event_line(world: &World, axis: &Axis, area: &mut Area<'_>) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        area.cell(CHART_LEFT, axis.name_width, Align::Left, "events", theme.quiet);
        let mut events: Vec<(usize, Weight)> = axis.events(world).collect();
        events.sort_by_key(|(_, weight)| *weight);
        for (back, weight) in events {
            let (sign, style) = match weight {
                Weight::Good => (symbols.good, theme.good),
                Weight::Info => (symbols.info, theme.info),
                Weight::Warning => (symbols.warning, theme.warning),
                Weight::Critical => (symbols.critical, theme.critical),
            };
            area.cell(axis.right() - 1 - back, 1, Align::Left, sign, style);
        }
        area.skip();
    }

    /// Moves the cursor to the next or previous event.
    fn go_to_event(&mut self, is_later: bool, world: &World) {
        let axis = Axis::new(world, SPANS[self.span].0, usize::from(world.size.0));
        let events = axis.events(world).map(|(back, _)| back);
        let found = match is_later {
            true => events.filter(|back| *back < self.cursor).max(),
            false => events.filter(|back| *back > self.cursor).min(),
        };
        self.cursor = found.unwrap_or(self.cursor);
    }

    fn time_line(&self, world: &World, axis: &Axis, area: &mut Area<'_>) {
        let (look, theme) = (&world.look, &world.look.theme);
        let left = CHART_LEFT + axis.name_width + 1;
        let (first, last) = (world.clock(axis.time(axis.width)), world.clock(axis.end));
        let line =
            look.symbols.rule.repeat(axis.width.saturating_sub(first.len() + last.len() + 2));
        area.cell(left, axis.width, Align::Left, &format!("{first} {line} {last}"), theme.quiet);
        if self.cursor > 0 {
            let text = format!("cursor {}", world.clock(axis.time(self.cursor)));
            area.cell(left + axis.width + 1, 3 * VALUE_WIDTH, Align::Left, &text, theme.key);
        }
        area.skip();
    }
}

/// The largest of the members' quotas.
fn quota(world: &World) -> Option<f64> {
    let quotas = world.cluster.members.iter().filter_map(|member| member.db_quota.last());
    quotas.max().map(|quota| *quota as f64)
}

/// The top of the scale: the quota, or a round number above the maximum.
fn scale(measure: Measure, highest: Option<f64>, world: &World) -> f64 {
    match (measure, quota(world)) {
        (Measure::DbSize, Some(quota)) => quota.max(highest.unwrap_or(0.0)),
        _ => round_up(highest.unwrap_or(0.0)),
    }
}

fn round_up(figure: f64) -> f64 {
    if figure <= 0.0 {
        return 1.0;
    }
    let unit = 10_f64.powf(figure.log10().floor());
    [1.0, 2.0, 5.0, 10.0]
        .map(|step| step * unit)
        .into_iter()
        .find(|s| *s >= figure)
        .unwrap_or(figure)
}

/// Describes the scale and, for the database, the estimated time until it is full.
fn note(measure: Measure, scale: f64, world: &World) -> String {
    let top = measure_text(measure, scale);
    if measure != Measure::DbSize {
        return format!("scale: {top}");
    }
    let mut note = match quota(world) {
        Some(quota) if scale > quota => {
            format!("scale: {top}, above the quota of {}", measure_text(measure, quota))
        }
        _ => format!("scale: quota, {top}"),
    };
    let grown = world.cluster.members.iter().filter_map(|member| {
        let slope = world.timeline.series().growth(measure, member.id, GROWTH_WINDOW_MIN)?;
        Some((slope, *member.db_size.last()? as f64, *member.db_quota.last()? as f64))
    });
    if let Some((slope, size, quota)) = grown.max_by(|a, b| a.0.total_cmp(&b.0)) {
        let an_hour = slope * 3600.0;
        if an_hour >= 1024.0 && quota > size {
            note += &format!(" {} grows {}/h", world.look.symbols.dot, bytes(an_hour as u64));
            let left = Duration::try_from_secs_f64((quota - size) / slope).unwrap_or(Duration::MAX);
            if left < Duration::from_hours(24 * 365) {
                note += &format!(": full in about {}", ago(left));
            }
        }
    }
    note
}

/// The block character for row `level` of a column that is `height` rows tall. Row 0 is the bottom.
fn block(
    figure: Option<f64>,
    scale: f64,
    level: usize,
    height: usize,
    look: &Appearance,
) -> &'static str {
    let levels = &look.symbols.levels;
    let Some(figure) = figure else { return " " };
    let steps = levels.len() * height;
    // Zero gets the lowest block, to distinguish it from a gap.
    let filled = ((figure / scale * steps as f64).round() as usize).clamp(1, steps);
    match filled.saturating_sub(level * levels.len()) {
        0 => " ",
        part => levels[part.min(levels.len()) - 1],
    }
}

impl Screen for Charts {
    fn location(&self) -> Location {
        Location::Charts(None)
    }

    fn breadcrumb(&self, _world: &World) -> String {
        if self.is_full { format!("charts {}", self.selected().word()) } else { "charts".into() }
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        vec![
            (Action::Open, if self.is_full { "all charts" } else { "full screen" }),
            (Action::Narrower, "zoom in"),
            (Action::Wider, "zoom out"),
            (Action::Earlier, "earlier"),
            (Action::Later, "later"),
            (Action::PreviousPoint, "event"),
            (Action::NextPoint, ""),
            (Action::Freeze, "pause"),
            (Action::Back, "back"),
            (Action::Full, ""),
            (Action::Up, ""),
            (Action::Down, ""),
            (Action::Copy, ""),
        ]
    }

    fn open(&mut self, location: &Location, _world: &mut World) -> Vec<Request> {
        if let Location::Charts(Some(measure)) = location {
            self.measure.at = CHARTS.iter().position(|other| other == measure).unwrap_or(0);
            self.is_full = true;
        }
        Vec::new()
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::NextPoint => self.go_to_event(true, world),
            Action::PreviousPoint => self.go_to_event(false, world),
            Action::Open | Action::Full => self.is_full = !self.is_full,
            Action::Wider => self.span = (self.span + 1).min(SPANS.len() - 1),
            Action::Narrower => self.span = self.span.saturating_sub(1),
            Action::Earlier => self.cursor += 1,
            Action::Later => self.cursor = self.cursor.saturating_sub(1),
            Action::Left => self.cursor += 10,
            Action::Right => self.cursor = self.cursor.saturating_sub(10),
            action => {
                self.measure.handle_action(action, CHARTS.len());
            }
        }
        Vec::new()
    }

    fn go_back(&mut self, _world: &mut World) -> bool {
        std::mem::take(&mut self.is_full) || std::mem::take(&mut self.cursor) > 0
    }

    fn listing(&self, world: &World) -> Listing {
        let text = world.look.theme.text;
        let cell = |measure: Measure, member: &MemberSnapshot| {
            let figure = measure.of(member);
            Cell::text(
                figure.map_or_else(String::new, |figure| measure_text(measure, figure)),
                text,
            )
        };
        let row = |member: &MemberSnapshot| {
            let mut cells = vec![Cell::text(member.label(), text)];
            cells.extend(CHARTS.map(|measure| cell(measure, member)));
            Row { id: member.id.to_string(), sign: None, cells }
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
        let theme = &world.look.theme;
        let mut area = Area::new(buffer, rect, &world.look.symbols);
        let (span, span_name) = SPANS[self.span];
        let axis = Axis::new(world, span, area.width());
        area.cell(1, 20, Align::Left, &format!("range {span_name}"), theme.quiet);
        let right = axis.right();
        for (at, heading) in ["AT CURSOR", "NOW", "MAX"].into_iter().enumerate() {
            let x = right + 1 + at * (VALUE_WIDTH + 1);
            area.cell(x, VALUE_WIDTH, Align::Right, heading, theme.quiet);
        }
        area.skip();
        let n_members = world.cluster.members.len();
        if n_members == 0 {
            area.cell(CHART_LEFT, 40, Align::Left, "no member has responded yet", theme.text);
            return;
        }
        // Reserve the bottom rows for the events and the time axis.
        let room = area.lines_left().saturating_sub(2);
        if self.is_full {
            let height = (room.saturating_sub(1) / n_members).clamp(1, 8);
            self.panel(self.selected(), height, world, &axis, &mut area);
        } else {
            let n_panels = (room / (n_members + 1)).max(1);
            let window = self.measure.window(CHARTS.len(), n_panels);
            for measure in &CHARTS[window] {
                self.panel(*measure, 1, world, &axis, &mut area);
            }
        }
        Self::event_line(world, &axis, &mut area);
        self.time_line(world, &axis, &mut area);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::{Colours, ThemeName};

    /// Zero is drawn but a gap is not, and a tall chart fills from the bottom.
    #[test]
    fn blocks() {
        let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
        let at = |figure, level| block(figure, 100.0, level, 2, &look);
        assert_eq!([at(None, 0), at(Some(0.0), 0), at(Some(0.0), 1)], [" ", "▁", " "]);
        assert_eq!([at(Some(50.0), 0), at(Some(50.0), 1)], ["█", " "]);
        assert_eq!([at(Some(100.0), 0), at(Some(100.0), 1)], ["█", "█"]);
    }

    #[test]
    fn scales_are_round() {
        assert_eq!([0.0, 0.9, 3.0, 19.0, 840.0].map(round_up), [1.0, 1.0, 5.0, 20.0, 1000.0]);
    }
}
