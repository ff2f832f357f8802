//! A scroll position. The viewport follows the position and moves as little as possible.

use std::cell::Cell;
use std::ops::Range;

use crate::keymap::Action;

/// The position, and the viewport last drawn around it.
#[derive(Debug, Clone, Default)]
pub struct Scroll {
    /// The selected line of a list, or the first visible line of a text.
    pub at: usize,
    /// The first visible line, updated during drawing.
    top: Cell<usize>,
    /// In lines. A page is one line less.
    height: Cell<usize>,
    /// The length of the text as it was last drawn, after wrapping.
    n_drawn: Cell<usize>,
}

/// The page size before the first draw.
const PAGE_LINES: usize = 10;

impl Scroll {
    /// Handles a movement key. Returns `false` for any other key.
    pub fn handle_action(&mut self, action: Action, n_lines: usize) -> bool {
        let last = n_lines.saturating_sub(1);
        let page = match self.height.get() {
            0 => PAGE_LINES,
            height => height.saturating_sub(1).max(1),
        };
        self.at = match action {
            Action::Up => self.at.saturating_sub(1),
            Action::Down => (self.at + 1).min(last),
            Action::PageUp => self.at.saturating_sub(page),
            Action::PageDown => (self.at + page).min(last),
            Action::First => 0,
            Action::Last => last,
            _ => return false,
        };
        true
    }

    /// The visible range of `n_lines` in a viewport of `height` lines. It includes line `at`.
    pub fn window_at(&self, at: usize, n_lines: usize, height: usize) -> Range<usize> {
        let at = at.min(n_lines.saturating_sub(1));
        let height = height.max(1);
        let top_max = n_lines.saturating_sub(height);
        let top = self.top.get().clamp((at + 1).saturating_sub(height), at).min(top_max);
        self.top.set(top);
        self.height.set(height);
        top..(top + height).min(n_lines)
    }

    /// The lines of a list that were last drawn.
    pub fn drawn(&self) -> Range<usize> {
        self.top.get()..self.top.get() + self.height.get()
    }

    /// Keeps the selected line in place on screen when its index changes from `before` to `now`, because lines were
    /// inserted or removed above it.
    pub fn follow(&mut self, before: usize, now: usize) {
        self.at = now;
        self.top.set((self.top.get() + now).saturating_sub(before));
    }

    /// The visible range for text without a selection, where the position is the first visible line.
    pub fn text_window(&self, n_lines: usize, height: usize) -> Range<usize> {
        self.height.set(height);
        self.n_drawn.set(n_lines);
        let top = self.at.min(n_lines.saturating_sub(height));
        top..(top + height).min(n_lines)
    }

    /// The visible range of a text in the viewport that was last drawn.
    pub fn last_text_window(&self, n_lines: usize) -> Range<usize> {
        self.text_window(n_lines, self.height.get())
    }

    /// Scrolls the text that was last drawn.
    pub fn scroll_drawn_text(&mut self, action: Action) -> bool {
        self.scroll_text(action, 0)
    }

    /// Scrolls text. Unlike a list, text stops scrolling once its last line is visible. If the text was drawn with
    /// more than `n_lines` lines, that length is used.
    pub fn scroll_text(&mut self, action: Action, n_lines: usize) -> bool {
        let n_lines = n_lines.max(self.n_drawn.get());
        let n_positions = (n_lines + 1).saturating_sub(self.height.get()).max(1);
        // The viewport may have grown since the position was set.
        self.at = self.at.min(n_positions - 1);
        self.handle_action(action, n_positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The viewport moves only when the selection would leave it, and never past the ends.
    #[test]
    fn the_window_follows() {
        let mut scroll = Scroll::default();
        assert_eq!(scroll.window_at(scroll.at, 10, 4), 0..4);
        scroll.at = 5;
        assert_eq!(scroll.window_at(scroll.at, 10, 4), 2..6);
        scroll.at = 3;
        assert_eq!(scroll.window_at(scroll.at, 10, 4), 2..6, "still visible");
        scroll.handle_action(Action::Last, 10);
        assert_eq!(scroll.window_at(scroll.at, 10, 4), 6..10);
        assert_eq!(scroll.window_at(scroll.at, 2, 4), 0..2, "the list has become shorter");
        scroll.handle_action(Action::PageUp, 10);
        assert_eq!(scroll.at, 6);
    }

    /// Inserting or removing lines above the selection does not move it on screen.
    #[test]
    fn viewport_stays_when_lines_are_added() {
        let mut scroll = Scroll { at: 5, ..Scroll::default() };
        assert_eq!(scroll.window_at(scroll.at, 10, 4), 2..6);
        scroll.follow(5, 105);
        assert_eq!(scroll.window_at(scroll.at, 110, 4), 102..106);
        scroll.follow(105, 1);
        assert_eq!(scroll.window_at(scroll.at, 6, 4), 0..4);
    }
}
