//! Finds keys by name, and on request by value, at any depth under a prefix. It keeps only the matches.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use quorate_client::prefix_end;
use quorate_client::proto::mvccpb::KeyValue;
use quorate_keyspace::{LiveView, View};
use quorate_kubernetes::{Encrypted, is_secret};

use super::Source;
use super::prefix::{branch_of, in_range};
use super::tasks::{REPORT_EVERY, Replier};
use crate::query::{Entry, KeyRow, Matches, Reply, Response, SearchEnd};
use crate::style::printable;
use crate::widgets::Filter;

const MATCHES_MAX: usize = 1000;

/// Every key press starts a new search, and etcd finishes counting a range even if its client has given up.
const TYPING_PAUSE: Duration = Duration::from_millis(300);

/// A search of a file can be cancelled after this many keys.
const INDEX_PAGE: usize = 1000;

/// With `hide`, the values are searched too, except under those prefixes.
pub async fn in_cluster(
    source: &mut Source,
    prefix: &[u8],
    text: &str,
    hide: Option<&[String]>,
    replier: &Replier,
) -> Response {
    tokio::time::sleep(TYPING_PAUSE).await;
    let (member, mut search) = (source.best().await?, Search::new(prefix, text, replier));
    let visit = |page: &[KeyValue], n_total| {
        for pair in page {
            let value = hide.and_then(|hide| search.searchable(&pair.key, &pair.value, hide));
            search.add(KeyRow::from(pair), value)?;
        }
        search.report(n_total);
        ControlFlow::Continue(())
    };
    let (prefix, pacer) = (prefix.to_vec().into(), source.pacer.clone());
    let listed = LiveView::list(&member, prefix, hide.is_none(), pacer, visit).await;
    listed.map_err(|error| error.to_string())?;
    Ok(search.finish())
}

pub async fn in_index(
    index: &[quorate_keyspace::Entry],
    prefix: &[u8],
    text: &str,
    replier: &Replier,
) -> Reply {
    let entries = in_range(index, prefix, &prefix_end(prefix));
    let mut search = Search::new(prefix, text, replier);
    for page in entries.chunks(INDEX_PAGE) {
        if search.add_page(page.iter().map(KeyRow::from), entries.len() as u64).is_break() {
            break;
        }
        tokio::task::yield_now().await;
    }
    search.finish()
}

pub async fn values_in_file(
    (file, index): (View, &[quorate_keyspace::Entry]),
    prefix: &[u8],
    text: &str,
    hide: &[String],
    replier: &Replier,
) -> Result<Reply, quorate_keyspace::Error> {
    let entries = in_range(index, prefix, &prefix_end(prefix));
    let mut search = Search::new(prefix, text, replier);
    for entry in entries {
        let value = file.value(entry).await?;
        let value = search.searchable(&entry.key, &value, hide);
        if search.add(KeyRow::from(entry), value).is_break() {
            break;
        }
        search.report(entries.len() as u64);
        tokio::task::yield_now().await;
    }
    Ok(search.finish())
}

struct Search<'a> {
    prefix: &'a [u8],
    filter: Filter,
    found: Matches,
    replier: &'a Replier,
    reported: Instant,
}

impl<'a> Search<'a> {
    fn new(prefix: &'a [u8], text: &str, replier: &'a Replier) -> Self {
        // Only the part after the prefix is compared, but a pasted key includes the prefix.
        let filter = Filter::new(
            text.strip_prefix(&printable(prefix)).filter(|_| prefix != b"/").unwrap_or(text),
        );
        Self { prefix, filter, found: Matches::default(), replier, reported: Instant::now() }
    }

    fn add_page(
        &mut self,
        mut page: impl Iterator<Item = KeyRow>,
        n_total: u64,
    ) -> ControlFlow<()> {
        page.try_for_each(|row| self.add(row, None))?;
        self.report(n_total);
        ControlFlow::Continue(())
    }

    fn report(&mut self, n_total: u64) {
        self.found.n_total = n_total;
        if self.reported.elapsed() >= REPORT_EVERY {
            self.reported = Instant::now();
            self.replier.report(Reply::Matches(self.found.clone()));
        }
    }

    /// `None` for a hidden value, because whether it matches would reveal it.
    fn searchable<'v>(&mut self, key: &[u8], value: &'v [u8], hide: &[String]) -> Option<&'v [u8]> {
        let is_hidden = hide.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
            || Encrypted::of(value).is_some()
            || is_secret(value);
        self.found.n_hidden += u64::from(is_hidden);
        (!is_hidden).then_some(value)
    }

    fn add(&mut self, row: KeyRow, value: Option<&[u8]>) -> ControlFlow<()> {
        self.found.n_searched += 1;
        if let Some(Entry::Folder { prefix, n_keys }) = self.found.entries.last_mut()
            && row.key.starts_with(prefix)
        {
            *n_keys += 1;
        } else if self.fits(&row.key, value) {
            if self.found.entries.len() == MATCHES_MAX {
                self.found.end = Some(SearchEnd::TooManyMatches);
                return ControlFlow::Break(());
            }
            self.found.entries.push(match self.matching_folder(&row.key) {
                Some(prefix) => Entry::Folder { prefix, n_keys: 1 },
                None => Entry::Key(row),
            });
        }
        ControlFlow::Continue(())
    }

    /// The outermost folder of `key` in which every key matches.
    fn matching_folder(&self, key: &[u8]) -> Option<Vec<u8>> {
        let outermost = branch_of(self.prefix, key).filter(|_| self.filter.fits_any_extension());
        std::iter::successors(outermost, |folder| branch_of(folder, key))
            .find(|folder| self.fits(folder, None))
    }

    fn fits(&self, key: &[u8], value: Option<&[u8]>) -> bool {
        // The prefix's last slash is kept, so that `/name` finds a direct child too.
        let start = self.prefix.strip_suffix(b"/").unwrap_or(self.prefix).len();
        let mut text = printable(key.get(start..).unwrap_or(key));
        if let Some(value) = value {
            text.push('\n');
            text.push_str(&String::from_utf8_lossy(value));
        }
        self.filter.fits(&text)
    }

    fn finish(mut self) -> Reply {
        self.found.end.get_or_insert(SearchEnd::Complete);
        Reply::Matches(self.found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(prefix: &str, text: &str, keys: impl Iterator<Item = String>) -> Matches {
        let replier = Replier { query_id: 1, answers: tokio::sync::mpsc::channel(1).0 };
        let mut search = Search::new(prefix.as_bytes(), text, &replier);
        let row = |key: String| KeyRow { key: key.into(), ..KeyRow::default() };
        _ = search.add_page(keys.map(row), 0);
        search.found
    }

    fn found(text: &str) -> Vec<String> {
        let keys = ["/app/ci/Shop-tests", "/app/mode", "/app/shop/api", "/app/shop/web/a"];
        let name = |entry| match entry {
            Entry::Folder { prefix, n_keys } => format!("{} {n_keys}", printable(&prefix)),
            Entry::Key(row) => printable(&row.key),
            Entry::Gap { .. } => panic!("a search leaves no gaps"),
        };
        search("/app/", text, keys.into_iter().map(String::from))
            .entries
            .into_iter()
            .map(name)
            .collect()
    }

    #[test]
    fn names_match_at_any_depth_below_the_prefix() {
        assert_eq!(found("shop"), ["/app/ci/Shop-tests", "/app/shop/ 2"]);
        assert_eq!(found("Shop"), ["/app/ci/Shop-tests"]);
        assert_eq!(found("ap"), ["/app/shop/api"]);
        assert_eq!([found("/mode"), found("/app/mode")], [["/app/mode"]; 2]);
    }

    /// A folder can be deleted or restored as a whole.
    #[test]
    fn a_folder_never_stands_for_a_key_that_does_not_match() {
        assert_eq!(found("shop/ !web"), ["/app/shop/api"]);
        assert_eq!(found("//shop/[^/]*$"), ["/app/shop/api"]);
    }

    #[test]
    fn a_search_with_too_many_matches_stops() {
        let found = search("", "key", (0_u64..).map(|number| format!("key-{number}")));
        assert_eq!(
            (found.entries.len(), found.end),
            (MATCHES_MAX, Some(SearchEnd::TooManyMatches))
        );
    }
}
