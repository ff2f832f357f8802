//! Coloured text that is already wrapped, so that any row can be drawn without reading the others.

use std::ops::Range;

use super::Token;
use crate::style::wrapped_ranges;

/// The text, split into rows and runs. A run is a stretch of text in one colour. A document has three allocations
/// whatever its size, so it is quick to drop.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Document {
    text: String,
    /// Each run's byte range in `text`, and the token that selects its colour.
    runs: Vec<(Range<usize>, Token)>,
    /// Each row's part of `runs`.
    rows: Vec<Range<usize>>,
}

impl Document {
    pub fn n_rows(&self) -> usize {
        self.rows.len()
    }

    pub fn row(&self, at: usize) -> impl Iterator<Item = (&str, Token)> {
        let runs = self.runs[self.rows[at].clone()].iter();
        runs.map(|(range, token)| (&self.text[range.clone()], *token))
    }

    /// Appends a line, wrapped to `width`. Each row starts with `prefix`, such as the `+ ` of a diff, in the colour of
    /// the first run. `runs` holds the byte offset in `line` at which each run ends, and its token.
    pub(super) fn push(
        &mut self,
        prefix: &str,
        line: &str,
        mut runs: &[(usize, Token)],
        width: usize,
    ) {
        let prefix_token = runs.first().map_or(Token::Plain, |(_, token)| *token);
        for Range { mut start, end } in wrapped_ranges(line, width.saturating_sub(prefix.len())) {
            let first = self.runs.len();
            self.push_run(prefix, prefix_token);
            while start < end {
                // Skip the runs that end before this position.
                runs = &runs[runs.iter().take_while(|(run_end, _)| *run_end <= start).count()..];
                let (run_end, token) = runs.first().copied().unwrap_or((end, Token::Plain));
                self.push_run(&line[start..run_end.min(end)], token);
                start = run_end;
            }
            self.rows.push(first..self.runs.len());
        }
    }

    fn push_run(&mut self, text: &str, token: Token) {
        if !text.is_empty() {
            self.runs.push((self.text.len()..self.text.len() + text.len(), token));
            self.text.push_str(text);
        }
    }
}
