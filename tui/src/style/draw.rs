//! Drawing helpers shared by the screens: aligned cells, lines and the highlighted row.

use std::path::Path;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::{Appearance, Symbols, Theme, clip, printable, wrap_line};

/// Horizontal alignment within a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// A part of the screen that is filled line by line from the top.
pub struct Area<'a> {
    buffer: &'a mut Buffer,
    rect: Rect,
    /// The current line, counted from the top of `rect`.
    line: u16,
    symbols: &'a Symbols,
}

impl<'a> Area<'a> {
    /// Begins at the top of `rect`.
    pub fn new(buffer: &'a mut Buffer, rect: Rect, symbols: &'a Symbols) -> Self {
        let rect = rect.intersection(buffer.area);
        Self { buffer, rect, line: 0, symbols }
    }

    pub fn width(&self) -> usize {
        usize::from(self.rect.width)
    }

    pub fn lines_left(&self) -> usize {
        usize::from(self.rect.height.saturating_sub(self.line))
    }

    /// Advances to the next line.
    pub fn skip(&mut self) {
        self.line = self.line.saturating_add(1);
    }

    /// Writes a line of spans, truncated to fit, and advances.
    pub fn line(&mut self, line: &Line<'_>) {
        self.spans(0, line);
        self.skip();
    }

    /// Writes text into a cell of the current line, at column `x` and `width` wide. Does not advance.
    pub fn cell(&mut self, x: usize, width: usize, align: Align, text: &str, style: Style) {
        if self.lines_left() == 0 || x >= self.width() {
            return;
        }
        let width = width.min(self.width() - x);
        let text = clip(&self.symbols.displayed(text), width, self.symbols.cut);
        let indent = match align {
            Align::Left => 0,
            Align::Right => width.saturating_sub(text.width()),
        };
        let left = self.rect.x + u16::try_from(x + indent).unwrap_or(u16::MAX);
        // Reset the previous style, so that a marker on a dim horizontal line is not dim.
        let style = Style::reset().patch(style);
        self.buffer.set_stringn(left, self.rect.y + self.line, text, width, style);
    }

    /// Writes spans at column `x` of the current line. Does not advance.
    pub fn spans(&mut self, x: usize, line: &Line<'_>) {
        if self.lines_left() > 0 && x < self.width() {
            let left = self.rect.x + u16::try_from(x).unwrap_or(u16::MAX);
            let width = self.rect.width - (left - self.rect.x);
            let line = self.symbols.displayed_line(line);
            self.buffer.set_line(left, self.rect.y + self.line, &line, width);
        }
    }

    /// Writes a message from column `x`, on as many lines as it needs, and advances past them.
    pub fn message(&mut self, x: usize, line: &Line<'_>) {
        for part in wrap_line(line, self.width().saturating_sub(x + 1), self.symbols) {
            self.spans(x, &part);
            self.skip();
        }
    }

    /// The screen position of the start of the current line.
    pub fn position(&self) -> (u16, u16) {
        (self.rect.x, self.rect.y.saturating_add(self.line))
    }

    /// The area below the lines used.
    pub fn rest(&self) -> Rect {
        let used = self.line.min(self.rect.height);
        Rect { y: self.rect.y + used, height: self.rect.height - used, ..self.rect }
    }

    /// Marks what has been drawn on the current line as the selected row. The first and last columns are margins.
    pub fn highlight(&mut self, theme: &Theme) {
        if self.lines_left() > 0 {
            for x in self.rect.left() + 1..self.rect.right().saturating_sub(1) {
                let cell = &mut self.buffer[(x, self.rect.y + self.line)];
                cell.set_style(theme.highlighted(cell.style()));
            }
        }
    }
}

/// Like [`Area::highlight`], for a line that is drawn later. It is padded to `width`.
pub fn highlighted<'a>(mut line: Line<'a>, width: usize, look: &Appearance) -> Line<'a> {
    let padding = width.saturating_sub(look.symbols.displayed_line(&line).width());
    line.push_span(" ".repeat(padding));
    for span in &mut line.spans {
        span.style = look.theme.highlighted(span.style);
    }
    line
}

/// Joins items with dots. Those that do not fit in `width` are dropped whole.
pub fn joined(
    items: impl IntoIterator<Item = Span<'static>>,
    width: usize,
    look: &Appearance,
) -> Line<'static> {
    let dot = Span::styled(format!(" {} ", look.symbols.dot), look.theme.quiet);
    let mut line = Line::default();
    for item in items.into_iter().filter(|item| item.width() > 0) {
        let item = Span::styled(look.symbols.displayed(&item.content).into_owned(), item.style);
        let separator = (!line.spans.is_empty()).then(|| dot.clone());
        if line.width() + separator.as_ref().map_or(0, Span::width) + item.width() <= width {
            line.extend(separator.into_iter().chain([item]));
        }
    }
    line
}

/// A bar that is `cells` wide, and filled to `part` between 0 and 1.
pub fn progress_bar(part: f64, cells: usize, symbols: &Symbols) -> String {
    let filled = ((part * cells as f64).round() as usize).min(cells);
    symbols.bar_used.repeat(filled) + &symbols.bar_rest.repeat(cells - filled)
}

/// A path that is safe to draw. Backslashes stay single.
pub fn printable_path(path: &Path) -> String {
    printable(path.as_os_str().as_encoded_bytes()).replace(r"\\", r"\")
}

/// The name of the keys under a prefix.
pub fn prefix_name(prefix: &[u8]) -> String {
    if prefix.is_empty() { "all keys".to_owned() } else { printable(prefix) }
}
