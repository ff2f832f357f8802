//! The raw result of one neighbour on one server.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::neighbour::Neighbour;
use crate::bench::servers::Subject;
use crate::bench::statistics::rounded;

/// One row of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Case {
    pub round_trip_ms: u32,
    pub neighbour: Neighbour,
}

#[derive(Serialize)]
pub struct Sample {
    #[serde(flatten)]
    pub case: Case,
    pub server: Subject,
    #[serde(flatten)]
    pub observation: Observation,
    #[serde(flatten)]
    pub completion: Completion,
}

/// What the bystander saw.
#[derive(Deserialize, Serialize)]
pub struct Observation {
    pub latencies: Vec<Latency>,
    /// Summed over the members.
    pub peak_rss_bytes: f64,
    /// Failed requests, missing events and elections.
    #[serde(default)]
    pub failures: Vec<String>,
}

#[derive(Deserialize, Serialize)]
pub struct Latency {
    pub operation: Operation,
    /// `leader` or `follower`.
    pub member: String,
    pub requests: u32,
    pub p99_ms: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Get,
    List,
    Put,
    Watch,
    Renew,
}

/// How the neighbour fared.
#[derive(Deserialize, Serialize)]
pub struct Completion {
    pub seconds: f64,
    /// How many times it waited for renewals before it continued.
    pub renewal_waits: u32,
    pub failure: Option<String>,
}

impl Sample {
    pub fn failures(&self) -> impl Iterator<Item = String> {
        let of_neighbour = self.completion.failure.iter().map(|text| format!("neighbour: {text}"));
        self.observation.failures.iter().cloned().chain(of_neighbour)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} at {} ms", self.neighbour, self.round_trip_ms)
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let p99s = self.observation.latencies.iter().map(|latency| latency.p99_ms);
        let (p99, seconds) = (rounded(p99s.fold(0.0, f64::max)), rounded(self.completion.seconds));
        write!(formatter, "highest p99 {p99} ms, neighbour {seconds} s")?;
        self.failures().try_for_each(|failure| write!(formatter, "; {failure}"))
    }
}
