//! Indents one-line JSON for the editor, and puts the result back on one line, spaced as it was.
//!
//! Tokens are copied and never parsed, so numbers, escapes, key order and duplicate keys stay as they are. JSON that is
//! stored on several lines already has a layout, and is edited unchanged.

use std::collections::BTreeMap;

use quorate_keyspace::diff::{Change, difference};

use super::json::indented;

/// The text that the editor gets for a stored value.
pub fn as_edited(stored: &[u8]) -> Vec<u8> {
    let Some(mut text) = one_line(stored).and_then(indented) else { return stored.to_vec() };
    if stored.ends_with(b"\n") {
        text.push('\n');
    }
    text.into_bytes()
}

/// The edited JSON in the style of `stored`. `None` if the text is to be stored as it is.
pub fn as_stored(stored: &[u8], edited: &[u8]) -> Option<Vec<u8>> {
    let is_json = |text: &&str| indented(text).is_some();
    let stored = one_line(stored).filter(is_json)?;
    let edited = std::str::from_utf8(edited).ok().filter(is_json)?;
    let (old, new) = (tokens(stored.trim()), tokens(edited.trim()));
    let spacing = Spacing::of(&old);
    let texts = |tokens: &[Token<'_>]| Vec::from_iter(tokens.iter().map(|it| it.text.to_owned()));
    let changes = difference(&texts(&old), &texts(&new));
    let mut out = stored[..stored.len() - stored.trim_start().len()].to_owned();
    let mut old = old.iter();
    let mut previous = "";
    let mut follows_kept = true;
    for change in &changes {
        let kept = match change {
            Change::Same(_) => old.next(),
            Change::Removed(_) => old.next().and(None),
            Change::Added(_) => None,
        };
        if let Change::Same(text) | Change::Added(text) = change {
            let own_gap = kept.filter(|_| follows_kept).map(|token| token.gap);
            out.push_str(own_gap.unwrap_or_else(|| spacing.between(previous, text)));
            out.push_str(text);
            previous = text;
        }
        follows_kept = kept.is_some();
    }
    out.push_str(&stored[stored.trim_end().len()..]);
    Some(out.into_bytes())
}

fn one_line(value: &[u8]) -> Option<&str> {
    std::str::from_utf8(value).ok().filter(|text| !text.trim().contains('\n'))
}

struct Token<'a> {
    /// The white space before it.
    gap: &'a str,
    text: &'a str,
}

/// Splits valid JSON.
fn tokens(mut rest: &str) -> Vec<Token<'_>> {
    let is_punctuation = |letter| matches!(letter, '{' | '}' | '[' | ']' | ':' | ',');
    let mut tokens = Vec::new();
    while let Some(start) = rest.find(|letter: char| !letter.is_ascii_whitespace()) {
        let (gap, tail) = rest.split_at(start);
        let length = if tail.starts_with('"') {
            string_length(tail)
        } else {
            let end = tail.find(|it: char| is_punctuation(it) || it.is_ascii_whitespace());
            end.unwrap_or(tail.len()).max(1)
        };
        tokens.push(Token { gap, text: &tail[..length] });
        rest = &tail[length..];
    }
    tokens
}

/// The length of the string at the start of `text`, with its quotes.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        if byte == b'"' && !is_escaped {
            return at + 1;
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    text.len()
}

/// A kind of gap between two tokens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    AfterColon,
    AfterComma,
    BeforeColon,
    BeforeComma,
    InsideBraces,
    InsideBrackets,
}

impl Place {
    fn between(previous: &str, next: &str) -> Option<Self> {
        match (previous, next) {
            ("{", "}") | ("[", "]") => None,
            (":", _) => Some(Self::AfterColon),
            (",", _) => Some(Self::AfterComma),
            (_, ":") => Some(Self::BeforeColon),
            (_, ",") => Some(Self::BeforeComma),
            ("{", _) | (_, "}") => Some(Self::InsideBraces),
            ("[", _) | (_, "]") => Some(Self::InsideBrackets),
            _ => None,
        }
    }
}

/// The first gap of each kind in a value, as the model for new ones.
struct Spacing<'a>(BTreeMap<Place, &'a str>);

impl<'a> Spacing<'a> {
    fn of(tokens: &[Token<'a>]) -> Self {
        let mut gaps = BTreeMap::new();
        for (previous, next) in tokens.iter().zip(tokens.iter().skip(1)) {
            if let Some(place) = Place::between(previous.text, next.text) {
                gaps.entry(place).or_insert(next.gap);
            }
        }
        // Encoders space colons and commas alike, and a small value may have only one of them.
        let shared = gaps.get(&Place::AfterColon).or(gaps.get(&Place::AfterComma)).copied();
        for place in [Place::AfterColon, Place::AfterComma] {
            gaps.entry(place).or_insert(shared.unwrap_or_default());
        }
        Self(gaps)
    }

    fn between(&self, previous: &str, next: &str) -> &'a str {
        let gap = Place::between(previous, next).and_then(|place| self.0.get(&place));
        gap.copied().unwrap_or_default()
    }
}
