//! One thread's share of the request statistics: counts by client, method and prefix, and the slowest requests.
//!
//! Most requests belong to a recently seen flow (client, method and prefix). Such a request only updates the flow's
//! slot in a small direct-mapped cache. The sketches are updated when another flow needs that slot.

use super::flow::{Call, Flow};
use super::sketch::{Counts, Sketch};
use std::time::Duration;

/// The length of one counting period. A report covers the current period and the one before it.
pub(super) const COUNTS_PERIOD: Duration = Duration::from_secs(5);

/// The period for the list of slowest requests. It is longer than `COUNTS_PERIOD`, so that an operator has time to
/// read the list.
pub(super) const SLOWEST_PERIOD: Duration = Duration::from_secs(30);

pub(super) const SLOWEST_MAX: usize = 10;

const CACHE_BITS: u32 = 7;

/// One sketch for each grouping.
#[derive(Clone, Debug, Default)]
pub(super) struct Tables {
    pub clients: Sketch,
    pub prefixes: Sketch,
    pub methods: Sketch,
    pub flows: Sketch,
}

impl Tables {
    fn add(&mut self, flow: &Flow, counts: &Counts) {
        let Flow { address, user, method, prefix } = *flow;
        self.clients.add(&Flow { address, user, ..Flow::default() }, counts);
        if !prefix.as_bytes().is_empty() {
            self.prefixes.add(&Flow { prefix, ..Flow::default() }, counts);
        }
        self.methods.add(&Flow { method, ..Flow::default() }, counts);
        self.flows.add(flow, counts);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Slowest {
    pub calls: [Option<Call>; SLOWEST_MAX],
    /// The duration that a call must exceed to be kept.
    floor: Option<Duration>,
}

impl Slowest {
    fn add(&mut self, call: &Call) {
        if call.took <= self.floor {
            return;
        }
        let took = |call: &Option<Call>| call.as_ref().and_then(|call| call.took);
        if let Some(fastest) = self.calls.iter_mut().min_by_key(|call| took(call)) {
            *fastest = Some(*call);
        }
        self.floor = self.calls.iter().map(took).min().flatten();
    }
}

/// The data of the current period and of the one before it.
#[derive(Debug, Default)]
struct Periods<T> {
    number: u64,
    current: Box<T>,
    previous: Box<T>,
}

impl<T: Default> Periods<T> {
    fn advance(&mut self, number: u64) {
        // Only two periods are kept, so two rotations clear everything.
        for _ in 0..number.saturating_sub(self.number).min(2) {
            std::mem::swap(&mut self.current, &mut self.previous);
            *self.current = T::default();
        }
        self.number = self.number.max(number);
    }
}

#[derive(Debug)]
pub(super) struct Shard {
    cache: Vec<(Flow, Counts)>,
    tables: Periods<Tables>,
    slowest: Periods<Slowest>,
}

impl Default for Shard {
    fn default() -> Shard {
        let cache = vec![Default::default(); 1 << CACHE_BITS];
        Shard { cache, tables: Periods::default(), slowest: Periods::default() }
    }
}

impl Shard {
    /// `uptime` is the end of the call, in seconds since the tracker was created.
    pub(super) fn record(&mut self, call: &Call, uptime: u64) {
        self.advance(uptime);
        let flow = Flow::of(call);
        let (cached, counts) = &mut self.cache[(flow.hash() >> (u64::BITS - CACHE_BITS)) as usize];
        if *cached != flow {
            flush(cached, counts, &mut self.tables.current);
            *cached = flow;
        }
        counts.add(&Counts {
            requests: u64::from(call.is_request),
            errors: u64::from(call.has_failed),
            request_bytes: call.request_bytes as u64,
            response_bytes: call.response_bytes as u64,
            port: call.client.remote.map(|remote| remote.port()),
        });
        self.slowest.current.add(call);
    }

    /// Copies both periods, older first, so that the caller can merge them without holding the shard's lock.
    pub(super) fn read(&mut self, uptime: u64) -> (Vec<Tables>, Vec<Slowest>) {
        self.advance(uptime);
        self.flush_cache();
        let tables = vec![*self.tables.previous.clone(), *self.tables.current.clone()];
        (tables, vec![*self.slowest.previous.clone(), *self.slowest.current.clone()])
    }

    fn advance(&mut self, uptime: u64) {
        let period = uptime / COUNTS_PERIOD.as_secs();
        if period > self.tables.number {
            self.flush_cache();
            self.tables.advance(period);
            self.slowest.advance(uptime / SLOWEST_PERIOD.as_secs());
        }
    }

    fn flush_cache(&mut self) {
        for (flow, counts) in &mut self.cache {
            flush(flow, counts, &mut self.tables.current);
        }
    }
}

fn flush(flow: &Flow, counts: &mut Counts, tables: &mut Tables) {
    let counts = std::mem::take(counts);
    if counts.weight() > 0 {
        tables.add(flow, &counts);
    }
}
