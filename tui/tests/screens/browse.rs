//! The pane beside the key tree, the rows that follow the cluster, and locks. A map of keys stands for the cluster.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_observe::{Value, samples};
use quorate_tui::app::{Effect, Message, update};
use quorate_tui::query::{Entry, Found, KeyRow, KeyValue, Query, Reply};
use quorate_tui::workers::branch_of;

use super::golden_file::GoldenFile;
use super::session::{self, SECRET_KEY, Session};

const SECRET: &str = r#"{"apiVersion":"v1","kind":"Secret","data":{"a":"hunter2"}}"#;

struct Browser {
    session: Session,
    keys: BTreeMap<Vec<u8>, KeyValue>,
    revision: i64,
    queries: Vec<Query>,
    /// How long the cluster takes to answer.
    delay: Duration,
    /// How many keys a folder's first key stands for.
    weight: u64,
}

impl Browser {
    fn new(width: u16, height: u16, pairs: &[(&str, &str)]) -> Self {
        let mut browser = Self {
            session: Session::new(samples::healthy(), width, height),
            keys: BTreeMap::new(),
            revision: 1,
            queries: Vec::new(),
            delay: Duration::ZERO,
            weight: 1,
        };
        for (key, value) in pairs {
            browser.put(key, value, 0);
        }
        browser.poll(1);
        browser
    }

    fn put(&mut self, key: &str, value: &str, lease: i64) {
        self.revision += 1;
        let created =
            KeyValue { key: key.into(), create_revision: self.revision, ..KeyValue::default() };
        let pair = self.keys.entry(key.into()).or_insert(created);
        pair.value = value.into();
        pair.size = value.len() as u64;
        pair.version += 1;
        pair.mod_revision = self.revision;
        pair.lease = lease;
    }

    fn delete(&mut self, key: &str) {
        self.revision += 1;
        self.keys.remove(key.as_bytes());
    }

    /// Lets time pass, with one snapshot a second.
    fn poll(&mut self, seconds: u32) -> &mut Self {
        for _ in 0..seconds {
            self.session.app.world.now += Duration::from_secs(1);
            let mut cluster = samples::healthy();
            for member in &mut cluster.members {
                member.revision = Value::Known(self.revision);
            }
            self.send(Message::Snapshot(cluster.into()));
        }
        self
    }

    /// The number of queries while another client writes every second.
    fn n_queries_under_writes(&mut self, seconds: u32) -> usize {
        self.queries.clear();
        for _ in 0..seconds {
            self.revision += 1;
            self.poll(1);
        }
        self.queries.len()
    }

    fn press(&mut self, keys: &str) -> &mut Self {
        session::key_presses(keys).for_each(|message| self.send(message));
        self
    }

    fn send(&mut self, message: Message) {
        let mut waiting = VecDeque::from([message]);
        while let Some(message) = waiting.pop_front() {
            for effect in update(&mut self.session.app, message) {
                if let Effect::Ask { query_id, question, .. } = effect {
                    self.session.app.world.now += self.delay;
                    waiting
                        .push_back(Message::Answer { query_id, reply: Ok(self.answer(&question)) });
                    self.queries.push(question);
                }
            }
        }
    }

    fn answer(&self, query: &Query) -> Reply {
        match query {
            Query::Folder { prefix, from, to, .. } => Reply::Folder(self.list(prefix, from, to)),
            Query::Preview { key } | Query::Value { key, .. } => {
                Reply::Value(self.keys.get(key).cloned().map_or(Found::Nothing, Found::Value))
            }
            other => session::answer(other).remove(0),
        }
    }

    fn list(&self, prefix: &[u8], from: &[u8], to: &[u8]) -> Vec<Entry> {
        let mut entries = Vec::new();
        let is_in_range = |pair: &&KeyValue| *pair.key >= *from && (to == [0] || *pair.key < *to);
        for pair in self.keys.values().filter(is_in_range) {
            match (branch_of(prefix, &pair.key), entries.last_mut()) {
                (Some(branch), Some(Entry::Folder { prefix, n_keys })) if *prefix == branch => {
                    *n_keys += 1
                }
                (Some(prefix), _) => entries.push(Entry::Folder { prefix, n_keys: self.weight }),
                (None, _) => entries.push(Entry::Key(KeyRow {
                    key: pair.key.clone(),
                    version: pair.version,
                    mod_revision: pair.mod_revision,
                    lease: pair.lease,
                    create_revision: pair.create_revision,
                })),
            }
        }
        entries
    }

    #[track_caller]
    fn shows(&mut self, text: &str) -> &mut Self {
        assert!(self.session.text().contains(text), "{text:?}: {:#?}", self.session.rows());
        self
    }

    #[track_caller]
    fn lacks(&mut self, text: &str) -> &mut Self {
        assert!(!self.session.text().contains(text), "{text:?}: {:#?}", self.session.rows());
        self
    }
}

#[test]
fn the_value_is_beside_the_tree_or_below_it() {
    for (width, height, is_beside) in [(160, 45, true), (80, 24, false)] {
        let mut browser = Browser::new(width, height, &[("a", "first"), ("b", "second")]);
        browser.press("4").shows("first").press("j").shows("second").lacks("first");
        let rows = browser.session.rows();
        let row_of = |text| rows.iter().position(|row| row.contains(text)).unwrap();
        assert_eq!(row_of("VALUE b") == row_of("TREE"), is_beside, "{rows:#?}");
    }
    let mut browser = Browser::new(60, 14, &[("a", "first")]);
    browser.press("4").lacks("VALUE");
    assert_eq!(browser.queries.len(), 1, "a value that has no room is not read");
}

#[test]
fn a_secret_is_revealed_only_until_the_selection_moves() {
    let pairs = [("/a", "plain"), ("/b", SECRET), ("/c", SECRET), ("/d", "plain")];
    let mut browser = Browser::new(160, 45, &pairs);
    browser.press("4xj").shows("value hidden").press("v").lacks("hunter2");
    browser.press("x").shows("hunter2").press("j").lacks("hunter2").press("k").lacks("hunter2");
    browser.press("x14").lacks("hunter2").press("G").shows("plain");
    for key in [SECRET_KEY, "/registry/secrets/default/token"] {
        let value = if key == SECRET_KEY { SECRET } else { "hunter2" };
        let mut browser = Browser::new(80, 24, &[(key, value)]);
        browser.press("4\nj\nj\nj").shows("value hidden").lacks("hunter2");
    }
}

#[test]
fn a_large_prefix_is_measured_only_on_request() {
    let session = Session::new(samples::healthy(), 160, 45).press("4j");
    let session = session.shows("167,310 keys. Tab, then Enter, measures all keys");
    let is_size =
        |effect: &Effect| matches!(effect, Effect::Ask { question: Query::PrefixSize { .. }, .. });
    assert!(!session.effects.iter().any(is_size));
    let session = session.press("\t\n\t").shows("701 MiB in 115,924 keys, as last measured");
    session.shows("pods/ 31,112 310 MiB").press("\nj").shows("3.0 MiB in 412 keys");
}

#[test]
fn the_visible_rows_follow_the_cluster() {
    let mut browser = Browser::new(160, 45, &[("/app/b", "old"), ("/app/d", "last"), ("/z/1", "")]);
    browser.press("4\nj").shows("old");
    browser.put("/app/a", "", 0);
    browser.put("/app/b", "new", 0);
    browser.put("/z/2", "", 0);
    browser
        .poll(1)
        .shows("VALUE /app/b")
        .shows("new")
        .shows("/app/ 3")
        .shows("/z/ 2")
        .shows("5 keys");
    browser.delete("/app/b");
    browser.poll(1).shows("VALUE /app/d").shows("last").shows("/app/ 2");
    for key in ["/app/a", "/app/d", "/z/1", "/z/2"] {
        browser.delete(key);
    }
    browser.poll(1).shows("no keys with this prefix");
    browser.put("again", "here", 0);
    browser.poll(1).shows("here");
}

#[test]
fn only_the_visible_rows_are_read_again() {
    let mut browser = Browser::new(80, 24, &[]);
    (100..200).for_each(|number| browser.put(&format!("k{number}"), "", 0));
    browser.poll(1).press("4");
    assert_eq!(browser.n_queries_under_writes(1), 1);
    assert!(matches!(&browser.queries[0], Query::Folder { to, .. } if to == b"k108"));
    browser.delete("k198");
    browser.poll(2).press("G").shows("k198").poll(1).lacks("k198").shows("99 keys");
}

#[test]
fn an_idle_dashboard_sends_no_queries() {
    let mut browser = Browser::new(80, 24, &[("a", "1"), ("b", "2")]);
    browser.press("4").queries.clear();
    browser.poll(30).lacks("ago");
    assert_eq!(browser.queries, [], "nothing has changed");
    for (away, back) in [("p", "p"), ("\n", "\x1b"), ("1", "4")] {
        assert_eq!(browser.press(away).n_queries_under_writes(5), 0, "{away:?}");
        assert_eq!(browser.press(back).n_queries_under_writes(5), 5, "{back:?}");
    }
    browser.session.app.world.now += Duration::from_mins(5);
    assert_eq!(browser.n_queries_under_writes(5), 0, "nobody is looking");
    assert_eq!(browser.shows("read 5m ago").press("k").n_queries_under_writes(1), 1);
}

#[test]
fn a_slow_listing_is_repeated_less_often() {
    let mut browser = Browser::new(80, 24, &[("a", "1")]);
    browser.press("4").delay = Duration::from_millis(500);
    assert_eq!(browser.n_queries_under_writes(30), 3);
}

#[test]
fn many_keys_are_counted_less_often_or_only_on_request() {
    for (weight, n_passes) in [(100_000, 3), (1_000_000, 0)] {
        let mut browser = Browser::new(80, 24, &[("/a/1", ""), ("b", "")]);
        browser.weight = weight;
        browser.press("4");
        assert_eq!(browser.n_queries_under_writes(30), n_passes);
        browser.queries.clear();
        assert!(!browser.press("r").queries.is_empty());
    }
}

fn with_a_lock(width: u16, height: u16) -> Browser {
    let mut browser = Browser::new(width, height, &[("/mode", "on")]);
    for lease in [0x694d_9a1f_0c22_e011_i64, 0x694d_9a1f_0c22_e007, 0x694d_9a1f_0c22_e0ff] {
        browser.put(&format!("/lock/{lease:x}"), "", lease);
    }
    browser.poll(1).press("4\njj");
    browser
}

#[test]
fn the_oldest_key_holds_a_lock_and_links_to_its_lease() {
    let mut browser = with_a_lock(80, 24);
    browser.shows("e007 waiting").shows("e011 holder").shows("e0ff waiting");
    browser.shows("L lease").press("L").shows("lease 694d9a1f0c22e011").shows("14s left of 1h");
    browser.press("\x1b").shows("TREE").press("\nL").shows("14s left").press("\x1b\x1b");
    browser.delete("/lock/694d9a1f0c22e011");
    browser.poll(1).shows("e007 holder").press("L").shows("this lease has expired");
    browser.press("6").shows("3 leases").press("4G").lacks("L lease");

    // The holder might be among the keys that are not loaded.
    browser.put("/lock/nested/1", "", 0);
    browser.poll(1).shows("nested/").lacks("holder").lacks("waiting");
}

#[test]
fn the_screens_of_a_lock() {
    for (name, keys) in [("lock", ""), ("lock_lease", "L")] {
        let mut golden = GoldenFile::default();
        for (width, height) in super::SIZES {
            golden.add(&with_a_lock(width, height).press(keys).session.app);
        }
        golden.compare(name);
    }
}
