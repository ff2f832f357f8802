//! Symbols, for terminals with UTF-8 and for those without.

use std::borrow::Cow;

use ratatui::symbols::border;
use ratatui::text::Line;
use ratatui::widgets::BorderType;

/// The symbols for one kind of terminal. Most are one column wide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Symbols {
    /// Whether the terminal draws more than ASCII.
    pub is_utf8: bool,
    pub good: &'static str,
    pub warning: &'static str,
    pub critical: &'static str,
    pub info: &'static str,
    /// Not polled yet, or never started.
    pub waiting: &'static str,
    /// Unreachable, or outcome unknown.
    pub unsure: &'static str,
    pub done: &'static str,
    pub marked: &'static str,
    /// Separates breadcrumb segments.
    pub path: &'static str,
    pub open: &'static str,
    pub closed: &'static str,
    /// The text input cursor.
    pub caret: &'static str,
    /// The cursor of a chart.
    pub cursor: &'static str,
    pub selected: &'static str,
    /// An unknown value.
    pub unknown: &'static str,
    /// Marks a stale value.
    pub stale: &'static str,
    /// The arrow before advice, and between the two sides of a diff.
    pub advice: &'static str,
    /// Marks truncated text.
    pub cut: &'static str,
    /// A horizontal line.
    pub rule: &'static str,
    /// Separates items on a line.
    pub dot: &'static str,
    /// Database bar: in use.
    pub bar_used: &'static str,
    /// Database bar: allocated but free.
    pub bar_free: &'static str,
    /// Database bar: remaining quota.
    pub bar_rest: &'static str,
    /// Chart levels, lowest first.
    pub levels: [&'static str; 8],
    /// A labelled point on a chart's vertical axis.
    pub tick: &'static str,
    /// The corner where a chart's axes meet.
    pub origin: &'static str,
    /// Names of the arrow keys.
    pub arrows: &'static str,
    pub border: border::Set<'static>,
}

const ASCII_BORDER: border::Set<'static> = border::Set {
    top_left: "+",
    top_right: "+",
    bottom_left: "+",
    bottom_right: "+",
    vertical_left: "|",
    vertical_right: "|",
    horizontal_top: "-",
    horizontal_bottom: "-",
};

impl Symbols {
    /// Only characters that common fonts include and that are one column wide everywhere.
    pub const UTF8: Self = Self {
        is_utf8: true,
        good: "●",
        warning: "▲",
        critical: "✖",
        info: "◆",
        waiting: "○",
        unsure: "?",
        done: "✔",
        marked: "■",
        path: "›",
        open: "▾",
        closed: "▸",
        caret: "▏",
        cursor: "┃",
        selected: "▸",
        unknown: "–",
        stale: "~",
        advice: "→",
        cut: "…",
        rule: "─",
        dot: "·",
        bar_used: "■",
        bar_free: "□",
        bar_rest: "·",
        levels: ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"],
        tick: "┤",
        origin: "└",
        arrows: "↑↓",
        border: BorderType::Rounded.to_border_set(),
    };

    pub const ASCII: Self = Self {
        is_utf8: false,
        good: "*",
        warning: "!",
        critical: "X",
        // Not a letter, because it stands directly before a number.
        info: "^",
        waiting: "o",
        unsure: "?",
        done: "+",
        marked: "#",
        path: ">",
        open: "v",
        closed: ">",
        caret: "_",
        cursor: "|",
        selected: ">",
        unknown: "-",
        stale: "~",
        advice: "->",
        cut: "~",
        rule: "-",
        dot: "|",
        bar_used: "#",
        bar_free: "+",
        bar_rest: ".",
        levels: ["_", ".", ":", "-", "=", "+", "*", "#"],
        tick: "+",
        origin: "+",
        arrows: "up/down",
        border: ASCII_BORDER,
    };

    /// The text as this terminal shows it. Without UTF-8, punctuation gets a lookalike, and other characters are
    /// escaped as in a shell's `$'\u5317'`, so that different names stay different.
    pub fn displayed<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.is_utf8 || text.is_ascii() {
            return text.into();
        }
        let mut shown = String::with_capacity(text.len());
        for letter in text.chars() {
            match letter {
                _ if letter.is_ascii() => shown.push(letter),
                '→' => shown.push_str(self.path),
                '…' => shown.push_str(self.cut),
                '·' => shown.push_str(self.dot),
                '–' => shown.push_str(self.unknown),
                ..='\u{ffff}' => shown.push_str(&format!("\\u{:04x}", u32::from(letter))),
                _ => shown.push_str(&format!("\\U{:08x}", u32::from(letter))),
            }
        }
        shown.into()
    }

    pub fn displayed_line<'a, 'b>(&self, line: &'a Line<'b>) -> Cow<'a, Line<'b>> {
        if self.is_utf8 {
            return Cow::Borrowed(line);
        }
        let mut line = line.clone();
        for span in &mut line.spans {
            span.content = self.displayed(&span.content).into_owned().into();
        }
        Cow::Owned(line)
    }
}
