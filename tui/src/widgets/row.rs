//! The rows of a list as data, so that drawing, filter, order, copy and export say the same.

use ratatui::style::Style;

use crate::style::Align;

/// One figure or word of a row.
#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    /// As shown.
    pub text: String,
    /// Its meaning.
    pub style: Style,
    /// What it is ordered by; text is ordered as text.
    pub number: Option<f64>,
}

impl Cell {
    /// A word.
    pub fn text(text: impl Into<String>, style: Style) -> Self {
        Self { text: text.into(), style, number: None }
    }

    /// A figure.
    pub fn number(number: f64, text: impl Into<String>, style: Style) -> Self {
        Self { text: text.into(), style, number: Some(number) }
    }
}

/// One row.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// What the row is about; it stays selected when rows come and go.
    pub id: String,
    /// The sign before the row and its style.
    pub sign: Option<(&'static str, Style)>,
    /// The figures, as many as there are columns.
    pub cells: Vec<Cell>,
}

impl Row {
    /// The row as text: what a filter searches and `C` copies.
    pub fn text(&self) -> String {
        let cells: Vec<&str> = self.cells.iter().map(|cell| cell.text.as_str()).collect();
        cells.join("  ")
    }
}

/// One column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    /// Its heading.
    pub heading: &'static str,
    /// Its width; a growing column has at least this.
    pub width: usize,
    /// Words keep left, figures right.
    pub align: Align,
    /// Whether it takes the room that is left.
    pub is_growing: bool,
    /// When it is too narrow, columns with a lower rank stay.
    pub rank: u8,
}

impl Column {
    /// A column of words.
    pub const fn words(heading: &'static str, width: usize, rank: u8) -> Self {
        Self { heading, width, align: Align::Left, is_growing: false, rank }
    }

    /// A column of figures.
    pub const fn figures(heading: &'static str, width: usize, rank: u8) -> Self {
        Self { heading, width, align: Align::Right, is_growing: false, rank }
    }

    /// A column of words that takes the room that is left.
    pub const fn growing(heading: &'static str, width: usize) -> Self {
        Self { heading, width, align: Align::Left, is_growing: true, rank: 0 }
    }
}

/// What a screen shows, as a table for export, copy and programs.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listing {
    /// What it is.
    pub title: String,
    /// The headings.
    pub headings: Vec<String>,
    /// The rows shown.
    pub rows: Vec<Row>,
    /// The selected one.
    pub at: Option<usize>,
}
