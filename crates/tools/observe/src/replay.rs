//! Replays a recording by feeding its responses through the live pipeline, which recomputes snapshots and findings.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use flate2::bufread::GzDecoder;
use jiff::Timestamp;
use serde_json::Value as Json;

use quorate_advice::Place;

use super::assemble::assemble;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::history::LeaderHistory;
use super::observation::{Observation, ProbeKind};
use super::recording::{FORMAT, Line, RECORD_VERSION, RecordHeader, merge};
use super::{Audit, AuditRecord, ClusterSnapshot};

/// Why a recording cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("{0}")]
    Unreadable(#[from] std::io::Error),
    #[error("not a recording of the dashboard: {0}")]
    NotARecord(String),
    /// It was written by a newer release.
    #[error(
        "the recording has format version {found}, but this release reads only up to {RECORD_VERSION}: upgrade Quorate"
    )]
    TooNew { found: u32 },
}

/// One item of a replay.
#[derive(Debug, Clone)]
pub enum Played {
    Snapshot(Arc<ClusterSnapshot>),
    Operation(Box<AuditRecord>),
    /// Data that a screen read.
    Note {
        at: Timestamp,
        name: String,
        /// The format is defined by the screen.
        note: Json,
    },
}

/// An iterator over a recording.
#[derive(Debug)]
pub struct Replay {
    header: RecordHeader,
    /// The file offset and start time of each minute of the recording. Each is a separate gzip member.
    minutes: Vec<(usize, Timestamp)>,
    file: Vec<u8>,
    next_minute: usize,
    lines: VecDeque<Json>,
    endpoints: Vec<EndpointCache>,
    /// The last response to each probe of each endpoint, which the next patch applies to.
    responses: BTreeMap<(String, ProbeKind), Json>,
    /// The time of the newest response played, for each probe of each endpoint.
    newest: BTreeMap<(String, ProbeKind), Duration>,
    history: LeaderHistory,
    /// `history` at the start of each minute played. `seek` restores it, to keep the earlier leader changes.
    history_by_minute: BTreeMap<usize, LeaderHistory>,
    audit: Audit,
    n_skipped: usize,
}

impl Replay {
    /// Parses a recording. A truncated one plays up to its last complete minute.
    ///
    /// # Errors
    /// The file is not a recording, or is from a newer release.
    pub fn new(file: Vec<u8>) -> Result<Self, ReplayError> {
        let mut rest = &file[..];
        let first = read_gzip_member(&mut rest)?;
        let line = first.lines().next().unwrap_or_default();
        let no_record = |why: String| ReplayError::NotARecord(why);
        let json: Json =
            serde_json::from_str(line).map_err(|error| no_record(error.to_string()))?;
        if json["format"] != FORMAT {
            return Err(no_record("the header has no valid format field".into()));
        }
        let found = json["version"].as_u64().and_then(|found| u32::try_from(found).ok());
        match found {
            Some(found) if found > RECORD_VERSION => return Err(ReplayError::TooNew { found }),
            Some(_) => {}
            None => return Err(no_record("the header has no version field".into())),
        }
        let header: RecordHeader =
            serde_json::from_value(json).map_err(|error| no_record(error.to_string()))?;
        let mut minutes = Vec::new();
        while !rest.is_empty() {
            let offset = file.len() - rest.len();
            let Ok(text) = read_gzip_member(&mut rest) else { break };
            let mut lines = text.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
            let begins = lines.find_map(|line| line["at"].as_str()?.parse::<Timestamp>().ok());
            minutes.extend(begins.map(|begins| (offset, begins)));
        }
        Ok(Self {
            header,
            minutes,
            file,
            next_minute: 0,
            lines: VecDeque::new(),
            endpoints: Vec::new(),
            responses: BTreeMap::new(),
            newest: BTreeMap::new(),
            history: LeaderHistory::default(),
            history_by_minute: BTreeMap::new(),
            audit: Audit::default(),
            n_skipped: 0,
        })
    }

    /// Makes the advice in its snapshots name the programs of whoever replays it.
    pub fn set_place(&mut self, place: Place) {
        self.header.access.place = place;
    }

    pub fn header(&self) -> &RecordHeader {
        &self.header
    }

    /// The number of lines that this release does not understand.
    pub fn n_skipped(&self) -> usize {
        self.n_skipped
    }

    /// Seeks to the start of the minute that contains `at`. Rates and percentiles restart from there.
    pub fn seek(&mut self, at: Timestamp) {
        let after = self.minutes.partition_point(|(_, begins)| *begins <= at);
        self.next_minute = after.saturating_sub(1);
        self.history = self.history_by_minute.get(&self.next_minute).cloned().unwrap_or_default();
        self.lines.clear();
        self.audit = Audit::default();
        self.endpoints.clear();
        self.responses.clear();
        self.newest.clear();
    }

    fn play(&mut self, line: Line) -> Option<Played> {
        match line {
            Line::Minute { .. } => {}
            Line::Endpoint { url, origin } => {
                if !self.endpoints.iter().any(|known| known.name == url) {
                    self.endpoints.push(EndpointCache::new(&url, origin));
                }
            }
            Line::EndpointGone { url } => self.endpoints.retain(|known| known.name != url),
            Line::Answer { answer } => self.apply_response(answer),
            Line::Change { endpoint, question, patch } => {
                match self.responses.get(&(endpoint, question)).cloned() {
                    Some(mut answer) => {
                        merge(&mut answer, patch);
                        self.apply_response(answer);
                    }
                    None => self.n_skipped += 1,
                }
            }
            Line::Snapshot { round, now, fresh_for, at } => {
                let (time, access) = (PollTime { now, fresh_for, at }, &self.header.access);
                let mut snapshot =
                    assemble(&self.endpoints, time, round, access, &mut self.history);
                snapshot.audit = self.audit.clone();
                return Some(Played::Snapshot(Arc::new(snapshot)));
            }
            Line::Audit { audit } => self.audit = *audit,
            Line::Operation { act } => return Some(Played::Operation(act)),
            Line::Note { at, name, note } => return Some(Played::Note { at, name, note }),
        }
        None
    }

    fn apply_response(&mut self, answer: Json) {
        let Ok(observation) = serde_json::from_value::<Observation>(answer.clone()) else {
            self.n_skipped += 1;
            return;
        };
        let key = (observation.endpoint.clone(), observation.question);
        self.responses.insert(key.clone(), answer);
        // Each minute of a recording starts by repeating the latest responses, which may have been played already.
        if self.newest.get(&key).is_some_and(|newest| observation.at <= *newest) {
            return;
        }
        self.newest.insert(key, observation.at);
        let known = self.endpoints.iter_mut().find(|known| known.name == observation.endpoint);
        if let Some(known) = known {
            known.note(observation);
        }
    }
}

impl Iterator for Replay {
    type Item = Played;

    fn next(&mut self) -> Option<Played> {
        loop {
            while let Some(line) = self.lines.pop_front() {
                match serde_json::from_value(line).map(|line| self.play(line)) {
                    Ok(Some(played)) => return Some(played),
                    Ok(None) => {}
                    Err(_) => self.n_skipped += 1,
                }
            }
            let (offset, _) = *self.minutes.get(self.next_minute)?;
            self.history_by_minute.insert(self.next_minute, self.history.clone());
            self.next_minute += 1;
            let text = read_gzip_member(&mut &self.file[offset..]).ok()?;
            self.lines = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        }
    }
}

/// Decompresses the next gzip member and advances `rest` past it.
fn read_gzip_member(rest: &mut &[u8]) -> Result<String, ReplayError> {
    let mut text = String::new();
    let mut decoder = GzDecoder::new(*rest);
    decoder.read_to_string(&mut text).map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidInput => ReplayError::NotARecord(error.to_string()),
        _ => ReplayError::Unreadable(error),
    })?;
    *rest = decoder.into_inner();
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Access, Recorder, Value, samples};

    #[test]
    fn seek_restores_the_leader_changes_of_that_time() {
        let (recorder, now, at) =
            (Recorder::new(Access::default()), Duration::ZERO, samples::moment());
        recorder.record_snapshot(1, PollTime { now, fresh_for: now, at });
        let mut replay = Replay::new(recorder.last_hour().unwrap()).unwrap();
        let leader = Value::Known(Some(samples::IDS[0]));
        let changes = |replay: &mut Replay, term| {
            replay.history.note(now, &Value::Known(term), &leader).count
        };
        assert_eq!([1, 2].map(|term| changes(&mut replay, term)), [0, 1]);
        replay.by_ref().for_each(drop);
        assert_eq!(changes(&mut replay, 3), 2);
        replay.seek(at);
        assert_eq!(changes(&mut replay, 2), 1);
    }
}
