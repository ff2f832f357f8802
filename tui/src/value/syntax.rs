//! Finds the field names, strings and literals in lines of JSON or YAML. It only chooses colours, so it accepts any text.

use ratatui::style::Style;

use crate::style::Theme;

/// The meaning of a run of text, which selects its style.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Token {
    Plain,
    Field,
    String,
    /// A number, a boolean or null.
    Literal,
    /// A comment, or an unchanged line of a diff.
    Quiet,
    Added,
    Removed,
    /// The levels of a log line.
    Warning,
    Error,
}

impl Token {
    pub fn style(self, theme: &Theme) -> Style {
        match self {
            Self::Plain => theme.text,
            Self::Field => theme.field,
            Self::String => theme.string,
            Self::Literal => theme.literal,
            Self::Quiet => theme.quiet,
            Self::Added => theme.added,
            Self::Removed => theme.removed,
            Self::Warning => theme.warning,
            Self::Error => theme.critical,
        }
    }
}

/// The byte offset at which each run of a line ends, with its token. Text after the last run is plain.
pub type Runs = Vec<(usize, Token)>;

/// The language of a value. It carries state between lines, so `runs` must get the lines in order.
#[derive(Debug)]
pub enum Syntax {
    Plain,
    Json,
    Yaml {
        /// Within a block scalar (`|` or `>`), the indentation of the field or item that it belongs to.
        block: Option<usize>,
    },
}

impl Syntax {
    const YAML: Self = Self::Yaml { block: None };

    /// Treats text as YAML if it starts like a YAML document.
    pub fn guess(lines: &[String]) -> Self {
        let mut content = lines.iter().map(|line| line.trim());
        let first = content.find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or("");
        let field = first.trim_start_matches("- ");
        let is_field = field_end(field).is_some_and(|end| !field[..end].contains(' '));
        if first == "---" || is_field { Self::YAML } else { Self::Plain }
    }

    pub fn runs(&mut self, line: &str) -> Runs {
        match self {
            Self::Plain => Runs::new(),
            Self::Json => flow_runs(line, 0),
            Self::Yaml { block } => yaml_runs(line, block),
        }
    }
}

/// The length of the quoted string that `text` starts with. An unclosed one takes all the text.
fn quoted_length(text: &[u8]) -> usize {
    let mut at = 1;
    while at < text.len() && text[at] != text[0] {
        at += if text[at] == b'\\' && text[0] == b'"' { 2 } else { 1 };
    }
    (at + 1).min(text.len())
}

fn scalar_token(text: &str) -> Token {
    let is_number =
        text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok();
    if is_number || matches!(text, "true" | "false" | "null" | "~") {
        Token::Literal
    } else {
        Token::String
    }
}

/// JSON, or YAML's flow style, from the byte `start` on.
fn flow_runs(line: &str, mut start: usize) -> Runs {
    let is_punctuation = |byte: &u8| b"{}[],: ".contains(byte);
    let mut runs = Runs::new();
    while start < line.len() {
        let rest = &line.as_bytes()[start..];
        let is_plain = is_punctuation(&rest[0]);
        let end = start
            + match rest[0] {
                b'"' | b'\'' => quoted_length(rest),
                _ => rest.iter().take_while(|byte| is_punctuation(byte) == is_plain).count(),
            };
        let token = if is_plain {
            Token::Plain
        } else if line[end..].trim_start_matches(' ').starts_with(':') {
            Token::Field
        } else {
            scalar_token(&line[start..end])
        };
        runs.push((end, token));
        start = end;
    }
    runs
}

/// The offset of the colon, if the text starts with a field name.
fn field_end(text: &str) -> Option<usize> {
    let is_colon = |at: &usize| text[*at..] == *":" || text[*at..].starts_with(": ");
    match text.as_bytes().first()? {
        b'"' | b'\'' => Some(quoted_length(text.as_bytes())).filter(is_colon),
        b'{' | b'[' | b'#' => None,
        _ => text.match_indices(':').map(|(at, _)| at).find(is_colon),
    }
}

/// Splits one line of YAML. `block` is the state in `Syntax::Yaml`, and is updated for the next line.
fn yaml_runs(line: &str, block: &mut Option<usize>) -> Runs {
    let offset = |rest: &str| line.len() - rest.len();
    let content = line.trim_start_matches(' ');
    if block.is_some_and(|parent| content.is_empty() || offset(content) > parent) {
        return vec![(line.len(), Token::String)];
    }
    let mut rest = content.trim_start_matches("- ").trim_start_matches(' ');
    let mut runs = vec![(offset(rest), Token::Plain)];
    // The indentation of the list item or field on this line, in case it starts a block scalar.
    let mut parent = offset(rest).saturating_sub("- ".len()).max(offset(content));
    if let Some(end) = field_end(rest) {
        parent = offset(rest);
        runs.push((parent + end, Token::Field));
        rest = rest[end + 1..].trim_start_matches(' ');
        runs.push((offset(rest), Token::Plain));
    }
    *block = rest.starts_with(['|', '>']).then_some(parent);
    match rest.as_bytes().first() {
        None | Some(b'|' | b'>') => {}
        Some(b'{' | b'[') => runs.extend(flow_runs(line, offset(rest))),
        Some(b'#') => runs.push((line.len(), Token::Quiet)),
        Some(_) if rest == "---" || rest == "-" => {}
        Some(first) => {
            let quoted = if b"\"'".contains(first) { quoted_length(rest.as_bytes()) } else { 0 };
            let end = rest[quoted..].find(" #").map_or(rest.len(), |at| quoted + at);
            runs.push((offset(rest) + end, scalar_token(rest[..end].trim_end())));
            runs.push((line.len(), Token::Quiet));
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encloses each run that is not plain in the first letter of its token and angle brackets.
    fn marked(mut syntax: Syntax, text: &str) -> String {
        let mut out = String::new();
        for line in text.lines() {
            let mut start = 0;
            for (end, token) in syntax.runs(line) {
                out += &match &line[start..end] {
                    run if run.is_empty() || token == Token::Plain => run.to_owned(),
                    run => format!("{}<{run}>", &format!("{token:?}")[..1]),
                };
                start = end;
            }
            out = out + &line[start..] + "\n";
        }
        out
    }

    #[test]
    fn json() {
        let text = r#"{"名": "a\": b", "n" : [-1.5e3, null, "true"]}"#;
        let expected = r#"{F<"名">: S<"a\": b">, F<"n"> : [L<-1.5e3>, L<null>, S<"true">]}"#;
        assert_eq!(marked(Syntax::Json, text).trim_end(), expected);
    }

    #[test]
    fn yaml() {
        let text = "# top\nurl: http://a:1 # why\nlist:\n- 'a: #b'\n- file: |-\n    k: 1\n\n    # text\n  \
                    port: 80\nflow: {a: [1]}\n";
        let expected = "Q<# top>\nF<url>: S<http://a:1>Q< # why>\nF<list>:\n- S<'a: #b'>\n- F<file>: |-\n\
                        S<    k: 1>\n\nS<    # text>\n  F<port>: L<80>\nF<flow>: {F<a>: [L<1>]}\n";
        assert_eq!(marked(Syntax::YAML, text), expected);
    }

    #[test]
    fn prose_is_not_yaml() {
        let is_yaml = |line: &str| matches!(Syntax::guess(&[line.into()]), Syntax::Yaml { .. });
        assert!(is_yaml("名称: 北京") && is_yaml("---") && is_yaml("- name:"));
        assert!(!is_yaml("http://a:1") && !is_yaml("a sentence: with a colon") && !is_yaml(""));
    }

    /// Every line of up to four of these characters is split in order, and between characters.
    #[test]
    fn any_text_is_accepted() {
        let letters = ["", "\"", "'", "\\", "北", ":", " ", "-", "#", "|", "{"];
        for number in 0..letters.len().pow(4) {
            let letter = |digit| letters[number / letters.len().pow(digit) % letters.len()];
            let line: String = (0..4).map(letter).collect();
            for syntax in [Syntax::Json, Syntax::YAML] {
                let kept = marked(syntax, &line).replace(['<', '>', 'F', 'S', 'L', 'Q', '\n'], "");
                assert_eq!(kept, line);
            }
        }
    }
}
