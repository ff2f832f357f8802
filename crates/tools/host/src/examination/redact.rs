//! Removes secrets and clients' data from log lines.
//!
//! etcd logs its arguments, its variables, tokens, and the keys of slow requests. No list of what to remove could be
//! complete, so the support archive gets only the fields and the kinds of lines that are known to have none of these.

use crate::examination::log::{Level, Message};
use crate::examination::reasons::{EXITS, WAITS};
use crate::installation::{Installation, LogLine, last_attempt};
use serde_json::{Map, Value};

const REDACTED: &str = "[redacted]";
/// A flag or a variable with one of these in its name has a secret value.
const SECRET_NAMES: [&str; 5] = ["password", "secret", "token", "credential", "discovery"];
/// The fields of a JSON line that are kept, besides the IDs of members and clusters.
const FIELDS: [&str; 12] = [
    "level",
    "logger",
    "caller",
    "msg",
    "error",
    "stacktrace",
    "etcd-version",
    "data-dir",
    "path",
    "address",
    "signal",
    "took",
];
const ID_SUFFIXES: [&str; 3] = ["member-id", "peer-id", "cluster-id"];

/// Removes the passwords in URLs, the values of secret flags and variables, and everything from the first key on.
pub(crate) fn scrub(text: &str) -> String {
    let key = ["key:\"", "key:\\\""].iter().filter_map(|start| text.find(start)).min();
    let is_secret = |name: &str| SECRET_NAMES.iter().any(|part| name.to_lowercase().contains(part));
    let mut words = Vec::new();
    let mut is_value = false;
    for word in text[..key.unwrap_or(text.len())].split(' ') {
        match word.split_once('=') {
            // The value may be quoted and have spaces, so nothing after it is safe.
            Some((name, _)) if is_secret(name) => words.push(format!("{name}={REDACTED}")),
            _ if is_value => words.push(REDACTED.to_owned()),
            _ => {
                is_value = word.trim_start_matches(['\'', '"']).starts_with('-') && is_secret(word);
                words.push(without_credentials(word));
                continue;
            }
        }
        return words.join(" ");
    }
    words.join(" ") + if key.is_some() { REDACTED } else { "" }
}

fn without_credentials(word: &str) -> String {
    match word.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)))
    {
        Some((scheme, host)) => format!("{scheme}://{REDACTED}@{host}"),
        None => word.to_owned(),
    }
}

/// The log of the member's last start, as the support archive has it.
pub fn archived_log(member: &Installation) -> String {
    let attempt = last_attempt(member, jiff::Timestamp::now());
    let unreadable = |reason| format!("Cannot read {}: {reason}\n", attempt.source);
    attempt.log.as_deref().map_or_else(unreadable, for_archive)
}

fn for_archive(lines: &[LogLine]) -> String {
    let (mut kept, mut n_omitted, mut is_stack) = (String::new(), 0, false);
    for line in lines {
        let Message { level, text, .. } = Message::parse(line);
        is_stack |= level == Level::Plain && text.starts_with("goroutine ");
        let is_known = EXITS.iter().chain(WAITS).any(|reason| reason.matches(&text));
        let is_safe = match level {
            Level::Supervisor | Level::Fatal => true,
            Level::Plain => is_known || is_stack,
            Level::Error => is_known,
            Level::Warning => WAITS.iter().any(|reason| reason.matches(&text)),
            Level::Info => false,
        };
        match safe_fields(&line.text).or_else(|| is_safe.then(|| scrub(&line.text))) {
            Some(text) => {
                kept.extend(line.known_time().map(|at| format!("{at} ")));
                kept += &format!("{}\n", text.replace(char::is_control, " "));
            }
            None => n_omitted += 1,
        }
    }
    if n_omitted > 0 {
        kept += &format!(
            "Left out {n_omitted} lines of plain text, which may contain keys or secrets.\n"
        );
    }
    kept
}

fn safe_fields(line: &str) -> Option<String> {
    let mut entry: Map<String, Value> = serde_json::from_str(line).ok()?;
    entry.retain(|name, value| {
        let is_id = ID_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
        *value = scrub(value.as_str().unwrap_or_default()).into();
        (is_id || FIELDS.contains(&name.as_str())) && *value != ""
    });
    Some(Value::Object(entry).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installation::Writer;

    #[test]
    fn secrets_and_keys_are_removed() {
        let lines = [
            r#"{"level":"info","msg":"Running: ","args":["etcd","--discovery-password","planted"]}"#,
            r#"{"level":"warn","msg":"unrecognized environment variable","environment-variable":"ETCD_X=planted"}"#,
            r#"{"level":"warn","msg":"invalid auth token","token":"planted.12"}"#,
            r#"{"level":"warn","msg":"apply request took too long","took":"1s","request":"key:\"planted\""}"#,
            r#"{"level":"fatal","msg":"failed","error":"Get https://eve:planted@10.0.0.1: refused"}"#,
            "2026-01-01 00:00:00.0 I | pkg/flags: recognized and used environment variable ETCD_X=planted",
            r#"2026-01-01 00:00:00.0 C | etcdserver: bad request key:"planted" value:"planted""#,
            "+ export ROOT=planted",
            "start.sh: ETCD_ROOT_PASSWORD='a planted one': permission denied",
            "start.sh: etcd --initial-cluster-token planted: permission denied",
            "flag provided but not defined: -enable-v2",
        ];
        let at = jiff::Timestamp::UNIX_EPOCH;
        let archived = for_archive(&lines.map(|text| LogLine {
            at,
            writer: Writer::Process,
            text: text.into(),
        }));
        assert!(!archived.contains("planted"), "{archived}");
        for kept in
            ["took too long", "@10.0.0.1: refused", "bad request", "-enable-v2", "Left out 2 lines"]
        {
            assert!(archived.contains(kept), "{kept} is missing in {archived}");
        }
    }
}
