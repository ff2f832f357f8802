//! The value of one setting, without what came along with it from an environment file, a shell or a copied line.

use std::fmt;

/// What a value had around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slip {
    /// The file has Windows line ends.
    CarriageReturn,
    /// Spaces, tabs, line ends, or a byte-order mark.
    Space,
    /// A pair of quotes that no shell took away, as `docker --env-file` leaves them.
    Quotes,
}

impl fmt::Display for Slip {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Slip::CarriageReturn => "a carriage return at its end (a file with Windows line ends?)",
            Slip::Space => "spaces around it",
            Slip::Quotes => "quotes around it",
        })
    }
}

/// A value and what was taken off it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tidied<'a> {
    /// The value that was meant.
    pub value: &'a str,
    /// The most telling thing that was around it.
    pub slip: Option<Slip>,
}

fn is_padding(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

/// A value without padding and without one pair of quotes around all of it.
pub fn tidy(text: &str) -> Tidied<'_> {
    let bare = text.trim_matches(is_padding);
    let unquoted = ['"', '\''].into_iter().find_map(|quote| {
        let inside = bare.strip_prefix(quote)?.strip_suffix(quote)?;
        // `"a","b"` is a list of quoted values, not one.
        (!inside.contains(quote)).then(|| inside.trim_matches(is_padding))
    });
    let slip = match () {
        () if text.ends_with(['\r', '\n']) && text.contains('\r') => Some(Slip::CarriageReturn),
        () if unquoted.is_some() => Some(Slip::Quotes),
        () if bare.len() < text.len() => Some(Slip::Space),
        () => None,
    };
    Tidied { value: unquoted.unwrap_or(bare), slip }
}

/// The values between commas, each without padding and quotes, empty ones left out.
pub fn tidy_list(text: &str) -> impl Iterator<Item = &str> {
    tidy(text).value.split(',').map(|part| tidy(part).value).filter(|part| !part.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a value had around it goes, and is told.
    #[test]
    fn values() {
        for (text, value, slip) in [
            ("/data", "/data", None),
            ("/data\r", "/data", Some(Slip::CarriageReturn)),
            ("'/data'\r\n", "/data", Some(Slip::CarriageReturn)),
            (" /my data ", "/my data", Some(Slip::Space)),
            ("\"/data\"", "/data", Some(Slip::Quotes)),
            ("\u{feff}x", "x", Some(Slip::Space)),
            ("it's", "it's", None),
            ("\"", "\"", None),
            ("", "", None),
        ] {
            assert_eq!(tidy(text), Tidied { value, slip }, "{text:?}");
        }
    }

    /// Lists keep their parts, however they are spaced and quoted.
    #[test]
    fn lists() {
        for text in ["a:1,b:2", "a:1, b:2", "'a:1,b:2'", "\"a:1\",\"b:2\"", " a:1 ,, b:2,\r\n"] {
            assert_eq!(tidy_list(text).collect::<Vec<_>>(), ["a:1", "b:2"], "{text:?}");
        }
    }
}
