//! Formats the numbers on the load screen with their units, and colours them by severity.

use std::time::Duration;

use quorate_cluster::findings::Severity;
use ratatui::text::Span;

use crate::style::{Appearance, bytes, count, milliseconds, percent, rate};
use crate::widgets::{Cell, Row};

#[derive(Debug, Clone, Copy)]
pub enum Format {
    Count,
    PerSecond,
    Bytes,
    BytesPerSecond,
    Seconds,
    Share,
}

/// A value that may be unknown, and its severity.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    format: Format,
    value: Option<f64>,
    severity: Option<Severity>,
}

impl Format {
    pub fn of(self, value: impl Into<Option<f64>>) -> Reading {
        Reading { format: self, value: value.into(), severity: None }
    }
}

impl Reading {
    /// Keeps the worse of the current and the given severity.
    pub fn rated(self, severity: Option<Severity>) -> Self {
        Self { severity: self.severity.into_iter().chain(severity).min(), ..self }
    }

    /// Applies `severity` if the value exceeds `limit`.
    pub fn above(self, limit: f64, severity: Severity) -> Self {
        self.rated(self.value.filter(|value| *value > limit).map(|_| severity))
    }

    pub fn text(self, look: &Appearance) -> String {
        let Some(value) = self.value else { return look.symbols.unknown.into() };
        match self.format {
            Format::Count => count(value.round() as u64),
            Format::PerSecond => format!("{}/s", rate(value)),
            Format::Bytes => bytes(value as u64),
            Format::BytesPerSecond => format!("{}/s", bytes(value as u64)),
            Format::Seconds => milliseconds(Duration::try_from_secs_f64(value).unwrap_or_default()),
            Format::Share => percent(value),
        }
    }

    /// The value for use outside a table, preceded by the symbol of its severity.
    pub fn span(self, look: &Appearance) -> Span<'static> {
        let text = self.text(look);
        match self.severity {
            Some(severity) => {
                let (sign, style) = look.severity_sign(severity);
                Span::styled(format!("{sign} {text}"), style)
            }
            None => Span::styled(text, look.theme.strong),
        }
    }

    fn cell(self, look: &Appearance) -> Cell {
        let is_idle = self.value.is_none_or(|value| value == 0.0);
        let plain = if is_idle { look.theme.quiet } else { look.theme.text };
        let style = self.severity.map_or(plain, |severity| look.severity_sign(severity).1);
        Cell { number: self.value, ..Cell::text(self.text(look), style) }
    }
}

/// A table row of a name, values and further text. Its symbol is that of the worst value.
pub fn row(name: String, readings: &[Reading], texts: &[String], look: &Appearance) -> Row {
    let worst = readings.iter().filter_map(|reading| reading.severity).min();
    let sign = worst.map(|worst| look.severity_sign(worst));
    let mut cells = vec![Cell::text(&name, look.theme.text)];
    cells.extend(readings.iter().map(|reading| reading.cell(look)));
    cells.extend(texts.iter().map(|text| Cell::text(text, look.theme.quiet)));
    Row { id: name, sign, cells }
}
