//! Sends random requests to the state machine and to a simple model, which is a map of strings with linear search.
//! The responses must match, and a restart must restore the same state from the rows.

use super::{Fixture, NOW, SECOND, request};
use crate::{Action, Code, Node, Path, Request, action_of};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A key in the model: its value (`None` for a directory), its created and modified indexes, and its expiry time.
#[derive(Clone, Debug, PartialEq)]
struct Entry {
    value: Option<String>,
    created: u64,
    modified: u64,
    end: Option<i64>,
}

#[derive(Default)]
struct Model {
    entries: BTreeMap<String, Entry>,
    index: u64,
}

/// The action and the previous entry, or the error code and cause.
type ModelResult = Result<(Action, Option<Entry>), (u16, String)>;

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

impl Model {
    fn above(path: &str) -> Vec<String> {
        path.match_indices('/').skip(1).map(|(at, _)| path[..at].to_owned()).collect()
    }

    fn is_below(path: &str, directory: &str) -> bool {
        path.starts_with(&format!("{directory}/"))
    }

    fn find(&self, path: &str) -> Result<Entry, (u16, String)> {
        for above in Model::above(path) {
            match self.entries.get(&above) {
                None => return Err((100, above)),
                Some(entry) if entry.value.is_some() => return Err((104, above)),
                Some(_) => {}
            }
        }
        self.entries.get(path).cloned().ok_or((100, path.to_owned()))
    }

    fn apply(&mut self, request: &Request) -> ModelResult {
        let (next, action) = (self.index + 1, action_of(request));
        let mut path = text(&request.path)[2..].to_owned();
        if request.method == "POST" {
            path = format!("{path}/{next:020}");
        }
        let found = self.find(&path);
        let before = found.clone().ok();
        if let Err((code, cause)) = &found {
            let may_be_missing = action == Action::Create
                || (action == Action::Set && request.refresh != Some(true));
            if *code == 104 || !may_be_missing {
                return Err((*code, cause.clone()));
            }
        }
        let is_directory = before.as_ref().is_some_and(|entry| entry.value.is_none());
        let has_children = self.entries.keys().any(|key| Model::is_below(key, &path));
        let refusal = match action {
            Action::Create if before.is_some() => Some(105),
            Action::Set | Action::CompareAndSwap | Action::CompareAndDelete if is_directory => {
                Some(102)
            }
            Action::Update if is_directory && !request.value.is_empty() => Some(102),
            Action::Delete if request.recursive => None,
            Action::Delete if is_directory && !request.is_directory => Some(102),
            Action::Delete if has_children => Some(108),
            _ => None,
        };
        if let Some(code) = refusal {
            return Err((code, path));
        }
        if let Some(cause) = before.as_ref().and_then(|entry| Model::mismatch(request, entry)) {
            return Err((101, cause));
        }
        self.index = next;
        self.change(path, request, action, before.clone());
        Ok((action, before))
    }

    fn mismatch(request: &Request, entry: &Entry) -> Option<String> {
        if !matches!(action_of(request), Action::CompareAndSwap | Action::CompareAndDelete) {
            return None;
        }
        let (expected, is) = (text(&request.prev_value), entry.value.clone().unwrap());
        let mut parts = Vec::new();
        if !expected.is_empty() && expected != is {
            parts.push(format!("[{expected} != {is}]"));
        }
        if request.prev_index != 0 && request.prev_index != entry.modified {
            parts.push(format!("[{} != {}]", request.prev_index, entry.modified));
        }
        (!parts.is_empty()).then(|| parts.join(" "))
    }

    fn change(&mut self, path: String, request: &Request, action: Action, before: Option<Entry>) {
        let (now, end) = (self.index, Some(request.expires_at).filter(|end| *end != 0));
        let bare = Entry { value: None, created: now, modified: now, end: None };
        match action {
            Action::Delete | Action::CompareAndDelete => {
                self.entries.retain(|key, _| *key != path && !Model::is_below(key, &path));
                return;
            }
            Action::Set | Action::Create => {
                for above in Model::above(&path) {
                    self.entries.entry(above).or_insert(bare.clone());
                }
            }
            _ => {}
        }
        let is_created = matches!(action, Action::Set | Action::Create);
        let old = before.unwrap_or(bare);
        let keeps = request.refresh == Some(true) && action != Action::Create;
        let value = if keeps { old.value.clone() } else { Some(text(&request.value)) };
        let is_directory = if is_created { request.is_directory } else { old.value.is_none() };
        let entry = Entry {
            value: value.filter(|_| !is_directory),
            created: if is_created { now } else { old.created },
            modified: if is_created || !is_directory { now } else { old.modified },
            end,
        };
        self.entries.insert(path, entry);
    }

    fn expire(&mut self, time: i64) {
        loop {
            let due = self.entries.iter().filter(|(_, entry)| entry.end.is_some_and(|e| e <= time));
            let first = due.min_by_key(|(path, entry)| (entry.end, Path::new(path.as_bytes())));
            let Some(path) = first.map(|(path, _)| path.clone()) else { return };
            self.index += 1;
            self.entries.retain(|key, _| *key != path && !Model::is_below(key, &path));
        }
    }
}

fn entry(node: &Node) -> Entry {
    Entry {
        value: node.value.as_deref().map(text),
        created: node.created_index,
        modified: node.modified_index,
        end: node.expires_at,
    }
}

fn requests() -> impl Strategy<Value = Request> {
    let names = prop::sample::select(vec!["a", "b", "_c"]);
    let path = prop::collection::vec(names, 1..4).prop_map(|names| names.join("/"));
    let method = prop::sample::select(vec!["PUT", "PUT", "PUT", "POST", "DELETE", "SYNC"]);
    let value = || prop::sample::select(vec!["", "", "1", "2"]);
    let flags = (any::<bool>(), any::<bool>(), any::<Option<bool>>(), any::<Option<bool>>());
    let index = prop_oneof![3 => Just(0), 1 => 4_u64..12];
    let end = prop_oneof![Just(0), 1_i64..9];
    (path, method, value(), value(), flags, index, end).prop_map(
        |(path, method, new, old, (is_directory, recursive, prev_exist, refresh), index, end)| {
            let expires_at = if end == 0 { 0 } else { NOW + end * SECOND };
            Request {
                value: Bytes::from_static(new.as_bytes()),
                prev_value: Bytes::from_static(old.as_bytes()),
                prev_index: index,
                is_directory: is_directory && recursive,
                recursive,
                // As in the HTTP handler, only PUT has these options.
                prev_exist: prev_exist.filter(|_| method == "PUT"),
                refresh: refresh.filter(|_| method == "PUT" && new.is_empty()),
                expires_at,
                time: if method == "SYNC" { expires_at.max(NOW) } else { NOW },
                ..request(method, &path)
            }
        },
    )
}

proptest! {
    #[test]
    fn state_machine_matches_the_model(requests in prop::collection::vec(requests(), 1..60)) {
        let mut fixture = Fixture::default();
        let mut model = Model { index: 3, ..Model::default() };
        for request in &requests {
            let outcome = fixture.apply(request);
            if request.method == "SYNC" {
                prop_assert_eq!(outcome, Ok(None));
                model.expire(request.time);
            } else {
                let answer = outcome.map(|event| {
                    let event = event.unwrap();
                    assert_eq!(event.index(), model.index + 1);
                    (event.action, event.prev.as_ref().map(entry))
                });
                let answer = answer.map_err(|refusal| {
                    assert_eq!(refusal.index, model.index);
                    (refusal.code as u16, text(&refusal.cause))
                });
                prop_assert_eq!(answer, model.apply(request), "{:?}", request);
            }
            for machine in [&fixture.machine, &fixture.restarted()] {
                let tree = machine.tree();
                let found = tree.iter().map(|(path, node)| (text(path.bytes()), entry(node)));
                prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), model.entries.clone());
                prop_assert!(tree.index() == model.index || fixture.rows.is_empty());
            }
        }
    }

    /// A listing has all keys that are not hidden, with each directory before its contents.
    #[test]
    fn listings_match_the_tree(requests in prop::collection::vec(requests(), 1..40)) {
        let mut fixture = Fixture::default();
        requests.iter().for_each(|request| drop(fixture.apply(request)));
        let tree = fixture.machine.tree();
        for directory in tree.iter().map(|(path, _)| path.clone()).chain([Path::default()]) {
            for is_recursive in [false, true] {
                let listed = tree.list(&directory, is_recursive).unwrap().below;
                let is_listed = |path: &Path| {
                    let is_near = path.parent().as_ref() == Some(&directory);
                    path.is_below(&directory) && !path.is_hidden_in(&directory) && (is_recursive || is_near)
                };
                let there = tree.iter().filter(|(path, _)| is_listed(path));
                let there: Vec<_> = there.map(|(path, node)| (path.clone(), node.clone())).collect();
                prop_assert_eq!(listed, there);
            }
        }
    }
}

/// The root is read-only.
#[test]
fn the_root_is_read_only() {
    let mut fixture = Fixture::default();
    for method in ["PUT", "DELETE"] {
        let refusal = fixture.apply(&request(method, "/")).unwrap_err();
        assert_eq!((refusal.code, &refusal.cause[..]), (Code::RootIsReadOnly, &b"/"[..]));
    }
    let made = fixture.apply(&request("POST", "/")).unwrap().unwrap();
    assert_eq!(made.node.path, "/00000000000000000004");
}
