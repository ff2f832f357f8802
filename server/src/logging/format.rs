//! Formats log lines like etcd's zap logger: one JSON object per line with `level`, `ts`, `caller`, `msg` and the fields.
//!
//! Lines are never coloured, because programs parse them and wait for some, such as `ready to serve client requests`.

use serde_json::{Map, Value};
use std::fmt;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// `tracing` has no level above `ERROR`, so events with this target are written with level `fatal`.
pub(super) const FATAL_TARGET: &str = "quorate::fatal";

/// One line per event.
pub(super) struct ZapFormat {
    /// JSON instead of tab-separated text.
    pub(super) is_json: bool,
}

#[derive(Default)]
struct Fields {
    message: String,
    rest: Map<String, Value>,
}

impl Fields {
    fn insert(&mut self, field: &Field, value: Value) {
        if field.name() == "message" {
            self.message = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        } else {
            self.rest.insert(field.name().replace('_', "-"), value);
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.insert(field, Value::String(format!("{value:?}")));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field, Value::from(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, Value::from(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, Value::from(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, Value::from(value));
    }
}

fn level_name(metadata: &Metadata<'_>) -> &'static str {
    match *metadata.level() {
        Level::ERROR if metadata.target() == FATAL_TARGET => "fatal",
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

/// `directory/file.rs:line`, as in zap.
fn caller(event: &Event<'_>) -> String {
    let metadata = event.metadata();
    let file = metadata.file().unwrap_or("unknown");
    format!("{}:{}", short(file), metadata.line().unwrap_or_default())
}

/// The file name and its directory. `src` is replaced by the crate's directory, which is more informative.
fn short(file: &str) -> String {
    let mut parts = file.rsplit('/');
    let name = parts.next().unwrap_or(file);
    let dir = match parts.next() {
        Some("src") => parts.next().or(Some("src")),
        dir => dir,
    };
    dir.map_or_else(|| name.to_owned(), |dir| format!("{dir}/{name}"))
}

impl<S, N> FormatEvent<S, N> for ZapFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let ts = format!("{:.6}", jiff::Timestamp::now());
        let level = level_name(event.metadata());
        if !self.is_json {
            write!(writer, "{ts}\t{level}\t{}\t{}", caller(event), fields.message)?;
            if !fields.rest.is_empty() {
                write!(writer, "\t{}", Value::Object(fields.rest))?;
            }
            return writeln!(writer);
        }
        let text = |value: &str| Value::from(value).to_string();
        write!(
            writer,
            r#"{{"level":"{level}","ts":"{ts}","caller":{},"msg":{}"#,
            text(&caller(event)),
            text(&fields.message)
        )?;
        for (name, value) in &fields.rest {
            write!(writer, ",{}:{value}", text(name))?;
        }
        writeln!(writer, "}}")
    }
}

#[cfg(test)]
mod tests {
    use super::short;

    #[test]
    fn callers_are_short() {
        assert_eq!(short("server/src/api/kv.rs"), "api/kv.rs");
        assert_eq!(short("http/src/gateway/call.rs"), "gateway/call.rs");
        assert_eq!(short("storage/src/backend.rs"), "storage/backend.rs");
        assert_eq!(short("src/main.rs"), "src/main.rs");
        assert_eq!(short("main.rs"), "main.rs");
    }
}
