//! Sparklines of recent load and latency, shown on tall terminals.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use jiff::Timestamp;
use quorate_cluster::model::Measure;

use crate::app::World;
use crate::style::{Align, Appearance, Area, measure_text};

pub const LINES: u16 = 5;
/// Shorter terminals keep their rows for the findings.
pub const SCREEN_HEIGHT_MIN: u16 = 30;

const CHART_LEFT: usize = 12;
const VALUES_WIDTH: usize = 28;

pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect) {
    let look = &world.look;
    let mut area = Area::new(buffer, rect, &look.symbols);
    area.cell(1, 40, Align::Left, "TREND", look.theme.quiet);
    let right = area.width().saturating_sub(VALUES_WIDTH + 1);
    area.cell(right, 13, Align::Right, "NOW", look.theme.quiet);
    area.cell(right + 15, 13, Align::Right, "MAX", look.theme.quiet);
    area.skip();
    row("writes", Measure::Puts, world, &mut area);
    row("read", Measure::Read, world, &mut area);
    row("fsync p99", Measure::Fsync, world, &mut area);
}

fn row(label: &str, measure: Measure, world: &World, area: &mut Area<'_>) {
    let (look, theme) = (&world.look, &world.look.theme);
    let width = area.width().saturating_sub(CHART_LEFT + VALUES_WIDTH + 3);
    let samples = highest_of_all(world, measure, width);
    let highest = samples.iter().flatten().copied().fold(0.0, f64::max);
    area.cell(1, CHART_LEFT - 2, Align::Left, label, theme.text);
    let chart: String = samples.iter().map(|sample| level(*sample, highest, look)).collect();
    area.cell(CHART_LEFT, width, Align::Right, &chart, theme.info);
    let right = area.width().saturating_sub(VALUES_WIDTH + 1);
    let now = world.cluster.members.iter().filter_map(|member| measure.of(member)).reduce(f64::max);
    let unknown = || look.symbols.unknown.to_owned();
    let shown =
        |value: Option<f64>| value.map_or_else(unknown, |figure| measure_text(measure, figure));
    area.cell(right, 13, Align::Right, &shown(now), theme.strong);
    let highest = samples.iter().any(Option::is_some).then_some(highest);
    area.cell(right + 15, 13, Align::Right, &shown(highest), theme.quiet);
    area.skip();
}

/// One column per recent round, with the maximum over all members.
fn highest_of_all(world: &World, measure: Measure, width: usize) -> Vec<Option<f64>> {
    let interval = world.interval.max(Duration::from_millis(250));
    let width_ms = interval.as_millis() as i64;
    // Align to whole rounds, so that older columns do not shift while the newest is polled.
    let end = (world.cluster.at.as_millisecond() / width_ms + 1) * width_ms;
    let time = |ms| Timestamp::from_millisecond(ms).unwrap_or(world.cluster.at);
    let span = (time(end - width_ms * width as i64), time(end));
    let mut all = vec![None; width];
    for member in &world.cluster.members {
        let columns = world.timeline.series().columns(measure, member.id, span, width);
        for (highest, figure) in all.iter_mut().zip(columns) {
            *highest = match (*highest, figure) {
                (Some(a), Some(b)) => Some(f64::max(a, b)),
                (a, b) => a.or(b),
            };
        }
    }
    all
}

/// The symbol for one sample: blank if it is unknown, and the lowest level for zero.
fn level(sample: Option<f64>, highest: f64, look: &Appearance) -> &'static str {
    let levels = &look.symbols.levels;
    let Some(value) = sample else { return " " };
    if highest <= 0.0 {
        return levels[0];
    }
    let step = (value / highest * (levels.len() - 1) as f64).round();
    levels[(step as usize).min(levels.len() - 1)]
}
