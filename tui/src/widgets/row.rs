//! List rows as data, so that drawing, filtering, sorting, copying and exporting all agree.

use ratatui::style::Style;

use super::List;
use crate::style::{Align, count};

#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    pub text: String,
    pub style: Style,
    /// The sort key. Without one, the cell sorts as text.
    pub number: Option<f64>,
}

impl Cell {
    pub fn text(text: impl Into<String>, style: Style) -> Self {
        Self { text: text.into(), style, number: None }
    }

    pub fn number(number: f64, text: impl Into<String>, style: Style) -> Self {
        Self { number: Some(number), ..Self::text(text, style) }
    }

    pub fn count(number: u64, style: Style) -> Self {
        Self::number(number as f64, count(number), style)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// A stable ID, which keeps the row selected as other rows come and go.
    pub id: String,
    /// The symbol before the row, and its style.
    pub sign: Option<(&'static str, Style)>,
    /// One cell per column.
    pub cells: Vec<Cell>,
}

impl Row {
    /// A row without a symbol.
    pub fn new(id: String, cells: Vec<Cell>) -> Self {
        Self { id, sign: None, cells }
    }

    /// The row as text: what a filter searches and `C` copies.
    pub fn text(&self) -> String {
        let cells: Vec<&str> = self.cells.iter().map(|cell| cell.text.as_str()).collect();
        cells.join("  ")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    pub heading: &'static str,
    /// The width, or the minimum width of a growing column.
    pub width: usize,
    pub align: Align,
    /// Whether it expands into the remaining space.
    pub is_growing: bool,
    /// On narrow terminals, columns with a higher rank are dropped first.
    pub rank: u8,
    /// Whether long text keeps its end too. Keys often differ only there.
    pub is_cut_in_middle: bool,
}

impl Column {
    /// A left-aligned text column.
    pub const fn text(heading: &'static str, width: usize, rank: u8) -> Self {
        Self {
            heading,
            width,
            align: Align::Left,
            is_growing: false,
            rank,
            is_cut_in_middle: false,
        }
    }

    /// A right-aligned numeric column.
    pub const fn numeric(heading: &'static str, width: usize, rank: u8) -> Self {
        Self { align: Align::Right, ..Self::text(heading, width, rank) }
    }

    /// A text column that expands into the remaining space.
    pub const fn growing(heading: &'static str, width: usize) -> Self {
        Self { is_growing: true, ..Self::text(heading, width, 0) }
    }

    /// A growing column of whole keys.
    pub const fn keys(heading: &'static str, width: usize) -> Self {
        Self { is_cut_in_middle: true, ..Self::growing(heading, width) }
    }
}

/// A screen's content as a table, for export and copy.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listing {
    pub title: String,
    pub headings: Vec<String>,
    pub rows: Vec<Row>,
    /// The index of the selected row.
    pub at: Option<usize>,
}

impl Listing {
    /// The rows that a list shows, in its order.
    pub fn of(title: &str, columns: &[Column], rows: &[Row], list: &List) -> Self {
        let shown = list.shown(rows);
        Self {
            title: title.into(),
            headings: columns.iter().map(|column| column.heading.to_owned()).collect(),
            at: Some(list.at(&shown)),
            rows: shown.into_iter().cloned().collect(),
        }
    }
}
