//! The top of the load screen: the worst load finding with its fix, and the totals.

use quorate_cluster::findings::{Rule, Severity, Topic, what_fills_the_database};
use quorate_observe::LeaseLoad;
use ratatui::text::{Line, Span};

use super::cells::{Format, Reading};
use super::metrics_tables as metrics;
use super::scope::{RULES, Scope};
use crate::app::World;
use crate::style::{Appearance, clip, wrap};

/// Related totals, each with its label.
pub struct Group {
    pub title: &'static str,
    pub readings: Vec<(Reading, &'static str)>,
}

pub fn groups(scope: Scope<'_>) -> [Group; 6] {
    let bytes = |rate| Format::BytesPerSecond.of(rate);
    let leases = |value: fn(LeaseLoad) -> f64| {
        Format::PerSecond.of(scope.max(|load| load.leases.map(value)))
    };
    let failed = Format::PerSecond.of(scope.sum(|load| load.failed_proposals_per_second));
    let failed = failed.above(0.0, Severity::Warning);
    let to_peers = bytes(scope.sum(|load| Some(load.peer_sent_bytes_per_second)));
    let applied = Format::PerSecond.of(scope.max(|load| load.writes_per_second));
    let applied = applied.rated(scope.severity(Rule::WriteStorm));
    let stored = bytes(scope.max(|load| load.written_bytes_per_second));
    let granted = leases(|leases| leases.granted_per_second).rated(scope.severity(Rule::LeaseLeak));
    let group = |title, readings: &[_]| Group { title, readings: readings.to_vec() };
    [
        group(
            "REQUESTS",
            &[(metrics::requests(scope), "total"), (metrics::errors(scope), "failed")],
        ),
        group("SENT", &[(metrics::sent(scope), "to clients"), (to_peers, "to peers")]),
        group("WRITES", &[(applied, "applied"), (stored, "stored")]),
        group(
            "WATCHERS",
            &[
                (metrics::watchers(scope), "open"),
                (metrics::slow_watchers(scope), "slow"),
                (metrics::pending_events(scope), "events queued"),
            ],
        ),
        group("PROPOSALS", &[(metrics::pending_proposals(scope), "pending"), (failed, "failed")]),
        group(
            "LEASES",
            &[
                (granted, "granted"),
                (leases(|leases| leases.ended_per_second), "ended"),
                (leases(|leases| leases.renewed_per_second), "renewed"),
            ],
        ),
    ]
}

impl Group {
    /// One line per value.
    pub fn lines(&self, look: &Appearance) -> impl Iterator<Item = Line<'static>> {
        self.readings.iter().map(|(reading, label)| {
            Line::from(vec![
                reading.span(look),
                Span::styled(format!(" {label}"), look.theme.quiet),
            ])
        })
    }

    /// The title and as many values as fit in `width`.
    pub fn line(&self, width: usize, look: &Appearance) -> Line<'static> {
        let mut line = Line::from(Span::styled(format!("{:<9}", self.title), look.theme.title));
        for (at, part) in self.lines(look).enumerate() {
            let separator = if at == 0 { " " } else { ", " };
            if line.width() + separator.len() + part.width() <= width {
                line.push_span(Span::styled(separator, look.theme.quiet));
                line.extend(part.spans);
            }
        }
        line
    }
}

/// What fills the database, while a finding reports that it is full or nearly so.
pub fn full_database(width: usize, world: &World) -> Option<Line<'static>> {
    let look = &world.look;
    let mut findings = world.report.findings.iter();
    let found =
        findings.find(|it| it.rule == Rule::Quota || it.topic == Some(Topic::FullDatabase))?;
    let state = if found.rule == Rule::Quota { "nearly full" } else { "full" };
    let (sign, style) = look.severity_sign(found.severity);
    let text = format!("{sign} database {state}: {}", what_fills_the_database(&world.cluster)?);
    Some(Line::from(Span::styled(clip(&text, width, look.symbols.cut), style)))
}

/// The worst load finding and its advice, or nothing.
pub fn finding(width: usize, world: &World) -> Vec<Line<'static>> {
    let look = &world.look;
    let mut findings = world.report.findings.iter().filter(|finding| RULES.contains(&finding.rule));
    let Some(worst) = findings.next() else { return Vec::new() };
    let more = match findings.count() {
        0 => String::new(),
        more => format!("  and {more} more"),
    };
    let (sign, style) = look.severity_sign(worst.severity);
    let title = format!("{sign} {}", worst.title);
    let title = clip(&title, width.saturating_sub(more.len()), look.symbols.cut);
    let mut lines =
        vec![Line::from(vec![Span::styled(title, style), Span::styled(more, look.theme.quiet)])];
    for (at, text) in
        wrap(&worst.advice, width.saturating_sub(4), &look.symbols).into_iter().enumerate()
    {
        let arrow = if at == 0 { look.symbols.advice } else { "" };
        lines.push(Line::styled(format!("  {arrow:<1} {text}"), look.theme.text));
    }
    lines
}
