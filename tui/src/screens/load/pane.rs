//! Names the panes of the load screen, and defines the table that each one shows.

use crate::widgets::{Column, Row};

/// In the order in which the Tab key moves through them. A pane is displayed as its title.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, strum::Display, strum::VariantArray)]
#[strum(serialize_all = "UPPERCASE")]
pub enum Pane {
    #[default]
    Methods,
    Prefixes,
    Clients,
    Slowest,
    Members,
}

impl Pane {
    /// Whether the pane needs the statistics of the top (heaviest) requests, which only Quorate members report.
    pub fn needs_top(self) -> bool {
        matches!(self, Self::Clients | Self::Slowest)
    }
}

#[derive(Debug, Default)]
pub struct Table {
    pub columns: &'static [Column],
    pub rows: Vec<Row>,
    /// What the table covers, and what it leaves out.
    pub caption: String,
    /// Shown instead of the table if there are no rows.
    pub why_empty: String,
}
