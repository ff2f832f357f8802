//! Tests of the state machine against a simple model, and of watch notifications.

mod model;
mod watch;

use crate::{Machine, Path, Request, Row};
use bytes::Bytes;
use std::collections::BTreeMap;

/// A second, in nanoseconds.
const SECOND: i64 = 1_000_000_000;
/// An arbitrary time.
const NOW: i64 = 1_700_000_000 * SECOND;

/// A state machine with the rows that it has written so far.
#[derive(Default)]
struct Fixture {
    machine: Machine,
    rows: BTreeMap<Bytes, Bytes>,
}

impl Fixture {
    fn apply(&mut self, request: &Request) -> crate::Outcome {
        let mut rows: Vec<Row> = Vec::new();
        let outcome = self.machine.apply(request, &mut rows);
        assert!(outcome.is_ok() || rows.is_empty(), "a refusal changes nothing");
        for (key, value) in rows {
            match value {
                Some(value) => drop(self.rows.insert(key, value)),
                None => drop(self.rows.remove(&key)),
            }
        }
        outcome
    }

    /// A state machine restored from those rows.
    fn restarted(&self) -> Machine {
        let mut machine = Machine::default();
        self.rows.iter().for_each(|(key, value)| machine.restore(key, value).unwrap());
        machine
    }
}

fn request(method: &str, path: &str) -> Request {
    let path = Path::new(path.as_bytes()).to_entry();
    Request { method: method.to_owned(), path, time: NOW, ..Request::default() }
}

fn put(path: &str, value: &str) -> Request {
    Request { value: Bytes::copy_from_slice(value.as_bytes()), ..request("PUT", path) }
}
