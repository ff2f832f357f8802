//! The overview's charts: the load, and the two latencies that explain most slow clusters.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;

use quorate_observe::{ClusterSnapshot, Measure};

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

/// Draws the total request rate of all members. Falls back to the put rate if there are no request metrics, as in a
/// recording made by an older release.
fn draw_load(span: Duration, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (look, theme) = (&world.look, &world.look.theme);
    let time = TimeAxis::new(world, span, rect.width);
    let requests = combined(Measure::Requests, |sum, value| sum + value, time, world);
    let (title, name, value, samples) = if requests.iter().any(Option::is_some) {
        ("REQUESTS", "all members", request_rate(&world.cluster), requests)
    } else {
        let now = world.cluster.puts_per_second.known().map(|puts| format!("{}/s", rate(*puts)));
        // Every member applies every put, so the cluster's rate is the highest one, not the sum.
        ("WRITES", "puts", now, combined(Measure::Puts, f64::max, time, world))
    };
    let traces = vec![Trace {
        name: Span::styled(name, theme.text),
        value: Span::styled(value.unwrap_or_else(|| look.symbols.unknown.into()), theme.strong),
        samples,
        shape: Shape::Area,
        style: theme.key,
        is_on_top: false,
    }];
    let (panel, unit) = (Panel::new(title, look), Unit::PerSecond);
    Plot { panel, time, unit, traces, limit: None, cursor: None }.draw(world, buffer, rect);
}

/// Combines the members' samples. A sample is a gap only if no member has it.
fn combined(
    measure: Measure,
    combine: fn(f64, f64) -> f64,
    time: TimeAxis,
    world: &World,
) -> Vec<Option<f64>> {
    let mut samples = vec![None; time.n_samples];
    for member in &world.cluster.members {
        let own = world.timeline.series().columns(measure, member.id, time.range, time.n_samples);
        for (all, value) in samples.iter_mut().zip(own) {
            *all = all.iter().copied().chain(value).reduce(combine);
        }
    }
    samples
}

/// The requests per second to all members. It is marked as a lower bound if a living member's rate is unknown.
pub fn request_rate(cluster: &ClusterSnapshot) -> Option<String> {
    let living = || cluster.members.iter().filter(|member| member.state.is_alive());
    let sum = living().filter_map(|member| Measure::Requests.of(member)).reduce(|a, b| a + b)?;
    let is_partial = living().any(|member| member.load.known().is_none());
    Some(format!("{}{}/s", if is_partial { ">=" } else { "" }, rate(sum)))
}
