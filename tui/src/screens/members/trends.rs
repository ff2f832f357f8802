//! The overview's charts: the load, and the two latencies that explain most slow clusters.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;

use quorate_cluster::model::Measure;

use crate::app::World;
use crate::screens::charts::{MeasureChart, filled_span};
use crate::style::{Unit, rate};
use crate::widgets::{Panel, Plot, Shape, TimeAxis, Trace, grid, split_left};

const CHART_WIDTH_MIN: u16 = 48;
/// From this height on, the latency charts are stacked beside the load chart.
const STACKED_HEIGHT_MIN: u16 = 18;

const LATENCIES: [Measure; 2] = [Measure::Fsync, Measure::Read];

pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect) {
    let n_columns = (rect.width / CHART_WIDTH_MIN).clamp(1, 3);
    let mut cells: Vec<Rect> = if n_columns > 1 && rect.height >= STACKED_HEIGHT_MIN {
        let (left, right) = split_left(rect, rect.width / 2);
        std::iter::once(left).chain(grid(right, 1, 2)).collect()
    } else {
        grid(rect, n_columns, if rect.height >= STACKED_HEIGHT_MIN { 2 } else { 1 }).collect()
    };
    let span = filled_span(world);
    draw_load(span, world, buffer, cells.remove(0));
    for (measure, cell) in LATENCIES.into_iter().zip(cells) {
        MeasureChart::new(measure, span).draw(world, buffer, cell);
    }
}

fn draw_load(span: Duration, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (look, theme) = (&world.look, &world.look.theme);
    let time = TimeAxis::new(world, span, rect.width);
    // Every member applies every put, so the cluster's rate is the highest one, not the sum.
    let mut samples = vec![None; time.n_samples];
    for member in &world.cluster.members {
        let own =
            world.timeline.series().columns(Measure::Puts, member.id, time.range, time.n_samples);
        for (highest, value) in samples.iter_mut().zip(own) {
            *highest = highest.iter().copied().chain(value).reduce(f64::max);
        }
    }
    let now = world.cluster.puts_per_second.known().map(|puts| format!("{}/s", rate(*puts)));
    let puts = Trace {
        name: Span::styled("puts", theme.text),
        value: Span::styled(now.unwrap_or_else(|| look.symbols.unknown.into()), theme.strong),
        samples,
        shape: Shape::Area,
        style: theme.key,
        is_on_top: false,
    };
    let (panel, unit) = (Panel::new("WRITES", look), Unit::PerSecond);
    Plot { panel, time, unit, traces: vec![puts], limit: None, cursor: None }
        .draw(world, buffer, rect);
}
