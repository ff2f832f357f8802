//! systemd's unit files and command lines, as systemd.syntax(7) and systemd.service(5) describe them.

use std::ops::RangeInclusive;

/// One `Key=value` setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directive {
    pub section: String,
    pub key: String,
    /// Continuation lines are joined. Specifiers, quotes and variables are left as written.
    pub value: String,
    /// Its lines in the file, from 0.
    pub lines: RangeInclusive<usize>,
}

/// Returns the directives of a unit file or drop-in, in order.
pub fn parse_unit(text: &str) -> Vec<Directive> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate();
    let mut lines = lines.filter(|(_, line)| !line.starts_with(['#', ';']));
    let mut section = "";
    let mut directives = Vec::new();
    while let Some((first, line)) = lines.next() {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = name;
            continue;
        }
        let mut joined = line.to_owned();
        let mut last = first;
        while joined.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1 {
            joined.pop();
            joined.push(' ');
            if let Some((number, line)) = lines.next() {
                joined.push_str(line);
                last = number;
            }
        }
        if let Some((key, value)) = joined.split_once('=') {
            directives.push(Directive {
                section: section.to_owned(),
                key: key.trim().to_owned(),
                value: value.trim().to_owned(),
                lines: first..=last,
            });
        }
    }
    directives
}

/// Splits the value of `ExecStart=` or `Environment=` into words, removing quotes and escapes.
pub fn split_words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            _ if quote == Some(c) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            '\\' => word.get_or_insert_default().extend(unescape(&mut chars)),
            _ if quote.is_none() && c.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

fn unescape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let letter = chars.next()?;
    let mut code =
        |digits, radix| u32::from_str_radix(&String::from_iter(chars.take(digits)), radix).ok();
    match letter {
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        's' => Some(' '),
        'x' => char::from_u32(code(2, 16)?),
        'u' => char::from_u32(code(4, 16)?),
        'U' => char::from_u32(code(8, 16)?),
        '0'..='3' => char::from_u32(letter.to_digit(8)? * 64 + code(2, 8)?),
        other => Some(other),
    }
}

/// Quotes a word for `Environment=`, and protects it from specifier expansion. For `ExecStart=`, also double each `$`.
pub fn unit_word(word: &str) -> String {
    let word = word.replace('%', "%%");
    if !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || "\"'\\;".contains(c)) {
        return word;
    }
    let escaped = word.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
}

/// Replaces the specifiers of systemd.unit(5) that have a fixed meaning for a system service. `of_host` gives those that
/// depend on the host.
pub fn expand_specifiers(
    unit: &str,
    text: &str,
    of_host: impl Fn(char) -> Option<String>,
) -> String {
    let stem = unit.trim_end_matches(".service");
    let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
    let mut expanded = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let Some(letter) = (c == '%').then(|| chars.next()).flatten() else {
            expanded.push(c);
            continue;
        };
        expanded += &match letter {
            '%' => "%".to_owned(),
            'n' => unit.to_owned(),
            'N' => stem.to_owned(),
            'p' => prefix.to_owned(),
            'i' => instance.to_owned(),
            'I' => instance.replace('-', "/"),
            'd' => format!("/run/credentials/{unit}"),
            'h' => "/root".to_owned(),
            't' => "/run".to_owned(),
            'C' => "/var/cache".to_owned(),
            'E' => "/etc".to_owned(),
            'L' => "/var/log".to_owned(),
            'S' => "/var/lib".to_owned(),
            other => of_host(other).unwrap_or_else(|| format!("%{other}")),
        };
    }
    expanded
}

/// Substitutes variables in a command. `$NAME` as a whole word is split into words, and `${NAME}` is replaced in place.
pub fn expand_command(words: &[String], lookup: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut expanded = Vec::new();
    for word in words {
        if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
            expanded.extend(split_words(&lookup(name).unwrap_or_default()));
            continue;
        }
        let (mut text, mut rest) = (String::new(), word.as_str());
        while let Some((before, after)) = rest.split_once('$') {
            text.push_str(before);
            let braced = after.strip_prefix('{').and_then(|inner| inner.split_once('}'));
            if let Some((name, tail)) = braced {
                text.push_str(&lookup(name).unwrap_or_default());
                rest = tail;
            } else {
                text.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
        expanded.push(text + rest);
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuation_lines_are_joined_across_comments() {
        let text = "[Service]\r\n# a \\\r\nExecStart = /bin/etcd \\\r\n  #--old \\\r\n  --name=a\r\nUser=\r\n";
        let directives = parse_unit(text);
        let found: Vec<_> = directives.iter().map(|line| (&*line.key, &*line.value)).collect();
        assert_eq!(found, [("ExecStart", "/bin/etcd  --name=a"), ("User", "")]);
        assert_eq!(directives[0].section, "Service");
        assert_eq!(directives[0].lines, 2..=4);
    }

    #[test]
    fn quoted_words_read_back() {
        assert_eq!(split_words(r#"a="b c" 'd"' "" e\x41\sf"#), ["a=b c", "d\"", "", "eA f"]);
        assert_eq!(split_words(r"a\040b\u00e9\U00000041"), ["a béA"]);
        for word in ["plain", "", "a b", "q\"'\\", "two\nlines"] {
            assert_eq!(split_words(&unit_word(word)), [word]);
        }
    }

    /// The examples of systemd.service(5), "Command lines".
    #[test]
    fn variables_expand_as_in_systemd() {
        let lookup = |name: &str| (name == "TWO").then(|| "'two two' too".to_owned());
        let words = split_words("$TWO ${TWO} $NONE ${NONE} a$TWO $$TWO");
        let expected = ["two two", "too", "'two two' too", "", "a$TWO", "$TWO"];
        assert_eq!(expand_command(&words, lookup), expected);
    }
}
