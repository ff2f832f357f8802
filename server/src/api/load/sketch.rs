//! Finds the heaviest flows of requests in fixed memory, with the Space-Saving sketch (Metwally, Agrawal and El
//! Abbadi, 2005).
//!
//! When the table is full, a new flow replaces the one with the lowest weight. The new flow inherits that weight, which
//! is an upper bound on its own traffic that went uncounted. A flow with more than 1/[`CAPACITY`] of the total weight
//! is therefore always in the table.

use super::flow::Flow;
use std::collections::BTreeMap;

/// The number of flows in a table. It exceeds the number of gRPC methods, so the totals by method are exact.
pub(super) const CAPACITY: usize = 64;

/// A flow's weight is its bytes plus this much per request. One table then keeps both the flows with many requests and
/// those with many bytes.
pub(super) const REQUEST_WEIGHT: u64 = 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub requests: u64,
    pub errors: u64,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// The client's port in a recent request.
    pub port: Option<u16>,
}

impl Counts {
    pub(super) fn add(&mut self, more: &Counts) {
        self.requests += more.requests;
        self.errors += more.errors;
        self.request_bytes += more.request_bytes;
        self.response_bytes += more.response_bytes;
        self.port = more.port.or(self.port);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.request_bytes + self.response_bytes
    }

    pub(super) fn weight(&self) -> u64 {
        self.requests * REQUEST_WEIGHT + self.bytes()
    }
}

/// What is known about a flow.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Estimate {
    /// What was counted since the flow entered the table. Never too high.
    pub counts: Counts,
    /// An upper bound on the flow's weight from before it entered the table.
    pub missed: u64,
}

/// Hashes and weights are separate arrays, so that a search for a hash or for the lowest weight scans only 512
/// contiguous bytes.
#[derive(Clone, Debug)]
pub(super) struct Sketch {
    hashes: [u64; CAPACITY],
    /// Counted plus inherited weight. Zero marks a free slot.
    weights: [u64; CAPACITY],
    entries: [(Flow, Counts); CAPACITY],
}

impl Default for Sketch {
    fn default() -> Sketch {
        let entries = [Default::default(); CAPACITY];
        Sketch { hashes: [0; CAPACITY], weights: [0; CAPACITY], entries }
    }
}

impl Sketch {
    pub(super) fn add(&mut self, flow: &Flow, counts: &Counts) {
        let hash = flow.hash();
        let known =
            (0..CAPACITY).find(|&at| self.hashes[at] == hash && self.entries[at].0 == *flow);
        let at = known.unwrap_or_else(|| {
            let lightest = (0..CAPACITY).min_by_key(|&at| self.weights[at]).unwrap_or_default();
            (self.hashes[lightest], self.entries[lightest]) = (hash, (*flow, Counts::default()));
            lightest
        });
        self.weights[at] += counts.weight();
        self.entries[at].1.add(counts);
    }

    /// The floor: the highest weight that a flow outside the table can have.
    fn floor(&self) -> u64 {
        self.weights.iter().copied().min().unwrap_or_default()
    }
}

/// The sum of several sketches.
#[derive(Debug, Default)]
pub(super) struct Merged {
    flows: BTreeMap<Flow, Tally>,
    floors: u64,
}

#[derive(Debug, Default)]
struct Tally {
    estimate: Estimate,
    /// The sum of the floors of the sketches that contain the flow.
    floors: u64,
}

impl Merged {
    pub(super) fn add(&mut self, sketch: &Sketch) {
        let floor = sketch.floor();
        self.floors += floor;
        let used = sketch.entries.iter().zip(sketch.weights).filter(|(_, weight)| *weight > 0);
        for ((flow, counts), weight) in used {
            let tally = self.flows.entry(*flow).or_default();
            tally.estimate.counts.add(counts);
            tally.estimate.missed += weight - counts.weight();
            tally.floors += floor;
        }
    }

    /// A sketch that lacks a flow may have missed some of its weight, up to that sketch's floor.
    pub(super) fn estimates(&self) -> Vec<(Flow, Estimate)> {
        let estimate = |(flow, tally): (&Flow, &Tally)| {
            let missed = tally.estimate.missed + (self.floors - tally.floors);
            (*flow, Estimate { missed, ..tally.estimate })
        };
        self.flows.iter().map(estimate).collect()
    }
}
