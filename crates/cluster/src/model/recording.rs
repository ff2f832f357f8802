//! Keeps what the members answered, so that a session can be played again: the last hour in memory, all of it in a file where one
//! is wanted. Answers are kept, verdicts are not: a better rule judges an old incident.
//!
//! The form is JSON lines, packed with gzip, a member of the gzip file for each minute. The first line of the whole is
//! `{"format":"quorate-record","version":1,…}`; each minute begins with all that was known, then come changes. Of an answer that
//! differs little from the one before, only the difference is written, as a JSON merge patch (RFC 7396).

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

use super::endpoint_cache::Moment;
use super::observation::{Observation, Question};
use super::{Access, Origin};
use crate::plan::ActRecord;

/// The name in the first line.
pub(super) const FORMAT: &str = "quorate-record";

/// The version that is written. Every release reads this one and all before it.
pub const RECORD_VERSION: u32 = 1;

/// Minutes kept in memory.
const MINUTES_MAX: usize = 60;

/// The length of one part.
const PART: Duration = Duration::from_secs(60);

/// The first line.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordHeader {
    /// Always `quorate-record`.
    pub format: String,
    /// See [`RECORD_VERSION`].
    pub version: u32,
    /// When the session began.
    pub began: Timestamp,
    /// How the cluster was reached.
    #[serde(default)]
    pub access: Access,
}

/// Every line after the first. Readers skip kinds that they do not know.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Line {
    /// A minute begins: all that was known comes again in the lines up to the next picture.
    Minute { at: Timestamp },
    /// An address is asked from now on.
    Endpoint { url: String, origin: Origin },
    /// An address is asked no more.
    EndpointGone { url: String },
    /// An answer or a failure, whole.
    Answer { answer: Json },
    /// The difference to the last whole answer to the same question.
    Change { endpoint: String, question: Question, patch: Json },
    /// A picture was made of all this.
    Picture { round: u64, now: Duration, fresh_for: Duration, at: Timestamp },
    /// This program changed the cluster.
    Act { act: Box<ActRecord> },
    /// Something that a screen read: keys, leases, users. Its form is the screen's own.
    Note { at: Timestamp, name: String, note: Json },
}

/// A running record. Clones write to the same one.
#[derive(Debug, Clone)]
pub struct Tape {
    reel: Arc<Mutex<Reel>>,
}

#[derive(Debug)]
struct Reel {
    header: RecordHeader,
    /// Whole minutes, packed.
    minutes: VecDeque<Arc<Vec<u8>>>,
    part: GzEncoder<Vec<u8>>,
    part_began: Option<Duration>,
    endpoints: BTreeMap<String, Origin>,
    /// The last answer and the failures since, by which a minute begins.
    answers: BTreeMap<(String, Question), Known>,
    file: Option<Output>,
    trouble: Option<String>,
}

#[derive(Debug, Default)]
struct Known {
    good: Option<Observation>,
    first_failure: Option<Observation>,
    last_failure: Option<Observation>,
    /// The last answer as it was written, of which the next is a change.
    written: Option<Json>,
}

#[derive(Debug)]
struct Output {
    file: File,
    limit_bytes: u64,
    written_bytes: u64,
}

impl Tape {
    /// An empty record that begins now.
    pub(super) fn new(access: Access) -> Self {
        let (format, version) = (FORMAT.to_owned(), RECORD_VERSION);
        let header = RecordHeader { format, version, began: Timestamp::now(), access };
        let reel = Reel {
            header,
            minutes: VecDeque::new(),
            part: packer(),
            part_began: None,
            endpoints: BTreeMap::new(),
            answers: BTreeMap::new(),
            file: None,
            trouble: None,
        };
        Self { reel: Arc::new(Mutex::new(reel)) }
    }

    /// Writes the record into a new file from now on, too, up to a size. Only its owner may read it: names of keys are in it.
    ///
    /// # Errors
    /// The file exists or cannot be made.
    pub fn write_to(&self, path: &Path, limit_bytes: u64) -> io::Result<()> {
        let mut reel = self.reel();
        let mut file = OpenOptions::new().write(true).create_new(true).owner_only().open(path)?;
        let header = pack(&reel.header)?;
        file.write_all(&header)?;
        reel.file = Some(Output { file, limit_bytes, written_bytes: header.len() as u64 });
        // What is in memory already belongs to the incident.
        for minute in reel.minutes.clone() {
            reel.append(&minute);
        }
        Ok(())
    }

    /// The last hour, as a file holds it.
    ///
    /// # Errors
    /// The memory is exhausted; nothing else can fail.
    pub fn last_hour(&self) -> io::Result<Vec<u8>> {
        let mut reel = self.reel();
        reel.end_part()?;
        let mut all = pack(&reel.header)?;
        for minute in &reel.minutes {
            all.extend_from_slice(minute);
        }
        Ok(all)
    }

    /// Ends the minute that is under way, so that a file is whole; call it before the program ends.
    ///
    /// # Errors
    /// Why the file has ended, if it has.
    pub fn flush(&self) -> Result<(), String> {
        let mut reel = self.reel();
        let ended = reel.end_part();
        reel.note_trouble(ended);
        reel.trouble.clone().map_or(Ok(()), Err)
    }

    /// Why the file has ended before its time: the limit, or an error of the system. The program goes on without it.
    pub fn trouble(&self) -> Option<String> {
        self.reel().trouble.clone()
    }

    /// Keeps what was done.
    pub fn act(&self, act: &ActRecord) {
        self.reel().line(&Line::Act { act: Box::new(act.clone()) });
    }

    /// Keeps something that a screen has read; `name` tells it what it is.
    pub fn note(&self, name: &str, note: Json) {
        self.reel().line(&Line::Note { at: Timestamp::now(), name: name.to_owned(), note });
    }

    pub(super) fn endpoint(&self, url: &str, origin: Origin) {
        let mut reel = self.reel();
        reel.endpoints.insert(url.to_owned(), origin);
        reel.line(&Line::Endpoint { url: url.to_owned(), origin });
    }

    pub(super) fn endpoint_gone(&self, url: &str) {
        let mut reel = self.reel();
        reel.endpoints.remove(url);
        reel.answers.retain(|(endpoint, _), _| endpoint != url);
        reel.line(&Line::EndpointGone { url: url.to_owned() });
    }

    pub(super) fn answer(&self, observation: &Observation) {
        self.reel().answer(observation);
    }

    pub(super) fn picture(&self, round: u64, moment: Moment) {
        let mut reel = self.reel();
        let Moment { now, fresh_for, at } = moment;
        reel.line(&Line::Picture { round, now, fresh_for, at });
        let is_over = reel.part_began.is_none_or(|began| now.saturating_sub(began) >= PART);
        if is_over {
            reel.begin_part(now, at);
        }
    }

    fn reel(&self) -> MutexGuard<'_, Reel> {
        self.reel.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reel {
    fn line<T: Serialize>(&mut self, line: &T) {
        let written = serde_json::to_vec(line).map_err(io::Error::from).and_then(|mut text| {
            text.push(b'\n');
            self.part.write_all(&text)
        });
        self.note_trouble(written);
    }

    fn note_trouble(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            self.trouble.get_or_insert(error.to_string());
        }
    }

    fn answer(&mut self, observation: &Observation) {
        let key = (observation.endpoint.clone(), observation.question);
        let known = self.answers.entry(key).or_default();
        let Ok(json) = serde_json::to_value(observation) else { return };
        let line = match &known.written {
            Some(before) => Line::Change {
                endpoint: observation.endpoint.clone(),
                question: observation.question,
                patch: difference(before, &json),
            },
            None => Line::Answer { answer: json.clone() },
        };
        known.written = Some(json);
        if observation.result.is_ok() {
            known.good = Some(observation.clone());
            (known.first_failure, known.last_failure) = (None, None);
        } else {
            known.first_failure.get_or_insert_with(|| observation.clone());
            known.last_failure = Some(observation.clone());
        }
        self.line(&line);
    }

    /// Packs what has come and begins anew with all that is known.
    fn begin_part(&mut self, now: Duration, at: Timestamp) {
        let ended = self.end_part();
        self.note_trouble(ended);
        self.part_began = Some(now);
        self.line(&Line::Minute { at });
        for (url, origin) in self.endpoints.clone() {
            self.line(&Line::Endpoint { url, origin });
        }
        let mut lines = Vec::new();
        for known in self.answers.values_mut() {
            let parts = [&known.good, &known.first_failure, &known.last_failure];
            for observation in parts.into_iter().flatten() {
                if let Ok(answer) = serde_json::to_value(observation) {
                    known.written = Some(answer.clone());
                    lines.push(Line::Answer { answer });
                }
            }
        }
        for line in lines {
            self.line(&line);
        }
    }

    fn end_part(&mut self) -> io::Result<()> {
        let part = std::mem::replace(&mut self.part, packer()).finish()?;
        // The next lines begin a part of their own, which must not build on this one.
        self.part_began = None;
        for known in self.answers.values_mut() {
            known.written = None;
        }
        let part = Arc::new(part);
        self.append(&part);
        self.minutes.push_back(part);
        if self.minutes.len() > MINUTES_MAX {
            self.minutes.pop_front();
        }
        Ok(())
    }

    /// A file that is full or broken ends; the program does not.
    fn append(&mut self, part: &[u8]) {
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
                self.note_trouble(Err(error));
            }
        }
    }
}

fn packer() -> GzEncoder<Vec<u8>> {
    GzEncoder::new(Vec::new(), Compression::fast())
}

fn pack<T: Serialize>(line: &T) -> io::Result<Vec<u8>> {
    let mut packer = packer();
    serde_json::to_writer(&mut packer, line)?;
    packer.write_all(b"\n")?;
    packer.finish()
}

/// The merge patch that makes `after` of `before`.
fn difference(before: &Json, after: &Json) -> Json {
    let (Json::Object(before), Json::Object(after)) = (before, after) else { return after.clone() };
    let mut patch = serde_json::Map::new();
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        patch.insert(name.clone(), Json::Null);
    }
    for (name, new) in after {
        match before.get(name) {
            Some(old) if old == new => {}
            Some(old) => drop(patch.insert(name.clone(), difference(old, new))),
            None => drop(patch.insert(name.clone(), new.clone())),
        }
    }
    Json::Object(patch)
}

/// Applies a merge patch.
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
