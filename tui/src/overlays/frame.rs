//! The frame of a dialog: position, border, title and scrolling.

use ratatui::buffer::{Buffer, CellWidth};
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Clear, Widget};

use crate::style::{Appearance, Area, Symbols, wrap, wrap_line};
use crate::widgets::Scroll;

/// Wider text is hard to read.
const WIDTH_MAX: u16 = 118;

/// Rows that stay visible around a dialog: the header and its rule above, and the footer below.
const LINES_ABOVE: u16 = 2;
const LINES_BELOW: u16 = 1;

/// The width available for a dialog's text.
pub fn text_width(screen: Rect, preferred: u16) -> usize {
    usize::from(width(screen, preferred).saturating_sub(4))
}

fn width(screen: Rect, preferred: u16) -> u16 {
    let preferred = preferred.min(WIDTH_MAX);
    // Thin strips of the screen beside a dialog would only be clutter.
    if screen.width < preferred + 8 { screen.width } else { preferred }
}

pub struct Dialog<'a> {
    /// The title in its border.
    pub title: &'a str,
    /// The body. Long lines wrap, and it scrolls if it does not fit.
    pub lines: &'a [Line<'static>],
    /// A last line that is always visible.
    pub footer: Option<Line<'static>>,
    pub scroll: &'a Scroll,
    /// A line that must stay visible. Without one, the body scrolls freely.
    pub selected: Option<usize>,
    /// The preferred width.
    pub width: u16,
}

impl Dialog<'_> {
    /// Draws the dialog centred, and dims the screen behind it.
    pub fn draw(self, look: &Appearance, buffer: &mut Buffer) {
        let whole = buffer.area;
        let width = width(whole, self.width);
        let wrapped = |line| wrap_line(line, text_width(whole, self.width), &look.symbols);
        let lines: Vec<Line<'_>> = self.lines.iter().flat_map(wrapped).collect();
        let footer: Vec<Line<'_>> = self
            .footer
            .iter()
            .flat_map(|line| [vec![Line::default()], wrapped(line)])
            .flatten()
            .collect();
        let count = |lines: &[Line<'_>]| u16::try_from(lines.len()).unwrap_or(u16::MAX);
        let (n_lines, footer_lines) = (count(&lines), count(&footer).min(whole.height / 2));
        let most = whole.height.saturating_sub(LINES_ABOVE + LINES_BELOW);
        let height = n_lines.saturating_add(2 + footer_lines).min(most);
        // A third of the spare rows go above the dialog.
        let top = whole.y + LINES_ABOVE + (most - height) / 3;
        let rect = Rect { x: whole.x + (whole.width - width) / 2, y: top, width, height };
        let room = usize::from(height.saturating_sub(2 + footer_lines));
        let window = match self.selected {
            Some(at) => {
                let n_through = self.lines.iter().take(at + 1).flat_map(wrapped).count();
                self.scroll.window_at(n_through.saturating_sub(1), lines.len(), room)
            }
            None => self.scroll.text_window(lines.len(), room),
        };
        let more = if lines.len() > room {
            format!(" {} to {} of {} ", window.start + 1, window.end, lines.len())
        } else {
            String::new()
        };
        let behind = Rect { y: whole.y + LINES_ABOVE, height: most, ..whole };
        buffer.set_style(behind, look.theme.behind);
        Clear.render(rect, buffer);
        // A wide character that reaches under the left border would be drawn instead of the border.
        for y in rect.top()..rect.bottom() {
            let left = rect.x.checked_sub(1).and_then(|x| buffer.cell_mut((x, y)));
            if let Some(cell) = left.filter(|cell| cell.symbol().cell_width() > 1) {
                cell.reset();
            }
        }
        Block::bordered()
            .border_set(look.symbols.border)
            .border_style(look.theme.key)
            .title(Span::styled(
                format!(" {} ", look.symbols.displayed(self.title)),
                look.theme.title,
            ))
            .title_bottom(Span::styled(more, look.theme.key))
            .render(rect, buffer);
        let inner = Rect {
            x: rect.x + 2,
            y: rect.y + 1,
            width: width.saturating_sub(4),
            height: height.saturating_sub(2),
        };
        let mut area = Area::new(buffer, inner, &look.symbols);
        lines[window].iter().chain(&footer).for_each(|line| area.line(line));
    }
}

pub fn field(label: &str, value: Span<'static>, look: &Appearance) -> Line<'static> {
    Line::from(vec![Span::styled(format!("{label:<19}"), look.theme.quiet), value])
}

pub fn paragraph(text: &str, width: usize, style: Style, symbols: &Symbols) -> Vec<Line<'static>> {
    wrap(text, width, symbols).into_iter().map(|line| Line::styled(line, style)).collect()
}
