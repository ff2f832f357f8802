//! Strips the stray whitespace and quotes that a setting picks up from an environment file, a shell or copy and paste.

use std::fmt;

/// What was stripped from a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stripped {
    /// The file has Windows line endings.
    CarriageReturn,
    /// Spaces, tabs, line endings, or a byte-order mark.
    Space,
    /// Literal quotes, such as `docker --env-file` leaves in place.
    Quotes,
}

impl fmt::Display for Stripped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Stripped::CarriageReturn => {
                "a carriage return at its end (a file with Windows line endings?)"
            }
            Stripped::Space => "spaces around it",
            Stripped::Quotes => "quotes around it",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trimmed<'a> {
    pub value: &'a str,
    /// If several things were stripped, the one most useful to report.
    pub stripped: Option<Stripped>,
}

fn is_padding(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

/// Strips surrounding whitespace and one pair of enclosing quotes.
pub fn tidy(text: &str) -> Trimmed<'_> {
    let bare = text.trim_matches(is_padding);
    let unquoted = ['"', '\''].into_iter().find_map(|quote| {
        let inside = bare.strip_prefix(quote)?.strip_suffix(quote)?;
        // `"a","b"` is a list of quoted values, not one.
        (!inside.contains(quote)).then(|| inside.trim_matches(is_padding))
    });
    let stripped = match () {
        () if text.ends_with(['\r', '\n']) && text.contains('\r') => Some(Stripped::CarriageReturn),
        () if unquoted.is_some() => Some(Stripped::Quotes),
        () if bare.len() < text.len() => Some(Stripped::Space),
        () => None,
    };
    Trimmed { value: unquoted.unwrap_or(bare), stripped }
}

/// Splits at commas, tidies each item and skips empty ones.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    tidy(text).value.split(',').map(|part| tidy(part).value).filter(|part| !part.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_and_quotes_are_stripped_and_reported() {
        for (text, value, stripped) in [
            ("/data", "/data", None),
            ("/data\r", "/data", Some(Stripped::CarriageReturn)),
            ("'/data'\r\n", "/data", Some(Stripped::CarriageReturn)),
            (" /my data ", "/my data", Some(Stripped::Space)),
            ("\"/data\"", "/data", Some(Stripped::Quotes)),
            ("\u{feff}x", "x", Some(Stripped::Space)),
            ("it's", "it's", None),
            ("\"", "\"", None),
            ("", "", None),
        ] {
            assert_eq!(tidy(text), Trimmed { value, stripped }, "{text:?}");
        }
    }

    #[test]
    fn lists_tolerate_spaces_and_quotes() {
        for text in ["a:1,b:2", "a:1, b:2", "'a:1,b:2'", "\"a:1\",\"b:2\"", " a:1 ,, b:2,\r\n"] {
            assert_eq!(split_list(text).collect::<Vec<_>>(), ["a:1", "b:2"], "{text:?}");
        }
    }
}
