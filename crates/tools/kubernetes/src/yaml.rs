//! Writes JSON as YAML in kubectl's style.
//!
//! serde_yaml_ng cannot do this. It writes YAML 1.2, but kubectl reads YAML 1.1, in which an unquoted `yes` or `1_000` is
//! not a string. It also leaves characters unescaped that affect a terminal.

use serde_json::Value;

/// A longer key needs the explicit `? key` syntax.
const SIMPLE_KEY_MAX: usize = 1000;

/// YAML does not read these words as strings unless they are quoted. They are matched case-insensitively.
const RESERVED: [&str; 16] = [
    "", "~", "null", "y", "yes", "n", "no", "true", "false", "on", "off", ".nan", ".inf", "-.inf",
    "+.inf", "<<",
];

pub fn lines(document: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    write(document, "", 0, &mut lines);
    lines
}

/// Writes a value after `head`, the text before it on its first line, such as `- ` or `name: `. The
/// further lines are indented by `indent`.
fn write(value: &Value, head: &str, indent: usize, lines: &mut Vec<String>) {
    let margin = " ".repeat(indent);
    let heads = std::iter::once(head).chain(std::iter::repeat(margin.as_str()));
    match value {
        Value::Object(object) if !object.is_empty() => {
            let mut members = Vec::from_iter(object);
            members.sort_by_cached_key(|(name, _)| sort_key(name));
            for ((name, member), head) in members.into_iter().zip(heads) {
                write_member(name, member, head, indent, lines);
            }
        }
        Value::Array(list) if !list.is_empty() => {
            for (item, head) in list.iter().zip(heads) {
                write(item, &format!("{head}- "), indent + 2, lines);
            }
        }
        Value::String(text) if fits_block(text) => {
            let explicit_indent = if text.starts_with([' ', '\n']) { "2" } else { "" };
            let (body, chomping) = match text.strip_suffix('\n') {
                None => (text.as_str(), "-"),
                Some(body) if body.is_empty() || body.ends_with('\n') => (body, "+"),
                Some(body) => (body, ""),
            };
            lines.push(format!("{head}|{explicit_indent}{chomping}"));
            lines.extend(body.split('\n').map(|line| match line {
                "" => String::new(),
                _ => format!("{margin}{line}"),
            }));
        }
        Value::String(text) => lines.push(format!("{head}{}", scalar(text))),
        _ => lines.push(format!("{head}{value}")),
    }
}

fn write_member(name: &str, value: &Value, head: &str, indent: usize, lines: &mut Vec<String>) {
    let (name, margin) = (scalar(name), " ".repeat(indent));
    let head = match name.len() > SIMPLE_KEY_MAX {
        true => {
            lines.push(format!("{head}? {name}"));
            format!("{margin}:")
        }
        false => format!("{head}{name}:"),
    };
    // A map or list starts on the next line, and only a map is indented further. Anything else follows the name.
    let indent = match value {
        Value::Object(object) if !object.is_empty() => indent + 2,
        Value::Array(list) if !list.is_empty() => indent,
        _ => return write(value, &format!("{head} "), indent + 2, lines),
    };
    lines.push(head);
    write(value, &" ".repeat(indent), indent, lines);
}

/// kubectl sorts punctuation before numbers and numbers before letters, and numbers by their value.
/// Each element is a class (0, 1 or 2, in that order) with a code point or a number.
fn sort_key(name: &str) -> Vec<(u8, u64)> {
    let mut key: Vec<(u8, u64)> = Vec::new();
    for letter in name.chars() {
        match (letter.to_digit(10), key.last_mut()) {
            (Some(digit), Some((1, number))) => {
                *number = number.saturating_mul(10).saturating_add(digit.into());
            }
            (Some(digit), _) => key.push((1, digit.into())),
            (None, _) => key.push((if letter.is_alphabetic() { 2 } else { 0 }, letter.into())),
        }
    }
    key
}

/// Excludes control characters, invisible characters, and those that reorder text.
fn is_printable(letter: char) -> bool {
    !letter.is_control()
        && !matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
        && !matches!(letter, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Whether the text can be written as a block scalar, in which trailing spaces would be invisible.
fn fits_block(text: &str) -> bool {
    text.contains('\n')
        && text.split('\n').all(|line| line.chars().all(is_printable) && !line.ends_with(' '))
}

fn scalar(text: &str) -> String {
    if !text.chars().all(is_printable) || resembles_other_type(text) {
        double_quoted(text)
    } else if resembles_syntax(text) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.to_owned()
    }
}

fn resembles_other_type(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let number = lower.replace('_', "");
    let unsigned = number.trim_start_matches(['+', '-']);
    let mut after_radix =
        ["0x", "0o", "0b"].iter().filter_map(|radix| unsigned.strip_prefix(radix));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let whole = unsigned.split_once('.').map_or(unsigned, |parts| parts.0);
    let is_sexagesimal = whole.contains(':') && whole.split(':').all(is_digits);
    let is_date = matches!(
        Vec::from_iter(lower.split(['-', 't', ' ']).take(3))[..],
        [year, month, day] if year.len() == 4 && [year, month, day].into_iter().all(is_digits)
    );
    RESERVED.contains(&lower.as_str())
        || (!unsigned.starts_with(char::is_alphabetic) && unsigned.parse::<f64>().is_ok())
        || after_radix.any(|digits| {
            digits.trim_start_matches(['+', '-']).chars().all(|c| c.is_ascii_hexdigit())
        })
        || is_sexagesimal
        || is_date
}

fn resembles_syntax(text: &str) -> bool {
    text.starts_with(|first| " #,[]{}&*!|>'\"%@`".contains(first))
        || ["- ", "? ", "---", "..."].iter().any(|start| text.starts_with(start))
        || matches!(text, "-" | "?")
        || text.ends_with([' ', ':'])
        || text.contains(": ")
        || text.contains(" #")
}

fn double_quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(letter.escape_default()),
            _ if is_printable(letter) => quoted.push(letter),
            _ => quoted.push_str(&format!("\\u{:04X}", u32::from(letter))),
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_that_yaml_1_1_would_convert_are_quoted() {
        for text in ["yes", "Off", "n", "", "1_000", "0755", "0x1F", "1e3", "12:30", "2026-01-02"] {
            assert_eq!(scalar(text), format!("\"{text}\""));
        }
        for text in ["100m", "10.96.0.1", "10.0.0.1:80", "--flag=a", "nginx:1.27", "größe", "."] {
            assert_eq!(scalar(text), text);
        }
        let uid = "0b08e6af-7ee0-458b-abaf-5f39df8383f9";
        assert_eq!(scalar(uid), uid);
        assert_eq!(scalar("\x1b[2J\u{202e}"), r#""\u001B[2J\u202E""#);
    }

    #[test]
    fn any_text_is_read_back_unchanged() {
        let pieces = ["", " ", "\n", "a", "-", ":", "#", "'", "\"", "\t", "\\", "?", "\u{85}", "1"];
        for [a, b, c] in
            pieces.iter().flat_map(|a| pieces.map(|b| pieces.map(|c| [*a, b, c]))).flatten()
        {
            let text = [a, b, c].concat();
            let document =
                json!({&text: [text, {"k": text}, [text]], "x".repeat(1100): [text], "z": text});
            let yaml = lines(&document).join("\n") + "\n";
            assert_eq!(serde_yaml_ng::from_str::<Value>(&yaml).ok(), Some(document), "{yaml}");
        }
    }
}
