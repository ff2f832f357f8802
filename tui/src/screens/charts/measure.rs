//! The chart of one metric, with a line per member.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use quorate_cluster::findings::limits;
use quorate_observe::{Measure, MemberId, MemberSnapshot};

use crate::app::World;
use crate::screens::members::{percentile_window, rated};
use crate::style::{
    bytes, distinct, highlighted, measure_text, measure_title, measure_unit, milliseconds,
    short_age,
};
use crate::widgets::{Panel, Plot, Shape, TimeAxis, Trace};

/// Database growth is only shown after observing it for this long.
const GROWTH_WINDOW_MIN: Duration = Duration::from_mins(2);

/// The time range for a chart that cannot be zoomed. It starts at 1 minute, and grows to 2 and then 5 minutes once the
/// dashboard has polled for that long, so that the data fills the chart. It always covers at least 30 polls.
pub fn filled_span(world: &World) -> Duration {
    let observed =
        world.interval.saturating_mul(world.cluster.round.try_into().unwrap_or(u32::MAX));
    let longer = [5, 2].map(Duration::from_mins).into_iter().find(|span| *span <= observed);
    // A slow polling interval needs a longer range to make a line.
    longer.unwrap_or(Duration::from_mins(1)).max(world.interval * 30)
}

pub struct MeasureChart {
    pub measure: Measure,
    pub span: Duration,
    /// `None` shows all members.
    pub only: Option<MemberId>,
    /// The time range under the cursor. The legend shows its values instead of the current ones.
    pub cursor: Option<(Timestamp, Timestamp)>,
    pub is_selected: bool,
}

impl MeasureChart {
    pub fn new(measure: Measure, span: Duration) -> Self {
        Self { measure, span, only: None, cursor: None, is_selected: false }
    }

    pub fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut panel = Panel::new(measure_title(self.measure), look);
        if self.is_selected {
            let marker = Span::styled(format!("{} ", look.symbols.selected), theme.title);
            panel.title.spans.insert(0, marker);
            panel.title = highlighted(panel.title, 0, look);
            panel.border = theme.key;
        }
        let (limit, mut notes) = self.limit_and_notes(world);
        let room = Panel::text_width(rect.width).saturating_sub(panel.title.width() + 3);
        let dot = format!(" {} ", look.symbols.dot);
        while Line::raw(notes.join(&dot)).width() > room {
            notes.pop();
        }
        panel.note = Span::styled(notes.join(&dot), theme.quiet).into();
        let time = TimeAxis::new(world, self.span, rect.width);
        let traces = self.traces(world, time, rect);
        let cursor = self.cursor.map(|(from, to)| from + to.duration_since(from) / 2);
        let unit = measure_unit(self.measure);
        Plot { panel, time, unit, traces, limit, cursor }.draw(world, buffer, rect);
    }

    fn traces(&self, world: &World, time: TimeAxis, rect: Rect) -> Vec<Trace> {
        let (look, theme) = (&world.look, &world.look.theme);
        let members = &world.cluster.members;
        let n_shown = if self.only.is_some() { 1 } else { members.len().max(1) };
        let names: Vec<_> = members.iter().map(|m| (m.label(), m.id.to_string())).collect();
        let whole = world.name_width();
        let share = (Panel::text_width(rect.width) + 1) / n_shown;
        // In the tightest one-line legend, a name needs 2 more columns. Shortened names keep the usual spaces.
        let has_room = whole + 2 <= share || Plot::names_per_line(n_shown, whole, rect).is_some();
        let name_width = share.saturating_sub(4).max(if has_room { whole } else { 0 }).max(4);
        let names = distinct(&names, name_width, &look.symbols);
        let selected = world.selected().map(|member| member.id);
        let series = world.timeline.series();
        let trace = |(index, (member, name)): (usize, (&MemberSnapshot, String))| {
            let is_selected = Some(member.id) == selected;
            Trace {
                name: Span::styled(name, if is_selected { theme.strong } else { theme.text }),
                value: self.value(member, world),
                samples: series.columns(self.measure, member.id, time.range, time.n_samples),
                shape: if n_shown == 1 { Shape::Area } else { Shape::Line },
                style: theme.series(index, is_selected),
                is_on_top: is_selected,
            }
        };
        let all = members.iter().zip(names).enumerate();
        all.filter(|(_, (member, _))| self.only.is_none_or(|id| id == member.id))
            .map(trace)
            .collect()
    }

    /// The member's value at the cursor, or else its current one.
    fn value(&self, member: &MemberSnapshot, world: &World) -> Span<'static> {
        let Some(range) = self.cursor else { return rated(self.measure, member, world) };
        let value = world.timeline.series().highest(self.measure, member.id, range);
        let text = value.map(|value| measure_text(self.measure, value));
        let look = &world.look;
        Span::styled(text.unwrap_or_else(|| look.symbols.unknown.into()), look.theme.key)
    }

    /// The threshold to draw, and the notes for the top border, most important first.
    fn limit_and_notes(&self, world: &World) -> (Option<f64>, Vec<String>) {
        let percentile = |target: Duration| {
            let window = percentile_window(world.cluster.members.iter());
            let notes = window.into_iter().chain([format!("target {}", milliseconds(target))]);
            (Some(target.as_secs_f64()), notes.collect())
        };
        let note = |text: &str| (None, vec![text.to_owned()]);
        match self.measure {
            Measure::Fsync => percentile(limits::FSYNC_GOOD),
            Measure::Commit => percentile(limits::COMMIT_GOOD),
            Measure::DbSize => database_notes(world),
            Measure::Read => note("linearizable, from here"),
            Measure::RoundTrip => note("from here"),
            Measure::Lag => note("entries behind the leader"),
            Measure::Puts => note("puts applied"),
            _ => (None, Vec::new()),
        }
    }
}

/// The smallest quota, which is the first to stop writes, and the estimated time until a database is full.
fn database_notes(world: &World) -> (Option<f64>, Vec<String>) {
    let members = &world.cluster.members;
    let Some(&quota) = members.iter().filter_map(|member| member.db_quota.last()).min() else {
        return (None, vec!["quota unknown".into()]);
    };
    let mut notes = vec![format!("quota {}", bytes(quota))];
    // Each member's growth in bytes per second, and the bytes left in its quota.
    let growing = members.iter().filter_map(|member| {
        let slope =
            world.timeline.series().growth(Measure::DbSize, member.id, GROWTH_WINDOW_MIN)?;
        Some((slope, member.db_quota.last()?.checked_sub(*member.db_size.last()?)?))
    });
    // Report the fastest-growing member, if it grows by at least 1 KiB per hour.
    if let Some((slope, free)) = growing.max_by(|a, b| a.0.total_cmp(&b.0))
        && slope * 3600.0 >= 1024.0
    {
        let time_to_full =
            Duration::try_from_secs_f64(free as f64 / slope).unwrap_or(Duration::MAX);
        if time_to_full < Duration::from_hours(24 * 365) {
            notes.push(format!("full in about {}", short_age(time_to_full)));
        }
        notes.push(format!("grows {}/h", bytes((slope * 3600.0) as u64)));
    }
    (Some(quota as f64), notes)
}
