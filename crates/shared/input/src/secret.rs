//! Reads passwords and other secrets. Spaces and quotes are part of a secret.
//!
//! A line ending after a password usually comes from `echo` or an editor, and so does a byte-order mark before it. But
//! etcd accepts both as part of a password, so only the cluster can tell. Programs therefore pass a password on as they
//! got it, and the code that logs in tries its [`password_candidates`].

use crate::decode::{NotText, decode};

const BOM: &str = "\u{feff}";

/// Strips all trailing carriage returns and line feeds.
pub fn strip_line_ending(text: &str) -> &str {
    text.trim_end_matches(['\r', '\n'])
}

/// The most likely meaning of a secret: without a byte-order mark or a line ending.
pub fn bare_secret(text: &str) -> &str {
    strip_line_ending(text.strip_prefix(BOM).unwrap_or(text))
}

/// The passwords to try, from [`bare_secret`] to `given` itself. An ordinary password has one candidate.
pub fn password_candidates(given: &str) -> Vec<&str> {
    let mut candidates = vec![bare_secret(given), strip_line_ending(given), given];
    candidates.dedup();
    candidates
}

/// The value of a variable that holds a password or `name:password`. It keeps its line ending, unless that would be the
/// whole password: an empty one must stay empty in an environment file with Windows line endings.
pub fn secret_in_variable(value: &str) -> &str {
    let line = strip_line_ending(value);
    if line.is_empty() || line.ends_with(':') { line } else { value }
}

/// The first line of a file. A UTF-8 byte-order mark is kept for [`password_candidates`].
pub fn secret_in_file(bytes: &[u8]) -> Result<String, NotText> {
    let mark = if bytes.starts_with(BOM.as_bytes()) { BOM } else { "" };
    let text = decode(bytes)?;
    Ok(format!("{mark}{}", text.lines().next().unwrap_or_default()))
}

/// The user's name and password. As in etcdctl, `user` may be `name:password` if `password` is empty.
pub fn split_login<'a>(user: &'a str, password: &'a str) -> (&'a str, Option<&'a str>) {
    match user.split_once(':') {
        Some((name, joined)) if password.is_empty() => (name, Some(joined)),
        _ => (strip_line_ending(user), (!password.is_empty()).then_some(password)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_ending_or_a_bom_adds_a_candidate() {
        for password in ["word", " word ", "\"word\"", "two\nlines", ""] {
            assert_eq!(password_candidates(password), [password]);
        }
        for given in ["word \n", "word \r", "word \r\n", "word \n\n", "\u{feff}word "] {
            assert_eq!(password_candidates(given), ["word ", given]);
        }
        assert_eq!(password_candidates("\u{feff}a\n"), ["a", "\u{feff}a", "\u{feff}a\n"]);
    }

    #[test]
    fn a_line_ending_alone_is_not_a_password() {
        for (value, secret) in [("\r", ""), ("root:\r", "root:"), ("a\n", "a\n"), (" ", " ")] {
            assert_eq!(secret_in_variable(value), secret);
        }
    }

    #[test]
    fn a_file_holds_its_secret_on_the_first_line() {
        for text in ["'a' ", "'a' \n", "'a' \r\nsecond line\n"] {
            assert_eq!(secret_in_file(text.as_bytes()).as_deref(), Ok("'a' "));
        }
        assert_eq!(secret_in_file(b"\xef\xbb\xbfa\r\n").as_deref(), Ok("\u{feff}a"));
        assert_eq!(secret_in_file(b"\xff\xfea\0\r\0\n\0").as_deref(), Ok("a"));
        assert!(secret_in_file(b"s\xfccret").is_err());
    }

    #[test]
    fn a_name_loses_its_line_ending_and_a_password_keeps_it() {
        assert_eq!(split_login("root\r", "a\r"), ("root", Some("a\r")));
        assert_eq!(split_login("root:a:b\n", ""), ("root", Some("a:b\n")));
        assert_eq!(split_login("team:app", "a"), ("team:app", Some("a")));
        assert_eq!(split_login("root:", ""), ("root", Some("")));
        assert_eq!(split_login("root\n", ""), ("root", None));
    }
}
