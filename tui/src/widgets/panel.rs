//! A bordered panel with text in its top and bottom borders.

use ratatui::buffer::Buffer;
use ratatui::layout::{Margin, Rect};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Widget};

use crate::style::{Align, Appearance, Area};

/// The columns of a border that text cannot use: a corner, a line and a space at each end.
const BORDER_ENDS: usize = 6;

#[derive(Debug, Default)]
pub struct Panel {
    /// At the top left.
    pub title: Line<'static>,
    /// At the top right. Omitted if it does not fit beside the title.
    pub note: Line<'static>,
    /// At the bottom left.
    pub footer: Line<'static>,
    pub border: Style,
}

impl Panel {
    pub fn new(title: impl Into<String>, look: &Appearance) -> Self {
        let title = Span::styled(title.into(), look.theme.title).into();
        Self { title, border: look.theme.quiet, ..Self::default() }
    }

    /// The width available for text in the border of a panel that is `width` wide.
    pub fn text_width(width: u16) -> usize {
        usize::from(width).saturating_sub(BORDER_ENDS)
    }

    /// The rows between the borders. The columns include the side borders, which take the place of a screen's margins.
    pub fn rows(rect: Rect) -> Rect {
        rect.inner(Margin::new(0, 1))
    }

    /// The area inside the borders, with a margin on both sides.
    pub fn inner(rect: Rect) -> Rect {
        rect.inner(Margin::new(2, 1))
    }

    /// Draws the panel, and returns the area for a list or text that brings its own margins.
    pub fn around<'a>(&self, look: &'a Appearance, buffer: &'a mut Buffer, rect: Rect) -> Area<'a> {
        self.draw(look, buffer, rect);
        Area::new(buffer, rect.inner(Margin::new(1, 1)), &look.symbols)
    }

    /// Highlights the border if the panel has the keyboard focus.
    pub fn focused(self, has_focus: bool, look: &Appearance) -> Self {
        Self { border: if has_focus { look.theme.key } else { self.border }, ..self }
    }

    pub fn draw(&self, look: &Appearance, buffer: &mut Buffer, rect: Rect) {
        if rect.height < 2 {
            return;
        }
        let block = Block::bordered().border_set(look.symbols.border).border_style(self.border);
        block.render(rect, buffer);
        let room = Self::text_width(rect.width);
        let mut top = Area::new(buffer, rect, &look.symbols);
        let [title, note, footer] =
            [&self.title, &self.note, &self.footer].map(|line| look.symbols.displayed_line(line));
        label(&title, 2, room, &mut top);
        if title.width() + note.width() + 3 <= room {
            label(&note, room + 2 - note.width(), room, &mut top);
        }
        let last_row = Rect { y: rect.bottom() - 1, height: 1, ..rect };
        label(&footer, 2, room, &mut Area::new(buffer, last_row, &look.symbols));
    }
}

/// Writes at most `room` columns of text over a border, with a space on each side.
fn label(line: &Line<'_>, x: usize, room: usize, area: &mut Area<'_>) {
    let width = line.width().min(room);
    if width == 0 {
        return;
    }
    area.cell(x, width + 2, Align::Left, &" ".repeat(width + 2), Style::new());
    let mut used = 0;
    for span in &line.spans {
        area.cell(x + 1 + used, width.saturating_sub(used), Align::Left, &span.content, span.style);
        used += span.width();
    }
}
