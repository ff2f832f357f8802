//! The files of systemd's `EnvironmentFile=`, as systemd.exec(5) describes them.
//!
//! They resemble shell scripts but differ: nothing is expanded, `export` is not understood, and `#` starts a comment only at
//! the start of a line.

use std::iter::Peekable;
use std::ops::Range;
use std::str::CharIndices;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub name: String,
    pub value: String,
    /// The bytes from the name to the end of the value, without the line ending.
    pub span: Range<usize>,
}

type Chars<'a> = Peekable<CharIndices<'a>>;

fn is_line_end(c: char) -> bool {
    c == '\n' || c == '\r'
}

/// Returns the assignments in order. If a name repeats, the last one applies.
pub fn parse_environment_file(text: &str) -> Vec<Assignment> {
    let mut chars = text.char_indices().peekable();
    let position = |chars: &mut Chars<'_>| chars.peek().map_or(text.len(), |(index, _)| *index);
    let mut assignments = Vec::new();
    loop {
        while chars.next_if(|(_, c)| c.is_ascii_whitespace() || *c == '\u{feff}').is_some() {}
        let Some(&(start, first)) = chars.peek() else { return assignments };
        let is_comment = first == '#' || first == ';';
        while chars.next_if(|(_, c)| !is_line_end(*c) && (is_comment || *c != '=')).is_some() {}
        let name = text[start..position(&mut chars)].trim_end();
        if chars.next_if(|(_, c)| *c == '=').is_none() {
            continue;
        }
        let value = read_value(&mut chars);
        let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_name {
            let span = start..position(&mut chars);
            assignments.push(Assignment { name: name.to_owned(), value, span });
        }
    }
}

/// Reads any quoted parts, then the unquoted rest of the line, in which quotes are literal.
fn read_value(chars: &mut Chars<'_>) -> String {
    let mut value = String::new();
    loop {
        while chars.next_if(|(_, c)| matches!(c, ' ' | '\t')).is_some() {}
        let Some((_, quote)) = chars.next_if(|(_, c)| matches!(c, '"' | '\'')) else { break };
        while let Some((_, c)) = chars.next().filter(|(_, c)| *c != quote) {
            let is_escape = c == '\\' && quote == '"';
            match chars.next_if(|(_, next)| is_escape && "\"\\`$\n".contains(*next)) {
                Some((_, '\n')) => {}
                Some((_, escaped)) => value.push(escaped),
                None => value.push(c),
            }
        }
    }
    let mut trimmed_len = value.len();
    while let Some((_, c)) = chars.next_if(|(_, c)| !is_line_end(*c)) {
        if c == '\\' {
            value.extend(chars.next().map(|(_, c)| c).filter(|c| !is_line_end(*c)));
        } else {
            value.push(c);
        }
        if !matches!(c, ' ' | '\t') {
            trimmed_len = value.len();
        }
    }
    value.truncate(trimmed_len);
    value
}

/// `NAME=value`, quoted so that systemd and a shell read the same value.
fn assignment_line(name: &str, value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "_-+=.,:/@%[]".contains(c)) {
        return format!("{name}={value}");
    }
    let escape = |c: char| "\"\\`$".contains(c).then_some('\\').into_iter().chain([c]);
    format!("{name}=\"{}\"", value.chars().flat_map(escape).collect::<String>())
}

/// Sets a variable, or removes it for `None`. Comments, other lines and line endings are kept.
pub fn set_environment_variable(text: &str, name: &str, value: Option<&str>) -> String {
    let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut line = value.map(|value| assignment_line(name, value));
    let mut edited = text.to_owned();
    for old in parse_environment_file(text).into_iter().rev().filter(|old| old.name == name) {
        let mut span = old.span;
        let replacement = line.take().unwrap_or_default();
        if replacement.is_empty() && text[span.end..].starts_with(newline) {
            span.end += newline.len();
        }
        edited.replace_range(span, &replacement);
    }
    if let Some(line) = line {
        let separator = if edited.is_empty() || edited.ends_with('\n') { "" } else { newline };
        edited.extend([separator, &line, newline]);
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<String> {
        let assignments = parse_environment_file(text).into_iter();
        assignments.map(|assignment| format!("{}={}", assignment.name, assignment.value)).collect()
    }

    #[test]
    fn values_parse_as_in_systemd() {
        let text = "\u{feff}# A=no\r\n ; B=no\nC = a b  \r\nD=\"x \\\"y\\\" \\n\"\nE='1\n2' \"3\"\n\
                    F=a\\\nb # c\nexport G=no\nnothing\nH=it's $HOME\nI=";
        let expected = ["C=a b", "D=x \"y\" \\n", "E=1\n23", "F=ab # c", "H=it's $HOME", "I="];
        assert_eq!(pairs(text), expected);
    }

    #[test]
    fn written_values_read_back() {
        for value in ["plain", "", " a b ", "q\"'`$\\", "two\nlines", "# x", "größe"] {
            assert_eq!(pairs(&assignment_line("A", value)), [format!("A={value}")]);
        }
    }

    #[test]
    fn edits_keep_the_rest_of_the_file() {
        let text = "#A=0\r\nA=1\r\nB=2\r\nA='3\r\n'\r\n";
        assert_eq!(set_environment_variable(text, "A", Some("4")), "#A=0\r\nB=2\r\nA=4\r\n");
        assert_eq!(set_environment_variable(text, "A", None), "#A=0\r\nB=2\r\n");
        assert_eq!(set_environment_variable("B=2", "A", Some("a b")), "B=2\nA=\"a b\"\n");
    }
}
