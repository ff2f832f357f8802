//! Records the members' responses for replay: the last hour in memory, and optionally the whole session in a file. Only
//! raw responses are stored, not conclusions, so improved rules also apply to old incidents.
//!
//! The format is gzipped JSON lines, with one gzip member per minute. The first line is
//! `{"format":"quorate-record","version":2,…}`. Each minute starts with the full known state, followed by changes. A
//! response is stored as a JSON merge patch (RFC 7396) against the previous one.
//!
//! A *part* is one such gzip member. The word "member" otherwise means a cluster member.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use quorate_files::OwnerOnly;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::endpoint_cache::PollTime;
use super::observation::{Observation, ProbeKind};
use super::{Access, Audit, AuditRecord, Origin};

/// The `format` field of the header.
pub(super) const FORMAT: &str = "quorate-record";

/// The format version written. Every release reads its own version and all earlier ones.
pub const RECORD_VERSION: u32 = 2;

const MINUTES_MAX: usize = 60;

/// The time span of one gzip member.
const PART_DURATION: Duration = Duration::from_secs(60);

/// The first line of a recording.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordHeader {
    /// Always `quorate-record`.
    pub format: String,
    /// See [`RECORD_VERSION`].
    pub version: u32,
    pub began: Timestamp,
    /// How the cluster was reached.
    #[serde(default)]
    pub access: Access,
}

/// Every line after the header. Readers skip unknown kinds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Line {
    /// Starts one minute of the recording. The lines up to the next `Snapshot` repeat the full known state.
    Minute { at: Timestamp },
    /// Polling of this address starts.
    Endpoint { url: String, origin: Origin },
    /// Polling of this address stops.
    EndpointGone { url: String },
    /// A complete response or failure.
    Answer { answer: Json },
    /// A patch against the previous response to the same probe.
    Change { endpoint: String, question: ProbeKind, patch: Json },
    /// A snapshot was published from the responses so far.
    #[serde(alias = "picture")]
    Snapshot { round: u64, now: Duration, fresh_for: Duration, at: Timestamp },
    /// The latest results of the audit.
    Audit { audit: Box<Audit> },
    /// An action that this session ran on the cluster.
    Operation { act: Box<AuditRecord> },
    /// Data that a screen read, such as keys, leases or users. The screen defines the format.
    Note { at: Timestamp, name: String, note: Json },
}

/// A recording in progress. Clones share it.
#[derive(Debug, Clone)]
pub struct Recorder {
    inner: Arc<Mutex<RecorderState>>,
}

#[derive(Debug)]
struct RecorderState {
    header: RecordHeader,
    /// Completed minutes, compressed.
    minutes: VecDeque<Arc<Vec<u8>>>,
    /// The gzip member of the current minute.
    part: GzEncoder<Vec<u8>>,
    part_began: Option<Duration>,
    endpoints: BTreeMap<String, Origin>,
    /// The last response and the failures since, which are repeated at the start of each minute.
    probes: BTreeMap<(String, ProbeKind), ProbeHistory>,
    audit: Option<Box<Audit>>,
    file: Option<Output>,
    write_error: Option<String>,
}

/// The recent results of one probe of one endpoint.
#[derive(Debug, Default)]
struct ProbeHistory {
    last_success: Option<Observation>,
    first_failure: Option<Observation>,
    last_failure: Option<Observation>,
    /// The last response written, which the next patch is based on.
    written: Option<Json>,
}

#[derive(Debug)]
struct Output {
    file: File,
    limit_bytes: u64,
    written_bytes: u64,
}

impl Recorder {
    pub(super) fn new(access: Access) -> Self {
        let (format, version) = (FORMAT.to_owned(), RECORD_VERSION);
        let header = RecordHeader { format, version, began: Timestamp::now(), access };
        let inner = RecorderState {
            header,
            minutes: VecDeque::new(),
            part: gzip_encoder(),
            part_began: None,
            endpoints: BTreeMap::new(),
            probes: BTreeMap::new(),
            audit: None,
            file: None,
            write_error: None,
        };
        Self { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Also writes the recording to a new file, up to `limit_bytes`. The file is owner-only, since it contains key
    /// names.
    ///
    /// # Errors
    /// The file already exists or cannot be created.
    pub fn write_to(&self, path: &Path, limit_bytes: u64) -> io::Result<()> {
        let mut inner = self.lock_state();
        let mut file = OpenOptions::new().write(true).create_new(true).owner_only().open(path)?;
        let header = compress(&inner.header)?;
        file.write_all(&header)?;
        inner.file = Some(Output { file, limit_bytes, written_bytes: header.len() as u64 });
        // The minutes already in memory are part of the incident.
        for minute in inner.minutes.clone() {
            inner.append_to_file(&minute);
        }
        Ok(())
    }

    /// The last hour, in the file format.
    pub fn last_hour(&self) -> io::Result<Vec<u8>> {
        let mut inner = self.lock_state();
        inner.end_part()?;
        let mut all = compress(&inner.header)?;
        for minute in &inner.minutes {
            all.extend_from_slice(minute);
        }
        Ok(all)
    }

    /// Finishes the current minute so that the file is complete. Call this before exiting.
    ///
    /// # Errors
    /// The reason why writing stopped early, if it did.
    pub fn flush(&self) -> Result<(), String> {
        let mut inner = self.lock_state();
        let ended = inner.end_part();
        inner.note_error(ended);
        inner.write_error.clone().map_or(Ok(()), Err)
    }

    /// Why writing stopped early: the size limit or an I/O error. The session continues without the file.
    pub fn write_error(&self) -> Option<String> {
        self.lock_state().write_error.clone()
    }

    /// Records an action that this session ran on the cluster.
    pub fn act(&self, act: &AuditRecord) {
        self.lock_state().write_line(&Line::Operation { act: Box::new(act.clone()) });
    }

    /// Records data that a screen has read. `name` identifies the kind of data.
    pub fn note(&self, name: &str, note: Json) {
        self.lock_state().write_line(&Line::Note {
            at: Timestamp::now(),
            name: name.to_owned(),
            note,
        });
    }

    pub(super) fn record_endpoint(&self, url: &str, origin: Origin) {
        let mut inner = self.lock_state();
        inner.endpoints.insert(url.to_owned(), origin);
        inner.write_line(&Line::Endpoint { url: url.to_owned(), origin });
    }

    pub(super) fn record_endpoint_gone(&self, url: &str) {
        let mut inner = self.lock_state();
        inner.endpoints.remove(url);
        inner.probes.retain(|(endpoint, _), _| endpoint != url);
        inner.write_line(&Line::EndpointGone { url: url.to_owned() });
    }

    pub(super) fn record_result(&self, observation: &Observation) {
        self.lock_state().record_result(observation);
    }

    pub(super) fn record_audit(&self, audit: &Audit) {
        let mut inner = self.lock_state();
        inner.audit = Some(Box::new(audit.clone()));
        inner.write_line(&Line::Audit { audit: Box::new(audit.clone()) });
    }

    pub(super) fn record_snapshot(&self, round: u64, time: PollTime) {
        let mut inner = self.lock_state();
        let PollTime { now, fresh_for, at } = time;
        inner.write_line(&Line::Snapshot { round, now, fresh_for, at });
        let needs_new_part =
            inner.part_began.is_none_or(|began| now.saturating_sub(began) >= PART_DURATION);
        if needs_new_part {
            inner.begin_part(now, at);
        }
    }

    fn lock_state(&self) -> MutexGuard<'_, RecorderState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RecorderState {
    fn write_line<T: Serialize>(&mut self, line: &T) {
        let written = serde_json::to_vec(line).map_err(io::Error::from).and_then(|mut text| {
            text.push(b'\n');
            self.part.write_all(&text)
        });
        self.note_error(written);
    }

    fn note_error(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            self.write_error.get_or_insert(error.to_string());
        }
    }

    fn record_result(&mut self, observation: &Observation) {
        let key = (observation.endpoint.clone(), observation.question);
        let history = self.probes.entry(key).or_default();
        let Ok(json) = serde_json::to_value(observation) else { return };
        let line = match &history.written {
            Some(before) => Line::Change {
                endpoint: observation.endpoint.clone(),
                question: observation.question,
                patch: merge_patch(before, &json),
            },
            None => Line::Answer { answer: json.clone() },
        };
        history.written = Some(json);
        if observation.result.is_ok() {
            history.last_success = Some(observation.clone());
            (history.first_failure, history.last_failure) = (None, None);
        } else {
            history.first_failure.get_or_insert_with(|| observation.clone());
            history.last_failure = Some(observation.clone());
        }
        self.write_line(&line);
    }

    /// Finishes the current gzip member and starts the next with the full known state.
    fn begin_part(&mut self, now: Duration, at: Timestamp) {
        let ended = self.end_part();
        self.note_error(ended);
        self.part_began = Some(now);
        self.write_line(&Line::Minute { at });
        for (url, origin) in self.endpoints.clone() {
            self.write_line(&Line::Endpoint { url, origin });
        }
        let mut lines = Vec::from_iter(self.audit.clone().map(|audit| Line::Audit { audit }));
        for history in self.probes.values_mut() {
            let results = [&history.last_success, &history.first_failure, &history.last_failure];
            for observation in results.into_iter().flatten() {
                if let Ok(answer) = serde_json::to_value(observation) {
                    history.written = Some(answer.clone());
                    lines.push(Line::Answer { answer });
                }
            }
        }
        for line in lines {
            self.write_line(&line);
        }
    }

    fn end_part(&mut self) -> io::Result<()> {
        let part = std::mem::replace(&mut self.part, gzip_encoder()).finish()?;
        // The next gzip member must be readable without this one.
        self.part_began = None;
        for history in self.probes.values_mut() {
            history.written = None;
        }
        let part = Arc::new(part);
        self.append_to_file(&part);
        self.minutes.push_back(part);
        if self.minutes.len() > MINUTES_MAX {
            self.minutes.pop_front();
        }
        Ok(())
    }

    /// A full or failing file is closed without stopping the program.
    fn append_to_file(&mut self, part: &[u8]) {
        let Some(output) = &mut self.file else { return };
        let total = output.written_bytes + part.len() as u64;
        let result = if total > output.limit_bytes {
            Err(io::Error::other(format!("size limit of {} bytes reached", output.limit_bytes)))
        } else {
            output.file.write_all(part)
        };
        match result {
            Ok(()) => output.written_bytes = total,
            Err(error) => {
                self.file = None;
                self.note_error(Err(error));
            }
        }
    }
}

fn gzip_encoder() -> GzEncoder<Vec<u8>> {
    GzEncoder::new(Vec::new(), Compression::fast())
}

fn compress<T: Serialize>(line: &T) -> io::Result<Vec<u8>> {
    let mut gzip_encoder = gzip_encoder();
    serde_json::to_writer(&mut gzip_encoder, line)?;
    gzip_encoder.write_all(b"\n")?;
    gzip_encoder.finish()
}

/// The merge patch that turns `before` into `after`.
fn merge_patch(before: &Json, after: &Json) -> Json {
    let (Json::Object(before), Json::Object(after)) = (before, after) else { return after.clone() };
    let mut patch = serde_json::Map::new();
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        patch.insert(name.clone(), Json::Null);
    }
    for (name, new) in after {
        match before.get(name) {
            Some(old) if old == new => {}
            Some(old) => drop(patch.insert(name.clone(), merge_patch(old, new))),
            None => drop(patch.insert(name.clone(), new.clone())),
        }
    }
    Json::Object(patch)
}

/// Applies a JSON merge patch.
pub(super) fn merge(target: &mut Json, patch: Json) {
    let Json::Object(patch) = patch else {
        *target = patch;
        return;
    };
    if !target.is_object() {
        *target = Json::Object(serde_json::Map::new());
    }
    let Json::Object(target) = target else { return };
    for (name, value) in patch {
        if value.is_null() {
            target.remove(&name);
        } else {
            merge(target.entry(name).or_insert(Json::Null), value);
        }
    }
}
