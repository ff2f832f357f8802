//! Scrolls and searches a document as `less` does: `/` finds a text or a regex, and `n` and `N` step through the rows that match.

use std::ops::Range;
use std::sync::Arc;

use ratatui::style::Style;
use ratatui::text::{Line, Span};

use super::Scroll;
use super::filter::smart_case_regex;
use crate::app::World;
use crate::keymap::Action;
use crate::style::{Area, Theme, count};
use crate::value::Document;

#[derive(Debug, Default)]
pub struct TextView {
    document: Arc<Document>,
    pub scroll: Scroll,
    pattern: String,
    /// The top row when the operator began to type the pattern.
    origin: usize,
    /// As ranges of the document's text.
    matches: Vec<Range<usize>>,
    /// The rows in which a match starts.
    matching_rows: Vec<usize>,
    /// An index into `matching_rows`.
    current: Option<usize>,
}

impl TextView {
    /// Keeps the position and the pattern.
    pub fn show(&mut self, document: Arc<Document>) {
        self.document = document;
        self.find_matches();
    }

    pub fn is_at_end(&self) -> bool {
        self.window().end == self.document.n_rows()
    }

    fn window(&self) -> Range<usize> {
        self.scroll.last_text_window(self.document.n_rows())
    }

    pub fn begin_search(&mut self) -> Option<String> {
        self.origin = self.window().start;
        Some(String::new())
    }

    /// Shows the first match from where the search began, or else the nearest one before that.
    pub fn search(&mut self, pattern: &str, world: &World) {
        self.pattern = world.look.symbols.displayed(pattern).into_owned();
        self.find_matches();
        self.scroll.at = self.origin;
        self.go_to(self.n_rows_before(self.origin).min(self.matching_rows.len().saturating_sub(1)));
    }

    /// Returns `false` if there was no search.
    pub fn end_search(&mut self) -> bool {
        let had_pattern = !std::mem::take(&mut self.pattern).is_empty();
        self.find_matches();
        had_pattern
    }

    fn find_matches(&mut self) {
        let find = |expression: &str| {
            let regex = smart_case_regex(expression).ok().filter(|_| !expression.is_empty())?;
            let found = regex.find_iter(self.document.text()).filter(|found| !found.is_empty());
            Some(Vec::from_iter(found.map(|found| found.range()))).filter(|all| !all.is_empty())
        };
        // Values are full of dots and brackets, so the literal text is tried first.
        let matches = find(&regex::escape(&self.pattern)).or_else(|| find(&self.pattern));
        (self.matches, self.current) = (matches.unwrap_or_default(), None);
        self.matching_rows =
            self.matches.iter().map(|found| self.document.row_of(found.start)).collect();
        self.matching_rows.dedup();
    }

    /// The number of matching rows above `row`.
    fn n_rows_before(&self, row: usize) -> usize {
        self.matching_rows.partition_point(|matching| *matching < row)
    }

    fn go_to(&mut self, index: usize) {
        if let Some(row) = self.matching_rows.get(index) {
            (self.current, self.scroll.at) = (Some(index), *row);
        }
    }

    pub fn handle_action(&mut self, action: Action) {
        let n_rows = self.matching_rows.len().max(1);
        let from_top = self.n_rows_before(self.window().start);
        match action {
            Action::NextPoint => self.go_to(self.current.map_or(from_top, |at| at + 1) % n_rows),
            Action::PreviousPoint => {
                self.go_to((self.current.unwrap_or(from_top) + n_rows - 1) % n_rows)
            }
            action => {
                if self.scroll.scroll_text(action, self.document.n_rows()) {
                    self.current = None;
                }
            }
        }
    }

    pub fn draw(&self, world: &World, area: &mut Area<'_>) {
        let status = self.status(world);
        let height = area.lines_left().saturating_sub(usize::from(status.is_some()));
        let window = self.scroll.text_window(self.document.n_rows(), height);
        window.clone().for_each(|row| area.line(&self.line(row, &world.look.theme)));
        (window.len()..height).for_each(|_| area.skip());
        status.iter().for_each(|line| area.line(line));
    }

    fn line(&self, row: usize, theme: &Theme) -> Line<'_> {
        let mut line = Line::default();
        let mut push = |range: Range<usize>, style: Style| {
            line.push_span(Span::styled(&self.document.text()[range], style));
        };
        let is_current = self.current.is_some_and(|at| self.matching_rows[at] == row);
        let highlight = if is_current { theme.warning } else { theme.text }.patch(theme.badge);
        for (run, token) in self.document.row(row) {
            let later =
                &self.matches[self.matches.partition_point(|found| found.end <= run.start)..];
            let mut at = run.start;
            for found in later.iter().take_while(|found| found.start < run.end) {
                let inside = found.start.max(at)..found.end.min(run.end);
                push(at..inside.start, token.style(theme));
                at = inside.end;
                push(inside, highlight);
            }
            push(at..run.end, token.style(theme));
        }
        line
    }

    fn status(&self, world: &World) -> Option<Line<'static>> {
        let (theme, key) = (&world.look.theme, |action| world.keymap.label(action));
        let n_rows = count(self.matching_rows.len() as u64);
        let keys =
            format!("{} next, {} previous", key(Action::NextPoint), key(Action::PreviousPoint));
        let (text, style) = match self.current {
            _ if self.pattern.is_empty() => return None,
            _ if self.matches.is_empty() => ("no match in this view".to_owned(), theme.warning),
            Some(at) => (format!("match {} of {n_rows}; {keys}", at + 1), theme.quiet),
            None => (format!("{n_rows} found; {keys}"), theme.quiet),
        };
        Some(Line::from(vec![
            Span::styled(format!("/{}   ", self.pattern), theme.key),
            Span::styled(text, style),
        ]))
    }
}
