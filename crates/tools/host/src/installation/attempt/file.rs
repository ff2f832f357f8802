//! Logs in files: those of `--log-outputs`, and the redirected stderr of a server that was started by hand.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use jiff::Timestamp;
use serde_json::Value;

use super::last::{Attempt, Ending, LogLine, MAX_LINES, Writer};
use crate::installation::host::{Host, ReadError};
use crate::installation::installed::Installation;

const MAX_TAIL_BYTES: u64 = 1 << 20;
/// The values of `--log-outputs` that are not files.
const STREAMS: [&str; 4] = ["default", "stderr", "stdout", "systemd/journal"];

pub(super) fn is_running(host: &Host, member: &Installation) -> bool {
    member.pid.is_some_and(|pid| host.exists(&host.path(format!("/proc/{pid}"))))
}

pub(super) fn of_process(host: &Host, member: &Installation) -> Attempt {
    let ending = if is_running(host, member) { Ending::Running } else { Ending::Unknown };
    let stderr = host.path(format!("/proc/{}/fd/2", member.pid.unwrap_or_default()));
    Attempt { ending, started: None, source: "its output".to_owned(), log: read(&stderr) }
}

/// Adds what the server has written to its own log file since the attempt began.
pub(super) fn add_log_outputs(member: &Installation, attempt: &mut Attempt) {
    let outputs = Vec::from_iter(quorate_input::split_list(member.value("log-outputs")));
    let is_file = |output: &&str| !STREAMS.contains(output);
    let file = outputs.first().filter(|_| outputs.iter().all(is_file));
    let Some(file) = file.and_then(|file| member.host_path(file)) else { return };
    // Without the time of the start, a line may be from any earlier attempt.
    if attempt.started.is_none() && attempt.ending != Ending::Running {
        return;
    }
    let Ok(mut lines) = read(&file) else { return };
    lines.retain(|line| Some(line.at) >= attempt.started);
    if !lines.is_empty() {
        lines.extend(attempt.log.iter().flatten().cloned());
        lines.sort_by_key(|line| line.at);
        (attempt.source, attempt.log) = (file.display().to_string(), Ok(lines));
    }
}

/// Only JSON lines have a time with a zone. Any other line takes the time of the one before it, or else the Unix epoch.
fn read(file: &Path) -> Result<Vec<LogLine>, String> {
    let mut at = Timestamp::UNIX_EPOCH;
    let line = |text: String| {
        let entry = serde_json::from_str::<Value>(&text).unwrap_or_default();
        at = entry["ts"].as_str().and_then(|time| time.parse().ok()).unwrap_or(at);
        LogLine { at, writer: Writer::Process, text }
    };
    Ok(tail(file).map_err(unreadable)?.into_iter().map(line).collect())
}

/// The last lines of a file. The first of them may be incomplete.
pub(super) fn tail(path: &Path) -> Result<Vec<String>, ReadError> {
    // Reading a pipe or a terminal would block, or take the text from its real reader.
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(ReadError::Invalid("it does not go to a file".to_owned()));
    }
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(metadata.len().saturating_sub(MAX_TAIL_BYTES)))?;
    file.take(MAX_TAIL_BYTES).read_to_end(&mut bytes)?;
    let mut lines = Vec::from_iter(String::from_utf8_lossy(&bytes).lines().map(str::to_owned));
    Ok(lines.split_off(lines.len().saturating_sub(MAX_LINES)))
}

pub(super) fn unreadable(error: ReadError) -> String {
    match error {
        ReadError::Denied => format!("{error}; run this with sudo"),
        _ => error.to_string(),
    }
}
