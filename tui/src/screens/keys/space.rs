//! The space pane: size and write rate per prefix, measured only on request.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use crate::app::{Effect, Request, World};
use crate::query::{Query, Reply, Share, WatchUpdate};
use crate::style::{bytes, count, percent, printable, rate};
use crate::widgets::{Cell, Column, List, Row};

/// How long writes are counted.
const WATCH_SPAN: Duration = Duration::from_secs(10);

pub const COLUMNS: [Column; 5] = [
    Column::growing("PREFIX", 18),
    Column::figures("KEYS", 9, 3),
    Column::figures("SIZE", 9, 1),
    Column::figures("SHARE", 6, 2),
    Column::figures("WRITES", 7, 1),
];

#[derive(Debug, Default)]
pub struct Space {
    pub list: List,
    shares: Option<Vec<Share>>,
    writes: BTreeMap<Vec<u8>, u64>,
    sizing: Option<u64>,
    watching: Option<(u64, Timestamp)>,
    counted: Option<Duration>,
    error: Option<String>,
}

impl Space {
    pub fn measure(&mut self, prefix: &[u8], world: &mut World) -> Vec<Request> {
        let mut requests = self.stop();
        let (ticket, request) = world.ask(Query::Space { prefix: prefix.to_vec() });
        *self = Self { sizing: Some(ticket), ..Self::default() };
        requests.push(request);
        let (ticket, request) = world.ask(Query::Watch { prefix: prefix.to_vec(), from: 0 });
        self.watching = Some((ticket, world.now));
        requests.push(request);
        requests
    }

    /// Cancels the running queries.
    pub fn stop(&mut self) -> Vec<Request> {
        let watching = self.watching.take().map(|(ticket, _)| ticket);
        let tickets = self.sizing.take().into_iter().chain(watching);
        tickets.map(|ticket| Request::Do(Effect::Forget(ticket))).collect()
    }

    pub fn on_reply(&mut self, ticket: u64, reply: &Result<Reply, String>) {
        if self.sizing == Some(ticket) {
            self.sizing = None;
            match reply {
                Ok(Reply::Space(shares)) => self.shares = Some(shares.clone()),
                Ok(_) => {}
                Err(error) => self.error = Some(error.clone()),
            }
        }
        if self.watching.is_some_and(|(own, _)| own == ticket)
            && let Ok(Reply::Watch(WatchUpdate::Changes(changes))) = reply
        {
            for change in changes {
                *self.writes.entry(change.key.clone()).or_default() += 1;
            }
        }
    }

    /// Stops counting writes once the time is up.
    pub fn stop_when_due(&mut self, now: Timestamp) -> Vec<Request> {
        match self.watching {
            Some((ticket, since)) if now.duration_since(since).unsigned_abs() >= WATCH_SPAN => {
                self.counted = Some(now.duration_since(since).unsigned_abs());
                self.watching = None;
                vec![Request::Do(Effect::Forget(ticket))]
            }
            _ => Vec::new(),
        }
    }

    /// The status line of the measurement.
    pub fn state(&self) -> String {
        if let Some(error) = &self.error {
            return format!("measurement failed: {error}");
        }
        match (&self.shares, self.sizing, self.watching) {
            (None, None, _) => "Enter samples 20 values per prefix and 10 s of writes".into(),
            (None, ..) => "sampling".into(),
            (Some(shares), _, watching) => {
                let n: u64 = shares.iter().map(|share| share.n_sampled).sum();
                let more = if watching.is_some() { ", counting writes for 10 s" } else { "" };
                format!("{} values sampled{more}", count(n))
            }
        }
    }

    /// The rows, the largest first.
    pub fn rows(&self, world: &World) -> Vec<Row> {
        let (look, theme) = (&world.look, &world.look.theme);
        let Some(shares) = &self.shares else { return Vec::new() };
        let total: u64 = shares.iter().map(|share| share.bytes).sum();
        let about = look.symbols.stale;
        let row = |share: &Share| {
            let part = share.bytes as f64 / total.max(1) as f64;
            let n_writes: u64 = self
                .writes
                .iter()
                .filter(|(key, _)| key.starts_with(&share.prefix))
                .map(|(_, n)| *n)
                .sum();
            let writes = match self.counted {
                Some(span) => {
                    let per_second = n_writes as f64 / span.as_secs_f64().max(1.0);
                    let text = if n_writes == 0 {
                        "0/s".into()
                    } else {
                        format!("{}/s", rate(per_second))
                    };
                    Cell::number(per_second, text, theme.text)
                }
                None => Cell::text(look.symbols.unknown, theme.quiet),
            };
            Row {
                id: share.prefix.escape_ascii().to_string(),
                sign: None,
                cells: vec![
                    Cell::text(printable(&share.prefix), theme.text),
                    Cell::number(share.n_keys as f64, count(share.n_keys), theme.quiet),
                    Cell::number(
                        share.bytes as f64,
                        format!("{about}{}", bytes(share.bytes)),
                        theme.text,
                    ),
                    Cell::number(part, format!("{about}{}", percent(part)), theme.text),
                    writes,
                ],
            }
        };
        shares.iter().map(row).collect()
    }

    /// The prefix of the selected row.
    pub fn selected(&self, world: &World) -> Option<Vec<u8>> {
        let rows = self.rows(world);
        let id = &self.list.row(&rows)?.id;
        let share =
            self.shares.iter().flatten().find(|s| s.prefix.escape_ascii().to_string() == *id);
        share.map(|share| share.prefix.clone())
    }
}
