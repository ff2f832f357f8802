//! Names the panes of the load screen, and defines the table that each one shows.

use crate::widgets::{Column, Row};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Pane {
    #[default]
    Methods,
    Prefixes,
    Clients,
    Slowest,
    Members,
}

impl Pane {
    /// In the order in which the Tab key moves through them.
    pub const ALL: [Self; 5] =
        [Self::Methods, Self::Prefixes, Self::Clients, Self::Slowest, Self::Members];

    pub fn title(self) -> &'static str {
        match self {
            Self::Methods => "METHODS",
            Self::Prefixes => "PREFIXES",
            Self::Clients => "CLIENTS",
            Self::Slowest => "SLOWEST",
            Self::Members => "MEMBERS",
        }
    }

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
