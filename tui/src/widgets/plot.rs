//! A time series chart in a panel: labelled axes, event markers, a cursor and a legend. Missing data is a gap, never 0.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use ratatui::symbols::Marker;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Axis, Chart, Dataset, GraphType, Widget};

use super::Panel;
use crate::app::World;
use crate::style::{Align, Appearance, Area, Unit};

/// The width of the tick labels. It is fixed, so that the chart does not move when its scale changes.
const TICK_WIDTH: usize = 7;
/// The columns of a panel before the data: border, margin, tick label, space and axis.
const DATA_LEFT: u16 = TICK_WIDTH as u16 + 4;
const DATA_RIGHT: u16 = 2;
/// A braille character is two dots wide.
const DOTS_PER_COLUMN: i64 = 2;
/// The width of `03:12:07`.
const CLOCK_WIDTH: usize = 8;

/// The time range of a chart, divided into equal steps with one sample each.
#[derive(Debug, Clone, Copy)]
pub struct TimeAxis {
    pub range: (Timestamp, Timestamp),
    pub n_samples: usize,
}

impl TimeAxis {
    /// The `span` before the displayed snapshot, for a panel that is `width` wide.
    pub fn new(world: &World, span: Duration, width: u16) -> Self {
        let span = span.as_millis() as i64;
        let n_dots = i64::from(width.saturating_sub(DATA_LEFT + DATA_RIGHT)) * DOTS_PER_COLUMN;
        let n_samples = n_dots.min(span / (world.interval.as_millis() as i64).max(1)).max(2);
        let step = (span / n_samples).max(1);
        // Align to whole steps, so that older samples keep their values while the newest one fills.
        let end = (world.cluster.at.as_millisecond() / step + 1) * step;
        let time = |ms| Timestamp::from_millisecond(ms).unwrap_or(world.cluster.at);
        Self { range: (time(end - step * n_samples), time(end)), n_samples: n_samples as usize }
    }

    /// The column of a point in time, or `None` if it is out of range.
    fn column(&self, at: Timestamp, width: usize) -> Option<usize> {
        let (from, to) = self.range;
        let share = || at.duration_since(from).div_duration_f64(to.duration_since(from));
        (from..to).contains(&at).then(|| (share() * width as f64) as usize)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Line,
    /// Filled down to zero.
    Area,
}

/// One series of a chart.
#[derive(Debug)]
pub struct Trace {
    pub name: Span<'static>,
    /// The value that the legend shows.
    pub value: Span<'static>,
    /// One sample per step of the time axis.
    pub samples: Vec<Option<f64>>,
    pub shape: Shape,
    pub style: Style,
    /// Whether it is drawn over the other traces.
    pub is_on_top: bool,
}

#[derive(Debug)]
pub struct Plot {
    /// The frame. The legend replaces its footer.
    pub panel: Panel,
    pub time: TimeAxis,
    pub unit: Unit,
    pub traces: Vec<Trace>,
    /// A threshold, which is drawn as a dotted line and is always within the scale.
    pub limit: Option<f64>,
    pub cursor: Option<Timestamp>,
}

impl Plot {
    /// The height below which a chart is not worth drawing.
    pub const HEIGHT_MIN: u16 = 7;

    pub fn draw(mut self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let look = &world.look;
        let mut legend = self.legend(rect, look);
        self.panel.footer = legend.pop().unwrap_or_default();
        self.panel.draw(look, buffer, rect);
        // The last line of the legend is in the border. The others take rows from the data.
        let n_legend_rows = legend.len() as u16;
        for (line, y) in legend.iter().zip(rect.bottom().saturating_sub(n_legend_rows + 1)..) {
            let row = Rect { y, height: 1, ..Panel::inner(rect) };
            Area::new(buffer, row, &look.symbols).spans(1, line);
        }
        let data = Rect {
            x: rect.x + DATA_LEFT,
            y: rect.y + 1,
            width: rect.width.saturating_sub(DATA_LEFT + DATA_RIGHT),
            // The borders, the time axis and its labels.
            height: rect.height.saturating_sub(4 + n_legend_rows),
        };
        if data.is_empty() {
            return;
        }
        let samples = self.traces.iter().flat_map(|trace| &trace.samples);
        let Some(highest) = samples.flatten().copied().reduce(f64::max) else {
            let middle = Rect { y: rect.y + rect.height / 2, height: 1, ..Panel::inner(rect) };
            Line::styled("no data", look.theme.quiet).centered().render(middle, buffer);
            return;
        };
        let top = self.unit.scale_top(highest.max(self.limit.unwrap_or(0.0)));
        self.draw_value_axis(top, look, buffer, data);
        self.draw_time_axis(world, buffer, data);
        let canvas = Canvas { rect: data, top, look };
        if let Some(limit) = self.limit {
            canvas.dotted_line(limit, buffer);
        }
        if let Some(x) = self.cursor.and_then(|at| self.time.column(at, data.width.into())) {
            let mut area = Area::new(buffer, data, &look.symbols);
            for _ in 0..data.height {
                area.cell(x, 1, Align::Left, look.symbols.cursor, look.theme.key);
                area.skip();
            }
        }
        canvas.traces(&self.traces, buffer);
    }

    /// The symbol that stands for a trace in a legend.
    pub fn swatch(index: usize, look: &Appearance) -> char {
        if look.symbols.is_utf8 { '━' } else { ascii_marker(index) }
    }

    /// How many names of this width go on each line of a wrapped legend. `None` if the chart has too few rows for that.
    pub fn names_per_line(n_names: usize, name_width: usize, rect: Rect) -> Option<usize> {
        // Each name has a swatch and a space before it, and all but the last have a gap of 2 columns after it.
        let per_line = (Panel::text_width(rect.width) + 2) / (name_width + 4);
        let n_spare_rows = usize::from(rect.height.saturating_sub(Self::HEIGHT_MIN) / 2);
        (per_line > 0 && n_names <= per_line * (n_spare_rows + 1)).then_some(per_line)
    }

    /// The traces with their values. Where that does not fit, the values are dropped, and then most spaces. If that
    /// does not fit either, the legend wraps.
    fn legend(&self, rect: Rect, look: &Appearance) -> Vec<Line<'static>> {
        let line = |traces: &[(usize, &Trace)], has_values: bool, space: &str| {
            let mut line = Line::default();
            for &(index, trace) in traces {
                let gap = if line.spans.is_empty() { String::new() } else { format!(" {space}") };
                let swatch = Self::swatch(index, look);
                line.push_span(Span::styled(format!("{gap}{swatch}{space}"), trace.style));
                line.push_span(trace.name.clone());
                if has_values {
                    line.extend([Span::raw(" "), trace.value.clone()]);
                }
            }
            line
        };
        let all = Vec::from_iter(self.traces.iter().enumerate());
        let forms = [(true, " "), (false, " "), (false, "")].into_iter();
        let mut lines = forms.map(|(has_values, space)| line(&all, has_values, space));
        if let Some(fitting) = lines.find(|line| line.width() <= Panel::text_width(rect.width)) {
            return vec![fitting];
        }
        let name_width = self.traces.iter().map(|trace| trace.name.width()).max().unwrap_or(0);
        match Self::names_per_line(all.len(), name_width, rect) {
            Some(n_names) => all.chunks(n_names).map(|traces| line(traces, false, " ")).collect(),
            None => vec![line(&all, false, "")],
        }
    }

    fn draw_value_axis(&self, top: f64, look: &Appearance, buffer: &mut Buffer, data: Rect) {
        let (symbols, quiet) = (&look.symbols, look.theme.quiet);
        let width = TICK_WIDTH as u16 + 2;
        let mut area = Area::new(buffer, Rect { x: data.x - width, width, ..data }, symbols);
        let n_rows = usize::from(data.height);
        let n_steps = match n_rows {
            0..3 => 1,
            3..12 => 2,
            _ => 4,
        };
        for row in 0..n_rows {
            let step = (0..=n_steps).find(|step| (step * n_rows / n_steps).min(n_rows - 1) == row);
            if let Some(step) = step {
                let tick = self.unit.tick(top * (n_steps - step) as f64 / n_steps as f64);
                area.cell(0, TICK_WIDTH, Align::Right, &tick, quiet);
            }
            let axis = if step.is_some() { symbols.tick } else { symbols.border.vertical_left };
            area.cell(TICK_WIDTH + 1, 1, Align::Left, axis, quiet);
            area.skip();
        }
    }

    /// Draws the axis with a marker for each event, and the times below it.
    fn draw_time_axis(&self, world: &World, buffer: &mut Buffer, data: Rect) {
        let (look, symbols, quiet) = (&world.look, &world.look.symbols, world.look.theme.quiet);
        let rect = Rect { x: data.x - 1, y: data.bottom(), width: data.width + 1, height: 2 };
        let mut area = Area::new(buffer, rect, symbols);
        let width = usize::from(data.width);
        area.line(&Line::styled(symbols.origin.to_owned() + &symbols.rule.repeat(width), quiet));
        let (from, to) = self.time.range;
        let n_steps = [4, 2].into_iter().find(|n| width >= n * 2 * CLOCK_WIDTH).unwrap_or(1);
        for step in 0..=n_steps {
            let at = from + to.duration_since(from) * step as i32 / n_steps as i32;
            let centred = (1 + step * width / n_steps).saturating_sub(CLOCK_WIDTH / 2);
            let x = centred.min((width + 1).saturating_sub(CLOCK_WIDTH));
            area.cell(x, CLOCK_WIDTH, Align::Left, &world.clock(at.min(world.cluster.at)), quiet);
        }
        let mut markers: Vec<_> = (world.timeline.markers())
            .filter_map(|(at, weight)| Some((weight, self.time.column(at, width)?)))
            .collect();
        // The most severe event is drawn last, so that it wins a shared column.
        markers.sort_unstable();
        let mut area = Area::new(buffer, rect, symbols);
        for (weight, x) in markers {
            let (sign, style) = look.event_sign(weight);
            area.cell(1 + x, 1, Align::Left, sign, style);
        }
    }
}

/// Without braille, a trace is drawn with a digit or letter: its position in the legend, from 1.
fn ascii_marker(index: usize) -> char {
    char::from_digit(index as u32 + 1, 36).unwrap_or('*')
}

/// The area inside the axes.
struct Canvas<'a> {
    rect: Rect,
    /// The value at the top edge.
    top: f64,
    look: &'a Appearance,
}

/// Points that are drawn in one style. `x` goes from 0 to 1.
struct Stroke {
    /// No line joins two runs.
    runs: Vec<Vec<(f64, f64)>>,
    graph_type: GraphType,
    /// The marker for terminals without UTF-8.
    ascii: char,
    style: Style,
}

impl Stroke {
    fn of(index: usize, trace: &Trace) -> Self {
        let last = trace.samples.len().saturating_sub(1).max(1) as f64;
        let samples = trace.samples.iter().enumerate();
        let points = Vec::from_iter(samples.map(|(at, value)| Some((at as f64 / last, (*value)?))));
        let runs = points.split(Option::is_none).filter(|run| !run.is_empty());
        Self {
            runs: runs.map(|run| run.iter().flatten().copied().collect()).collect(),
            graph_type: match trace.shape {
                Shape::Line => GraphType::Line,
                Shape::Area => GraphType::Area,
            },
            ascii: ascii_marker(index),
            style: trace.style,
        }
    }
}

impl Canvas<'_> {
    fn traces(&self, traces: &[Trace], buffer: &mut Buffer) {
        let mut ordered = Vec::from_iter(traces.iter().enumerate());
        ordered.sort_by_key(|(_, trace)| trace.is_on_top);
        let strokes = ordered.into_iter().map(|(index, trace)| Stroke::of(index, trace));
        self.paint(&Vec::from_iter(strokes), buffer);
    }

    fn dotted_line(&self, value: f64, buffer: &mut Buffer) {
        let last = i64::from(self.rect.width) * DOTS_PER_COLUMN - 1;
        let dots = Stroke {
            runs: vec![(0..=last).step_by(4).map(|x| (x as f64 / last as f64, value)).collect()],
            graph_type: GraphType::Scatter,
            ascii: '.',
            style: self.look.theme.quiet,
        };
        self.paint(&[dots], buffer);
    }

    /// Renders the strokes off screen and copies their cells, because a [`Chart`] applies only a colour, and the plain
    /// theme has only modifiers. Off screen, a cell's colour is the index of the last stroke that crosses it.
    fn paint(&self, strokes: &[Stroke], buffer: &mut Buffer) {
        let is_utf8 = self.look.symbols.is_utf8;
        let datasets = (0..=u8::MAX).zip(strokes).flat_map(|(index, stroke)| {
            let marker = if is_utf8 { Marker::Braille } else { Marker::Custom(stroke.ascii) };
            stroke.runs.iter().map(move |run| {
                let dataset = Dataset::default().data(run).graph_type(stroke.graph_type);
                dataset.marker(marker).style(Color::Indexed(index))
            })
        });
        let mut layer = Buffer::empty(self.rect);
        Chart::new(datasets.collect())
            .x_axis(Axis::default().bounds([0.0, 1.0]))
            .y_axis(Axis::default().bounds([0.0, self.top]))
            .render(self.rect, &mut layer);
        for (position, drawn) in self.rect.positions().zip(layer.content()) {
            if let Color::Indexed(index) = drawn.fg
                && let Some(stroke) = strokes.get(usize::from(index))
                && let Some(cell) = buffer.cell_mut(position)
            {
                cell.set_symbol(drawn.symbol()).set_style(Style::reset().patch(stroke.style));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ratatui::style::Modifier;

    use super::*;
    use crate::style::{Colours, ThemeName};

    fn line(samples: &[Option<f64>]) -> Trace {
        Trace {
            name: Span::default(),
            value: Span::default(),
            samples: samples.to_vec(),
            shape: Shape::Line,
            style: Style::new(),
            is_on_top: false,
        }
    }

    fn drawn(width: u16, traces: &[Trace]) -> Buffer {
        let look = Appearance::new(ThemeName::Plain, Colours::Sixteen, false);
        let rect = Rect::new(0, 0, width, 2);
        let mut buffer = Buffer::empty(rect);
        Canvas { rect, top: 8.0, look: &look }.traces(traces, &mut buffer);
        buffer
    }

    /// Zero is drawn on the bottom row, and a missing sample is not drawn at all.
    #[test]
    fn a_gap_is_not_zero() {
        let trace = line(&[Some(0.0), Some(0.0), None, None, None, Some(8.0), Some(8.0)]);
        assert_eq!(Vec::from_iter(crate::once::rows(&drawn(7, &[trace]))), ["     11", "11"]);
    }

    #[test]
    fn a_shared_cell_has_the_marker_and_style_of_the_trace_on_top() {
        let on_top =
            Trace { style: Style::new().bold(), is_on_top: true, ..line(&[Some(8.0), None]) };
        let buffer = drawn(2, &[on_top, line(&[Some(8.0), Some(8.0)])]);
        let cell = |x| &buffer[(x, 0)];
        assert_eq!(
            [0, 1].map(cell).map(|cell| (cell.symbol(), cell.fg, cell.modifier)),
            [("1", Color::Reset, Modifier::BOLD), ("2", Color::Reset, Modifier::empty())]
        );
    }
}
