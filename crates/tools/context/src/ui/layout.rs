//! The terminal's size, wrapped paragraphs and plain tables.

use quorate_advice::text::is_printable;
use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

use super::streams::Ui;

const WIDTH_MAX: usize = 100;

impl Ui {
    /// The columns and rows of standard output, if it is a terminal that has a size.
    pub fn size(&self) -> Option<(u16, u16)> {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
        (size.ws_col > 0).then_some((size.ws_col, size.ws_row))
    }

    /// The width for prose: the terminal's, and at most 100 columns.
    pub fn width(&self) -> usize {
        self.size().map_or(WIDTH_MAX, |(columns, _)| usize::from(columns).min(WIDTH_MAX))
    }

    /// [`wrap_at`] with the terminal's width.
    pub fn wrap(&self, label: &str, text: &str) -> String {
        wrap_at(self.width(), label, text)
    }

    pub fn table<const N: usize>(&self, header: [&str; N], rows: &[[String; N]]) {
        self.write(table(&header, rows));
    }
}

/// Wraps a paragraph, and ends it with a newline. Further lines are indented as far as `label` reaches.
/// A word is never split, so paths and URLs can be copied.
pub fn wrap_at(width: usize, label: &str, text: &str) -> String {
    let mut words = Vec::from_iter(text.split_whitespace()).join(" ");
    words.retain(is_printable);
    let indent = label.width();
    let options = Options::new(width.saturating_sub(indent))
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(&words, options);
    format!("{label}{}\n", lines.join(&format!("\n{:indent$}", "")))
}

/// Formats rows under a header, with two spaces between the columns.
pub fn table(header: &[impl AsRef<str>], rows: &[impl AsRef<[String]>]) -> String {
    let header = Vec::from_iter(header.iter().map(|title| title.as_ref().to_owned()));
    let lines = std::iter::once(header.as_slice()).chain(rows.iter().map(AsRef::as_ref));
    let mut widths = vec![0; header.len()];
    for cells in lines.clone() {
        for (width, cell) in widths.iter_mut().zip(cells) {
            *width = cell.width().max(*width);
        }
    }
    let mut text = String::new();
    for cells in lines {
        let pad =
            |(cell, width): (&String, &usize)| cell.clone() + &" ".repeat(width - cell.width());
        text += Vec::from_iter(cells.iter().zip(&widths).map(pad)).join("  ").trim_end();
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aligns_columns() {
        let rows = [["a", "bbbb"], ["cccc", "d"], ["键", "e"]].map(|row| row.map(String::from));
        assert_eq!(table(&["X", "Y"], &rows), "X     Y\na     bbbb\ncccc  d\n键    e\n");
    }

    #[test]
    fn wraps_between_words_under_the_label() {
        let path = "p-".repeat(60);
        assert_eq!(
            wrap_at(100, "To  ", &format!("a b {path} \x1bc")),
            format!("To  a b\n    {path}\n    c\n")
        );
        assert_eq!(wrap_at(7, "To  ", "a b c"), "To  a b\n    c\n");
        assert_eq!(wrap_at(100, "To  ", ""), "To  \n");
    }
}
