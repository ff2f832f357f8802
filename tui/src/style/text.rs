//! Truncates and wraps text by terminal columns. A wide character takes two, and a grapheme is never split.

use std::ops::Range;

use ratatui::buffer::CellWidth;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::Symbols;

/// The longest emoji takes 18 bytes per column. Without a limit, each row of one endless grapheme would read all of it.
const BYTES_PER_COLUMN_MAX: usize = 64;

/// The length in bytes of the longest prefix that fits in `width` columns. The rest of the text is not read.
fn fitting_len(text: &str, width: usize) -> usize {
    // One more byte, because a combining mark may follow the last letter.
    if text.as_bytes()[..text.len().min(width.saturating_add(1))].is_ascii() {
        return text.len().min(width);
    }
    let bytes_max = width.saturating_add(1).saturating_mul(BYTES_PER_COLUMN_MAX);
    let text = &text[..text.floor_char_boundary(bytes_max)];
    let (span, mut used) = (Span::raw(text), 0);
    let overflowing = span.styled_graphemes(Style::new()).find(|grapheme| {
        used += usize::from(grapheme.symbol.cell_width());
        used > width
    });
    overflowing
        .map_or(text.len(), |grapheme| grapheme.symbol.as_ptr().addr() - text.as_ptr().addr())
}

/// The longest suffix that fits in `width` columns.
fn tail(text: &str, width: usize) -> &str {
    let excess = text.width().saturating_sub(width);
    let rest = &text[fitting_len(text, excess)..];
    // The cut may fall within a wide character.
    if rest.width() <= width { rest } else { &text[fitting_len(text, excess + 1)..] }
}

/// Truncates text to `width` columns, ending it with `cut`, the marker for omitted text.
pub fn clip(text: &str, width: usize, cut: &str) -> String {
    if fitting_len(text, width) == text.len() {
        return text.to_owned();
    }
    let Some(room) = width.checked_sub(cut.width()) else { return String::new() };
    [&text[..fitting_len(text, room)], cut].concat()
}

/// Like [`clip`], but keeps the end.
pub fn clip_start(text: &str, width: usize, cut: &str) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    width.checked_sub(cut.width()).map_or_else(String::new, |room| [cut, tail(text, room)].concat())
}

/// Like [`clip`], but keeps both ends.
pub fn clip_middle(text: &str, width: usize, cut: &str) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let (head, rest) = text.split_at(fitting_len(text, width / 2));
    head.to_owned() + &clip_start(rest, width.saturating_sub(head.width()), cut)
}

/// The rows that one line takes in `width` columns, as byte ranges. They break between words where possible. Leading
/// spaces are kept, for indented JSON.
pub fn wrapped_ranges(line: &str, width: usize) -> Vec<Range<usize>> {
    let width = width.max(1);
    let leading_spaces = |text: &str| text.len() - text.trim_start_matches(' ').len();
    // An indentation that is wider than the row is shortened.
    let (mut start, mut rows) = (leading_spaces(line).saturating_sub(width - 1), Vec::new());
    loop {
        let rest = &line[start..];
        let fit = fitting_len(rest, width);
        let length = match rest[fit..].chars().next() {
            Some(_) if fit == 0 => split_grapheme(rest, width),
            // Chinese and Japanese have no spaces, and break before any character.
            Some(next) if next != ' ' && next.width() != Some(2) => {
                rest[..fit].rfind(' ').filter(|space| *space > leading_spaces(rest)).unwrap_or(fit)
            }
            _ => fit,
        };
        rows.push(start..start + length);
        start += length + leading_spaces(&rest[length..]);
        if start == line.len() {
            return rows;
        }
    }
}

/// The length of a row that starts with a grapheme that is wider than it. The row has at least one character.
fn split_grapheme(text: &str, width: usize) -> usize {
    // No character takes more than two columns.
    text.chars().take((width / 2).max(1)).map(char::len_utf8).sum()
}

/// Wraps text to `width` columns, as this terminal displays it.
pub fn wrap(text: &str, width: usize, symbols: &Symbols) -> Vec<String> {
    let text = symbols.displayed(text);
    let rows = text.split('\n').flat_map(|line| {
        wrapped_ranges(line, width).into_iter().map(move |range| line[range].to_owned())
    });
    rows.collect()
}

/// Like [`wrap`], for a line with several styles.
pub fn wrap_line<'a>(line: &Line<'a>, width: usize, symbols: &Symbols) -> Vec<Line<'a>> {
    let line = symbols.displayed_line(line);
    if line.width() <= width {
        return vec![line.into_owned()];
    }
    let mut styled = line
        .spans
        .iter()
        .flat_map(|span| span.content.chars().map(|letter| (letter, line.style.patch(span.style))));
    // Wrapping only removes white space, so each character is found further along the original.
    let restyled = |part: String| {
        let letters: Vec<(char, Style)> = part
            .chars()
            .filter_map(|letter| styled.find(|(original, _)| *original == letter))
            .collect();
        let span = |run: &[(char, Style)]| {
            Span::styled(run.iter().map(|(letter, _)| letter).collect::<String>(), run[0].1)
        };
        letters.chunk_by(|left, right| left.1 == right.1).map(span).collect()
    };
    wrap(&line.to_string(), width, symbols).into_iter().map(restyled).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Truncation counts columns rather than bytes, and is marked.
    #[test]
    fn clip_marks_the_cut() {
        assert_eq!(clip("etcd", 4, "…"), "etcd");
        assert_eq!(clip("etcd-0", 4, "…"), "etc…");
        assert_eq!(clip("日本語", 5, "…"), "日本…");
        assert_eq!(clip("etcd", 0, "…"), "");
        assert_eq!(clip_start("北京-节点一", 6, "…"), "…点一");
        assert_eq!(clip_middle("北京-节点一", 8, "…"), "北京…一");
    }

    /// Emoji sequences and combining marks are wider or narrower than the sum of their characters.
    #[test]
    fn nothing_is_wider_than_its_room() {
        let text = "a北❤\u{fe0f}e\u{301}京 🇨🇳❤\u{fe0f}节点 x";
        for width in 0..=text.width() {
            for shorten in [clip, clip_start, clip_middle] {
                let shown = shorten(text, width, "…");
                assert!(shown.width() <= width && shown.width() + 1 >= width, "{width}: {shown}");
            }
            let rows = wrap(text, width, &Symbols::UTF8);
            assert_eq!(rows.concat().replace(' ', ""), text.replace(' ', ""));
            assert!(rows.iter().all(|row| row.width() <= width.max(2)), "{width}: {rows:?}");
        }
    }

    /// Hangul's leading consonants join into one grapheme.
    #[test]
    fn an_endless_grapheme_fills_its_rows() {
        let rows = wrapped_ranges(&"\u{1100}".repeat(4000), 80);
        assert_eq!(rows.len(), 100);
    }

    #[test]
    fn wrapped_spans_keep_their_styles() {
        let (bold, dim) = (Style::new().bold(), Style::new().dim());
        let line = Line::from(vec![Span::styled("one two", bold), Span::styled(" a three", dim)]);
        let second = Line::from(vec![Span::styled("two", bold), Span::styled(" a", dim)]);
        let whole = |text, style| Line::from(Span::styled(text, style));
        let wrapped = wrap_line(&line, 6, &Symbols::UTF8);
        assert_eq!(wrapped, [whole("one", bold), second, whole("three", dim)]);
    }

    /// Words stay whole if they fit, long ones are broken, and nothing is lost.
    #[test]
    fn wrap_breaks_between_words() {
        let wrap = |text, width| wrap(text, width, &Symbols::UTF8);
        assert_eq!(wrap("one two three", 8), ["one two", "three"]);
        assert_eq!(wrap("abcdefgh ij", 3), ["abc", "def", "gh", "ij"]);
        assert_eq!(wrap("a\n\n  b c", 9), ["a", "", "  b c"]);
        assert_eq!(wrap("a: 北京节点一", 8), ["a: 北京", "节点一"]);
    }
}
