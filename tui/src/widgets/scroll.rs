//! A position in something longer than the screen. The window follows the position, and moves as little as it can.

use std::cell::Cell;
use std::ops::Range;

use crate::keymap::Action;

/// The position, and the part last drawn around it.
#[derive(Debug, Clone, Default)]
pub struct Scroll {
    /// The selected line.
    pub at: usize,
    /// The first line drawn; drawing decides it.
    top: Cell<usize>,
    /// The lines drawn; a page is one less.
    room: Cell<usize>,
}

/// Lines of a page before anything was drawn.
const PAGE_LINES: usize = 10;

impl Scroll {
    /// Moves by a key; `false` if the key does not move.
    pub fn act(&mut self, action: Action, n_lines: usize) -> bool {
        let last = n_lines.saturating_sub(1);
        let page = match self.room.get() {
            0 => PAGE_LINES,
            room => room.saturating_sub(1).max(1),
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

    /// The lines in sight when `room` of `n_lines` can be drawn; the selected one is among them.
    pub fn window(&self, n_lines: usize, room: usize) -> Range<usize> {
        self.window_at(self.at, n_lines, room)
    }

    /// The same around another line: a list's selected row may have moved since the last key.
    pub fn window_at(&self, at: usize, n_lines: usize, room: usize) -> Range<usize> {
        let at = at.min(n_lines.saturating_sub(1));
        let room = room.max(1);
        let highest = n_lines.saturating_sub(room);
        let top = self.top.get().clamp((at + 1).saturating_sub(room), at).min(highest);
        self.top.set(top);
        self.room.set(room);
        top..(top + room).min(n_lines)
    }

    /// The selected line has another number now, for lines came or went above it: it stays where it is on the screen.
    pub fn follow(&mut self, before: usize, now: usize) {
        self.at = now;
        self.top.set((self.top.get() + now).saturating_sub(before));
    }

    /// For text without a selected line: the position is the first line in sight.
    pub fn text_window(&self, n_lines: usize, room: usize) -> Range<usize> {
        self.room.set(room);
        let top = self.at.min(n_lines.saturating_sub(room));
        top..(top + room).min(n_lines)
    }

    /// Moves text by a key; unlike a list, text stops when its last line is in sight.
    pub fn act_on_text(&mut self, action: Action, n_lines: usize) -> bool {
        let n_positions = (n_lines + 1).saturating_sub(self.room.get()).max(1);
        // The last drawing may have had more room than the position tells.
        self.at = self.at.min(n_positions - 1);
        self.act(action, n_positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window moves only when the selection would leave it, and never past the ends.
    #[test]
    fn the_window_follows() {
        let mut scroll = Scroll::default();
        assert_eq!(scroll.window(10, 4), 0..4);
        scroll.at = 5;
        assert_eq!(scroll.window(10, 4), 2..6);
        scroll.at = 3;
        assert_eq!(scroll.window(10, 4), 2..6, "still in sight");
        scroll.act(Action::Last, 10);
        assert_eq!(scroll.window(10, 4), 6..10);
        assert_eq!(scroll.window(2, 4), 0..2, "the list has become shorter");
        scroll.act(Action::PageUp, 10);
        assert_eq!(scroll.at, 6);
    }

    /// Lines that come or go above the selected one do not move it on the screen.
    #[test]
    fn the_window_stays_when_lines_come() {
        let mut scroll = Scroll { at: 5, ..Scroll::default() };
        assert_eq!(scroll.window(10, 4), 2..6);
        scroll.follow(5, 105);
        assert_eq!(scroll.window(110, 4), 102..106);
        scroll.follow(105, 1);
        assert_eq!(scroll.window(6, 4), 0..4);
    }
}
