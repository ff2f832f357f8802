//! Indents JSON without changing anything else: digits, key order and duplicate keys are preserved.

use quorate_kubernetes::limits::{DEPTH_MAX, FORMATTED_BYTES_MAX, ITEMS_MAX};

/// The indented text, or `None` if it is not JSON or exceeds a limit.
pub fn indented(text: &str) -> Option<String> {
    let text = text.trim();
    if !text.starts_with(['{', '[']) {
        return None;
    }
    // The parser only validates. The output is built from the stored text.
    serde_json::from_str::<serde::de::IgnoredAny>(text).ok()?;
    let mut out = String::with_capacity(text.len() * 2);
    let mut depth = 0_usize;
    let mut n_items = 0;
    let mut letters = text.chars().peekable();
    let break_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.push_str(&"  ".repeat(depth));
    };
    while let Some(letter) = letters.next() {
        match letter {
            '"' => {
                out.push(letter);
                while let Some(inner) = letters.next() {
                    out.push(inner);
                    match inner {
                        '\\' => out.extend(letters.next()),
                        '"' => break,
                        _ => {}
                    }
                }
            }
            '{' | '[' => {
                out.push(letter);
                while letters.next_if(|next| next.is_ascii_whitespace()).is_some() {}
                if let Some(close) = letters.next_if(|next| matches!(next, '}' | ']')) {
                    out.push(close);
                } else {
                    depth += 1;
                    n_items += 1;
                    break_line(&mut out, depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                break_line(&mut out, depth);
                out.push(letter);
            }
            ',' => {
                n_items += 1;
                out.push(letter);
                break_line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            letter if letter.is_ascii_whitespace() => {}
            letter => out.push(letter),
        }
        if depth > DEPTH_MAX || n_items > ITEMS_MAX || out.len() > FORMATTED_BYTES_MAX {
            return None;
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Large numbers, trailing zeros, duplicate keys and key order are preserved.
    #[test]
    fn nothing_but_space_changes() {
        let stored = r#"{"id":18446744073709551617,"a":1.10,"a":2, "s":"x, \"y\": {"}"#;
        let expected = "{\n  \"id\": 18446744073709551617,\n  \"a\": 1.10,\n  \"a\": 2,\n  \"s\": \"x, \\\"y\\\": {\"\n}";
        assert_eq!(indented(stored).as_deref(), Some(expected));
        assert_eq!(indented("[ ]").as_deref(), Some("[]"));
        assert_eq!(indented("{not json"), None);
        assert_eq!(indented("12"), None);
    }

    #[test]
    fn json_past_a_limit_is_not_indented() {
        let is_indented = |depth: usize, n_items: usize| {
            let items = vec!["0"; n_items].join(",");
            indented(&("[".repeat(depth) + &items + &"]".repeat(depth))).is_some()
        };
        assert!(is_indented(DEPTH_MAX, 1) && !is_indented(DEPTH_MAX + 1, 1));
        assert!(is_indented(1, ITEMS_MAX) && !is_indented(1, ITEMS_MAX + 1));
        assert!(is_indented(100, 100_000) && !is_indented(100, 200_000));
    }
}
