//! Follows a member's log for a person to read. Nothing is redacted, so its lines must not be saved or sent anywhere.

use std::path::PathBuf;

use crate::installation::{
    Control, Ending, Host, Installation, LogLine, detect_with_ephemeral, last_attempt, unit_journal,
};
use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::examination::log::{Level, Message};

const ENTRIES_MAX: usize = 2000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberLog {
    /// Such as `the journal of etcd.service`.
    pub source: String,
    /// Oldest first.
    pub entries: Vec<LogEntry>,
}

/// One line. Its texts may contain control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub at: Option<Timestamp>,
    pub level: Level,
    pub text: String,
    /// The other fields of a JSON line, with the error first.
    pub fields: Vec<(String, String)>,
}

pub struct LogReader {
    data_dir: PathBuf,
    member: Option<Installation>,
    is_running: bool,
    entries: Vec<LogEntry>,
}

impl LogReader {
    /// The data directory identifies the member, because names need not be unique on a host.
    pub fn new(data_dir: PathBuf) -> Self {
        Self { data_dir, member: None, is_running: false, entries: Vec::new() }
    }

    /// The newest lines. Those from earlier calls are kept, so that a restart does not hide its cause. Blocks.
    pub fn read(&mut self) -> Result<MemberLog, String> {
        // It may come back as another process or container.
        if !self.is_running {
            let mut members = detect_with_ephemeral().installations.into_iter();
            self.member = members.find(|it| it.data_dir == self.data_dir).or(self.member.take());
        }
        let member = self.member.as_ref().ok_or("the member is no longer on this host")?;
        if self.entries.is_empty()
            && let Control::Systemd { unit } = &member.control
        {
            self.entries = unit_journal(&Host::current(), unit).iter().map(LogEntry::of).collect();
        }
        let attempt = last_attempt(member, Timestamp::now());
        self.is_running = attempt.ending == Ending::Running;
        let source = attempt.source;
        self.append(&attempt.log.map_err(|reason| format!("cannot read {source}: {reason}"))?);
        Ok(MemberLog { source, entries: self.entries.clone() })
    }

    /// `lines` may overlap those of the previous call.
    fn append(&mut self, lines: &[LogLine]) {
        let Some(first) = lines.first().map(LogEntry::of) else { return };
        self.entries.retain(|entry| entry.at < first.at);
        self.entries.extend(lines.iter().map(LogEntry::of));
        self.entries.drain(..self.entries.len().saturating_sub(ENTRIES_MAX));
    }
}

impl LogEntry {
    fn of(line: &LogLine) -> Self {
        let Message { level, text, .. } = Message::parse(line);
        let at = line.known_time();
        let mut json: Map<String, Value> = serde_json::from_str(&line.text).unwrap_or_default();
        let Some(Value::String(message)) = json.remove("msg") else {
            // The whole line may have a time in a form that is not parsed.
            let text = if at.is_some() { text } else { line.text.clone() };
            return Self { at, level, text, fields: Vec::new() };
        };
        json.retain(|name, _| !matches!(name.as_str(), "level" | "ts" | "caller" | "logger"));
        let mut fields = Vec::from_iter(json.into_iter().map(|(name, value)| match value {
            Value::String(text) => (name, text),
            other => (name, other.to_string()),
        }));
        fields.sort_by_key(|(name, _)| name != "error");
        Self { at, level, text: message, fields }
    }
}

#[cfg(test)]
mod tests {
    use crate::installation::Writer;

    use super::*;

    fn line(second: i64, text: &str) -> LogLine {
        let at = Timestamp::from_second(second).unwrap();
        LogLine { at, writer: Writer::Process, text: text.to_owned() }
    }

    #[test]
    fn a_json_line_is_split_into_its_message_and_fields() {
        let json = r#"{"level":"warn","caller":"a.go:1","msg":"failed","attempt":2,"error":"EOF"}"#;
        let entry = LogEntry::of(&line(1, json));
        assert_eq!((entry.level, &*entry.text), (Level::Warning, "failed"));
        assert_eq!(entry.fields, [("error".into(), "EOF".into()), ("attempt".into(), "2".into())]);
        assert_eq!(LogEntry::of(&line(1, r#"{"torn"#)).text, r#"{"torn"#);
    }

    #[test]
    fn lines_outlast_a_restart_and_are_not_repeated() {
        let mut reader = LogReader::new(PathBuf::new());
        for seconds in [1..=3, 2..=4, 7..=8] {
            reader.append(&Vec::from_iter(seconds.map(|at| line(at, &at.to_string()))));
        }
        assert_eq!(String::from_iter(reader.entries.iter().map(|entry| &*entry.text)), "123478");
        reader.append(&vec![line(9, ""); ENTRIES_MAX]);
        assert_eq!(reader.entries.len(), ENTRIES_MAX);
    }
}
