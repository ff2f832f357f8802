//! Searching the keys. The matches take the place of the tree, so they open, scroll and are marked like any other rows.

use ratatui::text::{Line, Span};

use super::screen::{Keys, Marked};
use super::tree::Folder;
use crate::app::{Request, World};
use crate::keymap::Action;
use crate::query::{Matches, Query, Reply, Response, SearchEnd, reason};
use crate::style::{count, prefix_name, several};
use crate::widgets::{Filter, List};

#[derive(Debug)]
pub(super) struct Search {
    text: String,
    scope: Scope,
    state: State,
    /// The latest reply. Its entries are in the tree.
    found: Matches,
    /// The tree to return to, with its selection and marks.
    tree: (Folder, List, Marked),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Names,
    NamesAndValues,
}

#[derive(Debug)]
enum State {
    Running { query_id: u64 },
    Stopped,
    Ended(SearchEnd),
    Failed(String),
}

impl Keys {
    /// Replaces any earlier search. An empty text returns to the tree.
    pub(super) fn start_search(
        &mut self,
        text: &str,
        scope: Scope,
        world: &mut World,
    ) -> Vec<Request> {
        self.end_search();
        let filter = Filter::new(text);
        if filter.is_empty() {
            return Vec::new();
        }
        let prefix = self.root.prefix.clone();
        self.abandon_reads();
        let root = std::mem::replace(&mut self.root, Folder::for_matches(prefix.clone()));
        let tree = (root, std::mem::take(&mut self.list), std::mem::take(&mut self.marked));
        let query = match scope {
            Scope::Names => Query::Search { prefix, text: text.into() },
            Scope::NamesAndValues => {
                let hide = world.settings.hidden_prefixes();
                Query::SearchValues { prefix, text: text.into(), hide }
            }
        };
        let (query_id, request) = world.read(self.origin, query);
        let (state, requests) = match filter.fault() {
            Some(fault) => (State::Failed(fault.to_owned()), Vec::new()),
            None => (State::Running { query_id }, vec![request]),
        };
        let found = Matches::default();
        self.search = Some(Search { text: text.to_owned(), scope, state, found, tree });
        self.wants_last = false;
        requests
    }

    /// Repeats the search on a fresh tree.
    pub(super) fn refresh_search(&mut self, world: &mut World) -> Vec<Request> {
        let Some(Search { text, scope, .. }) = &self.search else { return Vec::new() };
        let (text, scope) = (text.clone(), *scope);
        self.end_search();
        self.discard_rows();
        self.start_search(&text, scope, world)
    }

    /// Values cost far more to read than names, so each new text starts without them.
    pub(super) fn switch_search_scope(&mut self, world: &mut World) -> Vec<Request> {
        let Some(search) = &self.search else {
            let key = world.keymap.label(Action::Filter);
            return vec![Request::ShowMessage(format!("enter a search with {key} first"))];
        };
        let scope = if search.scope == Scope::Names { Scope::NamesAndValues } else { Scope::Names };
        let text = search.text.clone();
        self.start_search(&text, scope, world)
    }

    /// Keeps the matches so far. Returns `false` if no search is running.
    pub(super) fn stop_search(&mut self) -> bool {
        let Some(search) = &mut self.search else { return false };
        let State::Running { query_id } = search.state else { return false };
        search.state = State::Stopped;
        self.abandoned.push(query_id);
        true
    }

    /// Returns to the tree. Returns `false` if it is shown already.
    pub(super) fn end_search(&mut self) -> bool {
        self.stop_search();
        let Some(search) = self.search.take() else { return false };
        self.abandon_reads();
        (self.root, self.list, self.marked) = search.tree;
        true
    }

    /// Gives up the reads of the rows that are shown.
    pub(super) fn abandon_reads(&mut self) {
        self.abandoned.extend(self.root.abandon_reads());
        self.abandoned.extend(self.follow.stop());
    }

    pub(super) fn on_search_reply(&mut self, query_id: u64, reply: &Response) {
        let Some(search) = &mut self.search else { return };
        match reply {
            _ if !matches!(search.state, State::Running { query_id: own } if own == query_id) => {}
            Ok(Reply::Matches(found)) => {
                self.root.set_matches(&found.entries);
                search.found = Matches { entries: Vec::new(), ..*found };
                search.state = found.end.map_or(State::Running { query_id }, State::Ended);
            }
            Ok(_) => {}
            Err(error) => search.state = State::Failed(reason(error, "keys")),
        }
    }
}

impl Search {
    pub fn is_running(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    /// The scope that [`Keys::switch_search_scope`] leads to.
    pub fn other_scope_label(&self) -> &'static str {
        if self.scope == Scope::Names { "values" } else { "names" }
    }

    /// Until then, the last folder may have more keys than were counted.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended(_))
    }

    /// How many keys match, and whether there may be more.
    pub fn summary(&self, matches: &Folder, world: &World) -> Line<'static> {
        let theme = &world.look.theme;
        let n_found = count(matches.count().unwrap_or(0));
        let Matches { n_searched, n_total, n_hidden, .. } = self.found;
        let percent = (n_searched * 100).checked_div(n_total).unwrap_or(0).min(99);
        let (text, style) = match &self.state {
            State::Running { .. } => {
                (format!("{n_found} found so far, {percent}% searched"), theme.quiet)
            }
            State::Stopped => {
                let key = world.keymap.label(Action::Refresh);
                (
                    format!("{n_found} found, stopped at {percent}%; {key} starts again"),
                    theme.warning,
                )
            }
            State::Ended(SearchEnd::Complete) => {
                (format!("{n_found} found among {}", several(n_searched, "key")), theme.quiet)
            }
            State::Ended(SearchEnd::TooManyMatches) => {
                (format!("only the first {n_found}; try a longer text"), theme.warning)
            }
            State::Failed(error) => (format!("search failed: {error}"), theme.warning),
        };
        let scope = if self.scope == Scope::Names { "" } else { "in names and values   " };
        let hidden = match n_hidden {
            0 => String::new(),
            n => format!("; {} not searched", several(n, "hidden value")),
        };
        Line::from(vec![
            Span::styled(prefix_name(&matches.prefix), theme.strong),
            Span::styled(format!("   \"{}\"   ", self.text), theme.key),
            Span::styled(scope, theme.text),
            Span::styled(text, style),
            Span::styled(hidden, theme.quiet),
        ])
    }
}
