//! The measurements of one server at one size, and the table that compares them.

use std::fmt::Write as _;
use std::time::Duration;

/// Named measurements, in the order taken.
#[derive(Default)]
pub struct Measurements(Vec<(&'static str, String)>);

impl Measurements {
    /// Records a measurement, and prints it as progress.
    pub fn note(&mut self, what: &'static str, value: String) {
        eprintln!("bench:   {what}: {value}");
        self.0.push((what, value));
    }

    pub fn seconds(&mut self, what: &'static str, took: Duration) {
        self.note(what, format!("{:.1}", took.as_secs_f64()));
    }

    pub fn millis(&mut self, what: &'static str, micros: u64) {
        self.note(what, format!("{:.1}", micros as f64 / 1e3));
    }

    pub fn megabytes(&mut self, what: &'static str, bytes: u64) {
        self.note(what, format!("{:.0}", bytes as f64 / 1e6));
    }
}

/// One server at one size.
pub struct Column<'a> {
    pub server: &'a str,
    pub size: u64,
    pub measurements: Measurements,
}

/// A Markdown table for the docs.
pub fn table(what: &str, columns: &[Column<'_>]) -> String {
    let mut out = format!("\n| {what} |");
    for column in columns {
        let _ = write!(out, " {}, {} |", column.size, column.server);
    }
    out += "\n|---|";
    out += &"---|".repeat(columns.len());
    let rows = columns.first().map_or(&[][..], |column| &column.measurements.0);
    for (name, _) in rows {
        let _ = write!(out, "\n| {name} |");
        for column in columns {
            let found = column.measurements.0.iter().find(|(other, _)| other == name);
            let _ = write!(out, " {} |", found.map_or("-", |(_, value)| value));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_values_are_shown_as_dashes() {
        let (mut full, mut less) = (Measurements::default(), Measurements::default());
        full.seconds("start", Duration::from_millis(1500));
        full.megabytes("memory", 2_000_000);
        less.megabytes("memory", 3_000_000);
        let columns = [("a", full), ("b", less)];
        let columns =
            columns.map(|(server, measurements)| Column { server, size: 10, measurements });
        let lines = [
            "| keys | 10, a | 10, b |",
            "|---|---|---|",
            "| start | 1.5 | - |",
            "| memory | 2 | 3 |",
        ];
        assert_eq!(table("keys", &columns).trim(), lines.join("\n"));
    }
}
