//! The frame of a dialog: position, border, title and scrolling.

use std::cell::Cell;

use ratatui::buffer::{Buffer, CellWidth};
use ratatui::layout::{Position, Rect};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Clear, Widget};

use crate::app::World;
use crate::style::{Appearance, Area, Symbols, clip, wrap, wrap_line};
use crate::widgets::{Input, Scroll};

/// The button that starts a footer.
pub const CANCEL: &str = "[ Cancel ]   ";

/// The heading of the column that says how an action is confirmed.
pub const CONFIRMATION_HEADING: &str = " CONFIRMATION ";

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

#[derive(Default)]
pub struct Dialog<'a> {
    title: &'a str,
    /// The body. Long lines wrap.
    lines: &'a [Line<'static>],
    /// The preferred width.
    width: u16,
    footer: Option<Line<'static>>,
    scroll: Option<&'a Scroll>,
    selected: Option<usize>,
    heading: Option<&'static str>,
    cursor: Option<&'a Cell<Option<Position>>>,
}

impl<'a> Dialog<'a> {
    pub fn new(title: &'a str, lines: &'a [Line<'static>], width: u16) -> Self {
        Self { title, lines, width, ..Self::default() }
    }

    /// Names the body's last column, in the top border.
    pub fn heading(self, heading: Option<&'static str>) -> Self {
        Self { heading, ..self }
    }

    /// Puts the terminal's cursor on the caret, if the footer ends with one.
    pub fn with_cursor(self, world: &'a World) -> Self {
        Self { cursor: Some(&world.cursor), ..self }
    }

    /// Adds a last line that is always visible.
    pub fn footer(self, footer: impl Into<Line<'static>>) -> Self {
        Self { footer: Some(footer.into()), ..self }
    }

    /// Lets the body scroll as text.
    pub fn scrolled(self, scroll: &'a Scroll) -> Self {
        Self { scroll: Some(scroll), ..self }
    }

    /// Lets the body scroll as a list, whose selected line stays visible.
    pub fn selecting(self, scroll: &'a Scroll) -> Self {
        Self { selected: Some(scroll.at), ..self.scrolled(scroll) }
    }

    /// Draws the dialog centred, and dims the screen behind it.
    pub fn draw(self, look: &Appearance, buffer: &mut Buffer) {
        let whole = buffer.area;
        let width = width(whole, self.width);
        let wrapped = |line| wrap_line(line, text_width(whole, self.width), &look.symbols);
        let lines: Vec<Line<'_>> = self.lines.iter().flat_map(wrapped).collect();
        let footer = self.footer.iter().flat_map(|line| [vec![Line::default()], wrapped(line)]);
        let footer: Vec<Line<'_>> = footer.flatten().collect();
        let count = |lines: &[Line<'_>]| u16::try_from(lines.len()).unwrap_or(u16::MAX);
        let (n_lines, footer_lines) = (count(&lines), count(&footer).min(whole.height / 2));
        let height_max = whole.height.saturating_sub(LINES_ABOVE + LINES_BELOW);
        let height = n_lines.saturating_add(2 + footer_lines).min(height_max);
        // A third of the spare rows go above the dialog.
        let top = whole.y + LINES_ABOVE + (height_max - height) / 3;
        let rect = Rect { x: whole.x + (whole.width - width) / 2, y: top, width, height };
        let room = usize::from(height.saturating_sub(2 + footer_lines));
        let at_top = Scroll::default();
        let scroll = self.scroll.unwrap_or(&at_top);
        let window = match self.selected {
            Some(at) => {
                let n_through_selected = self.lines.iter().take(at + 1).flat_map(wrapped).count();
                scroll.window_at(n_through_selected.saturating_sub(1), lines.len(), room)
            }
            None => scroll.text_window(lines.len(), room),
        };
        let position = if lines.len() > room {
            format!(" {} to {} of {} ", window.start + 1, window.end, lines.len())
        } else {
            String::new()
        };
        let behind = Rect { y: whole.y + LINES_ABOVE, height: height_max, ..whole };
        buffer.set_style(behind, look.theme.behind);
        Clear.render(rect, buffer);
        // A wide character that reaches under the left border would be drawn instead of the border.
        for y in rect.top()..rect.bottom() {
            let left = rect.x.checked_sub(1).and_then(|x| buffer.cell_mut((x, y)));
            if let Some(cell) = left.filter(|cell| cell.symbol().cell_width() > 1) {
                cell.reset();
            }
        }
        self.border(position, width, look).render(rect, buffer);
        let inner = Rect {
            x: rect.x + 2,
            y: rect.y + 1,
            width: width.saturating_sub(4),
            height: height.saturating_sub(2),
        };
        let mut area = Area::new(buffer, inner, &look.symbols);
        lines[window].iter().chain(&footer).for_each(|line| area.line(line));
        if let Some((cursor, last)) = self.cursor.zip(footer.last())
            && last.spans.last().is_some_and(|span| span.content == look.symbols.caret)
        {
            let x = inner.x + u16::try_from(last.width() - 1).unwrap_or(0);
            cursor.set(Some(Position::new(x, inner.bottom() - 1)));
        }
    }

    fn border(&self, position: String, width: u16, look: &Appearance) -> Block<'static> {
        let mut block = Block::bordered()
            .border_set(look.symbols.border)
            .border_style(look.theme.key)
            .title_bottom(Span::styled(position, look.theme.key));
        let mut title = look.symbols.displayed(self.title).into_owned();
        if let Some(heading) = self.heading {
            let room = usize::from(width).saturating_sub(heading.len() + 5);
            title = clip(&title, room, look.symbols.cut);
            block = block.title(Line::styled(heading, look.theme.key).right_aligned());
        }
        block.title(Span::styled(format!(" {title} "), look.theme.title))
    }
}

/// The footer of a dialog that is confirmed with `y` or, if it has an `input`, by typing the
/// cluster's name.
pub fn confirmation(input: Option<&Input>, world: &World) -> Vec<Span<'static>> {
    let theme = &world.look.theme;
    let cancel = Span::styled(CANCEL, theme.button);
    let Some(input) = input else {
        return vec![cancel, Span::styled("y", theme.key), Span::styled(" confirm", theme.text)];
    };
    vec![
        cancel,
        Span::styled(format!("type {} to confirm: ", world.name()), theme.text),
        Span::styled(input.text().to_owned(), theme.strong),
        Span::styled(world.look.symbols.caret, theme.key),
    ]
}

/// A line with a label column and a value.
pub fn field(label: &str, value: Span<'static>, look: &Appearance) -> Line<'static> {
    Line::from(vec![Span::styled(format!("{label:<19}"), look.theme.quiet), value])
}

pub fn paragraph(text: &str, width: usize, style: Style, symbols: &Symbols) -> Vec<Line<'static>> {
    wrap(text, width, symbols).into_iter().map(|line| Line::styled(line, style)).collect()
}
