//! The JSON document of `/quorate/load`. Its fields are a public interface, described in `docs/server-reference.md`.

use super::flow::{Call, Flow, Text};
use super::shard::{SLOWEST_MAX, Slowest, Tables};
use super::sketch::{Counts, Estimate, Merged, REQUEST_WEIGHT, Sketch};
use super::watch_meter::LaggingStream;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Each list contains this many top entries by request count, this many by bytes, and this many by errors.
const TOP: usize = 10;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub window_seconds: f64,
    pub clients: Vec<Usage>,
    pub prefixes: Vec<Usage>,
    pub flows: Vec<Usage>,
    pub methods: Vec<Usage>,
    pub slowest: Vec<SlowRequest>,
    pub slow_watchers: Vec<SlowWatcher>,
}

#[derive(Debug, Serialize)]
pub(super) struct Source {
    pub address: String,
    pub port: Option<u16>,
    pub user: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Usage {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Source>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub method: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    pub requests: u64,
    pub errors: u64,
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub max_missed_requests: u64,
    pub max_missed_bytes: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct SlowRequest {
    pub client: Source,
    pub method: &'static str,
    pub key: String,
    pub seconds: f64,
    pub age_seconds: u64,
    pub response_bytes: usize,
    pub failed: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct SlowWatcher {
    pub client: Source,
    pub prefix: String,
    pub queued_messages: usize,
}

impl Report {
    pub(super) fn new(
        now: Instant,
        window: Duration,
        tables: &[Tables],
        slowest: &[Slowest],
        lagging: &[LaggingStream],
    ) -> Report {
        let merged = |sketch: fn(&Tables) -> &Sketch| {
            let mut merged = Merged::default();
            tables.iter().for_each(|tables| merged.add(sketch(tables)));
            merged.estimates()
        };
        let list = |sketch: fn(&Tables) -> &Sketch, has_client: bool| -> Vec<Usage> {
            heaviest(merged(sketch)).iter().map(|row| Usage::new(row, has_client)).collect()
        };
        let mut calls: Vec<&Call> = slowest.iter().flat_map(|s| s.calls.iter().flatten()).collect();
        calls.sort_by_key(|call| Reverse(call.took));
        calls.truncate(SLOWEST_MAX);
        Report {
            window_seconds: window.as_millis() as f64 / 1e3,
            clients: list(|tables| &tables.clients, true),
            prefixes: list(|tables| &tables.prefixes, false),
            flows: list(|tables| &tables.flows, true),
            methods: list(|tables| &tables.methods, false),
            slowest: calls.into_iter().map(|call| SlowRequest::new(call, now)).collect(),
            slow_watchers: lagging.iter().take(TOP).map(SlowWatcher::new).collect(),
        }
    }
}

/// Keeps the top entries by requests, by bytes and by errors, plus the heaviest entry of each method. The
/// result is sorted by weight, heaviest first.
fn heaviest(mut rows: Vec<(Flow, Estimate)>) -> Vec<(Flow, Estimate)> {
    let measures: [fn(&Counts) -> u64; 3] = [|c| c.requests, Counts::bytes, |c| c.errors];
    let mut kept = BTreeSet::new();
    for measure in measures {
        rows.sort_by_key(|(_, estimate)| Reverse(measure(&estimate.counts)));
        let top = rows.iter().take(TOP).filter(|(_, estimate)| measure(&estimate.counts) > 0);
        kept.extend(top.map(|(flow, _)| *flow));
    }
    rows.sort_by_key(|(_, estimate)| Reverse(estimate.counts.weight()));
    let mut methods = BTreeSet::new();
    rows.retain(|(flow, _)| methods.insert(flow.method) || kept.contains(flow));
    rows
}

impl Source {
    fn new(address: Option<IpAddr>, port: Option<u16>, user: &Text) -> Source {
        let address = address.map_or_else(|| "unix".to_owned(), |ip| ip.to_canonical().to_string());
        Source { address, port, user: lossy(user) }
    }

    fn of(client: &super::Client) -> Source {
        let (address, port) = client.remote.map(|remote| (remote.ip(), remote.port())).unzip();
        Source::new(address, port, &client.user)
    }
}

impl Usage {
    fn new((flow, Estimate { counts, missed }): &(Flow, Estimate), has_client: bool) -> Usage {
        Usage {
            client: has_client.then(|| Source::new(flow.address, counts.port, &flow.user)),
            method: method_name(flow.method),
            prefix: lossy(&flow.prefix),
            requests: counts.requests,
            errors: counts.errors,
            request_bytes: counts.request_bytes,
            response_bytes: counts.response_bytes,
            max_missed_requests: missed / REQUEST_WEIGHT,
            max_missed_bytes: *missed,
        }
    }
}

impl SlowRequest {
    fn new(call: &Call, now: Instant) -> SlowRequest {
        SlowRequest {
            client: Source::of(&call.client),
            method: method_name(call.method),
            key: lossy(&call.key),
            seconds: call.took.unwrap_or_default().as_micros() as f64 / 1e6,
            age_seconds: now.saturating_duration_since(call.ended).as_secs(),
            response_bytes: call.response_bytes,
            failed: call.has_failed,
        }
    }
}

impl SlowWatcher {
    fn new(stream: &LaggingStream) -> SlowWatcher {
        let (client, prefix) = (Source::of(&stream.client), lossy(&stream.prefix));
        SlowWatcher { client, prefix, queued_messages: stream.queued_messages }
    }
}

fn method_name(path: &'static str) -> &'static str {
    path.rsplit('/').next().unwrap_or(path)
}

fn lossy(text: &Text) -> String {
    String::from_utf8_lossy(text.as_bytes()).into_owned()
}
