//! Bounds how deeply YAML's brackets nest, without parsing it.
//!
//! The parser's time for each token grows with that depth, and it reads a whole document before it checks its own limit.
//! Counting brackets is not enough, because a closing one may be inside a string or a comment. Only the parser knows where
//! those start, so this follows every possible reading, and keeps the greatest depth for each [`Context`].

use quorate_kubernetes::limits::DEPTH_MAX;

#[derive(Clone, Copy)]
enum Context {
    /// The only one in which brackets count.
    Bare,
    DoubleQuoted,
    Escape,
    SingleQuoted,
    Comment,
    /// `!<…>`
    VerbatimTag,
}

impl Context {
    const ENCLOSED: [Self; 5] =
        [Self::DoubleQuoted, Self::Escape, Self::SingleQuoted, Self::Comment, Self::VerbatimTag];

    /// The context that `letter` may start between brackets.
    fn started_by(previous: char, letter: char) -> Option<Self> {
        let starts_token = || previous.is_whitespace() || "[{,:?".contains(previous);
        match letter {
            '"' if starts_token() => Some(Self::DoubleQuoted),
            // An escaped quote, `''`, reads like the end of one string and the start of the next.
            '\'' if starts_token() || previous == '\'' => Some(Self::SingleQuoted),
            '#' if !previous.is_alphanumeric() => Some(Self::Comment),
            '<' if previous == '!' => Some(Self::VerbatimTag),
            _ => None,
        }
    }

    fn after(self, letter: char) -> Self {
        match (self, letter) {
            (Self::DoubleQuoted, '\\') => Self::Escape,
            (Self::Escape, _) => Self::DoubleQuoted,
            (Self::DoubleQuoted, '"')
            | (Self::SingleQuoted, '\'')
            | (Self::Comment, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
            | (Self::VerbatimTag, '>') => Self::Bare,
            _ => self,
        }
    }
}

pub fn may_be_too_deep(text: &str) -> bool {
    let mut depths = [0_usize; Context::ENCLOSED.len() + 1];
    let mut previous = '\n';
    for letter in text.chars() {
        let before = std::mem::take(&mut depths);
        let mut reach = |context: Context, depth: usize| {
            depths[context as usize] = depths[context as usize].max(depth);
        };
        let bare = match letter {
            '[' | '{' => before[Context::Bare as usize] + 1,
            ']' | '}' => before[Context::Bare as usize].saturating_sub(1),
            _ => before[Context::Bare as usize],
        };
        if bare > DEPTH_MAX {
            return true;
        }
        reach(Context::Bare, bare);
        if let Some(started) = Context::started_by(previous, letter) {
            reach(started, bare);
        }
        for context in Context::ENCLOSED {
            if before[context as usize] > 0 {
                reach(context.after(letter), before[context as usize]);
            }
        }
        previous = letter;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_closing_bracket_does_not_count() {
        let levels = [
            "[",
            "{a: ",
            r#"["]","#,
            r#"["\"]","#,
            "['a'']',",
            "[ #]\n",
            "[!<]> a,",
            r#"[a"b, "]","#,
        ];
        for level in levels {
            assert!(may_be_too_deep(&level.repeat(DEPTH_MAX + 1)), "{level}");
            assert!(!may_be_too_deep(&level.repeat(DEPTH_MAX / 2)), "{level}");
        }
    }

    #[test]
    fn ordinary_documents_are_shallow_at_any_length() {
        let part = r#"- name: "it's" # see [1]
  args: ["-c", 'echo [a]', "{{ .b }}"] # don't
  limits: {cpu: "1", list: [[], {}]}
  script: |
    if [ "$a" = 'b' ]; then echo "${c}"; fi
"#;
        assert!(!may_be_too_deep(&part.repeat(1000)));
    }
}
