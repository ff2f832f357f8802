//! The column layout of the member table. It depends only on names and the terminal width, not on rapidly changing
//! values, so the table does not jitter.

use quorate_observe::{Measure, MemberSnapshot};
use strum::VariantArray;
use unicode_width::UnicodeWidthStr;

use crate::style::{Align, Symbols, count};

/// The columns of the table, in display order. A column is displayed as its heading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::VariantArray)]
#[strum(serialize_all = "UPPERCASE")]
pub enum Column {
    /// The name, or the ID if the member has none.
    #[strum(serialize = "MEMBER")]
    Name,
    /// The role, or the member's problem.
    State,
    Id,
    Version,
    Term,
    Index,
    Lag,
    /// A bar of used, allocated and remaining space, and the percentage of the quota.
    Database,
    /// Bytes in use.
    #[strum(serialize = "IN USE")]
    InUse,
    /// The size of the database file.
    Size,
    /// The backend quota.
    Quota,
    Alarms,
    /// Fsync p99.
    Fsync,
    #[strum(serialize = "RTT")]
    RoundTrip,
    /// Duration of a linearizable read.
    Read,
    Endpoint,
}

/// A column with its position.
#[derive(Debug, Clone, Copy)]
pub struct Placed {
    pub column: Column,
    pub x: usize,
    pub width: usize,
}

/// Columns by importance. On narrow terminals the last are dropped first.
const BY_IMPORTANCE: [Column; 16] = [
    Column::Name,
    Column::State,
    Column::Database,
    Column::Lag,
    Column::RoundTrip,
    Column::Fsync,
    Column::Version,
    Column::Index,
    Column::Term,
    Column::Alarms,
    Column::Size,
    Column::Quota,
    Column::InUse,
    Column::Id,
    Column::Endpoint,
    Column::Read,
];

/// How many of the most important columns are kept at the expense of long names.
const N_ESSENTIAL: usize = 6;

/// Where the first column starts, after the margin, the selection marker and the health symbol.
pub const LEFT: usize = 5;
/// Room for `unreachable` and `never started`.
pub const STATE_WIDTH: usize = 13;
const GAP: usize = 2;
const BAR_MAX: usize = 24;

impl Column {
    /// The metric of a column whose values are rated.
    pub fn measure(self) -> Option<Measure> {
        match self {
            Self::Lag => Some(Measure::Lag),
            Self::Fsync => Some(Measure::Fsync),
            Self::Read => Some(Measure::Read),
            _ => None,
        }
    }

    /// Text is left-aligned and numbers are right-aligned.
    pub fn align(self) -> Align {
        match self {
            Self::Term
            | Self::Index
            | Self::Lag
            | Self::InUse
            | Self::Size
            | Self::Quota
            | Self::Fsync
            | Self::RoundTrip
            | Self::Read => Align::Right,
            Self::Name
            | Self::State
            | Self::Id
            | Self::Version
            | Self::Database
            | Self::Alarms
            | Self::Endpoint => Align::Left,
        }
    }

    fn width(self, members: &[MemberSnapshot], screen_width: usize, symbols: &Symbols) -> usize {
        let longest = |text: fn(&MemberSnapshot) -> String, at_least: usize, at_most: usize| {
            let widths = members.iter().map(|member| symbols.displayed(&text(member)).width());
            widths.max().unwrap_or(0).clamp(at_least, at_most)
        };
        match self {
            // Names may take what the essential columns leave. Longer ones are shortened so that they stay distinct.
            Self::Name => {
                let others = BY_IMPORTANCE[1..N_ESSENTIAL].iter();
                let taken: usize =
                    others.map(|column| column.width(members, screen_width, symbols) + GAP).sum();
                let room = screen_width.saturating_sub(LEFT + 1 + taken);
                longest(MemberSnapshot::label, 6, room.max(screen_width / 4).max(12))
            }
            Self::State if screen_width < 99 => STATE_WIDTH - 2,
            Self::State => STATE_WIDTH,
            Self::Id => 16,
            Self::Version => longest(|m| m.version.last().cloned().unwrap_or_default(), 7, 14),
            Self::Term => 5,
            Self::Index => longest(widest_index, 10, 14),
            Self::Lag => 5,
            Self::Database if screen_width < 99 => 9,
            Self::Database => 15,
            Self::Alarms => 8,
            Self::InUse | Self::Size | Self::Quota => 8,
            Self::Fsync | Self::RoundTrip | Self::Read => 6,
            Self::Endpoint => longest(|m| m.endpoint.clone().unwrap_or_default(), 8, 34),
        }
    }
}

/// The applied index with the stale marker. The table shifts when the index gains a digit, which is rare.
fn widest_index(member: &MemberSnapshot) -> String {
    member.applied_index.last().map(|index| format!("~{}", count(*index))).unwrap_or_default()
}

/// Lays out the columns that fit in `width`.
pub fn place(members: &[MemberSnapshot], width: usize, symbols: &Symbols) -> Vec<Placed> {
    let room = width.saturating_sub(LEFT + 1);
    let mut used = 0;
    let mut chosen: Vec<Column> = Vec::new();
    for column in BY_IMPORTANCE {
        let more = column.width(members, width, symbols) + if chosen.is_empty() { 0 } else { GAP };
        if used + more > room {
            break;
        }
        used += more;
        chosen.push(column);
    }
    let mut spare = room - used;
    let mut x = LEFT;
    let mut placed = Vec::with_capacity(chosen.len());
    for column in Column::VARIANTS.iter().copied().filter(|column| chosen.contains(column)) {
        let mut width = column.width(members, width, symbols);
        if column == Column::Database {
            let more = spare.min(BAR_MAX - width);
            width += more;
            spare -= more;
        }
        placed.push(Placed { column, x, width });
        x += width + GAP;
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples;

    /// The essential columns fit in 80 characters and all fit in 200, and none overflows.
    #[test]
    fn columns_fit() {
        let members = samples::healthy().members;
        for width in 60..=220 {
            let placed = place(&members, width, &Symbols::UTF8);
            let last = placed.last().unwrap();
            assert!(last.x + last.width < width, "{width}: {placed:?}");
        }
        let at = |width| {
            place(&members, width, &Symbols::UTF8).iter().map(|p| p.column).collect::<Vec<_>>()
        };
        for column in [Column::Database, Column::Lag, Column::Fsync, Column::RoundTrip] {
            assert!(at(80).contains(&column), "{column:?} is missing at 80 columns");
        }
        assert_eq!(at(200), Column::VARIANTS);
    }
}
