//! Where events go: log lines for a service or a script, and sentences for a person at a terminal.

use std::fmt::{self, Debug};

use quorate_advice::Flag;
use quorate_advice::text::is_printable;
use quorate_context::Ui;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::flags::LogFormat;

pub const DEFAULT_LEVEL: &str = "info,aws_config=warn";

/// Whoever sets one of these wants log lines, also on a terminal.
pub const FLAGS: [Flag; 2] = [Flag::LogLevel, Flag::LogFormat];

pub fn init_lines(ui: &Ui, format: LogFormat, level: &str) {
    let level = with_libraries(level);
    // The AWS SDK logs a credentials error in its own terms, and then returns it. It also warns on every host outside of EC2.
    let filter = EnvFilter::try_new(format!(
        "aws_config::meta::credentials::chain=off,aws_config::profile::credentials=off,\
         aws_config::imds::region=off,{level}"
    ));
    let filter = filter.unwrap_or_else(|_| EnvFilter::new("info"));
    let stderr = ui.stderr();
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(ui.is_stderr_terminal())
        .with_writer(move || stderr.clone());
    match format {
        LogFormat::Text => logs.init(),
        LogFormat::Json => logs.json().init(),
    }
}

/// Extends a log filter's directives for this program to the libraries that do its work.
fn with_libraries(filter: &str) -> String {
    let own = filter.split(',').filter_map(|it| it.trim().strip_prefix("quorate_backup_agent"));
    own.fold(filter.to_owned(), |filter, rest| {
        let in_recovery = rest.trim_start_matches("::recover");
        format!("{filter},quorate_backup{rest},quorate_recovery{in_recovery},quorate_control{in_recovery}")
    })
}

/// Prints only the warnings and errors of our own crates. Other libraries return what matters as an error.
pub fn init_sentences(ui: &Ui) {
    let stderr = ui.stderr();
    tracing_subscriber::fmt()
        .with_env_filter("quorate=warn")
        .with_writer(move || stderr.clone())
        .event_format(Sentences)
        .init();
}

/// Writes `warning: MESSAGE (NAME: VALUE, …): CAUSE`.
struct Sentences;

impl<S, N> FormatEvent<S, N> for Sentences
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut parts = Parts::default();
        event.record(&mut parts);
        let label = if *event.metadata().level() == Level::ERROR { "error" } else { "warning" };
        write!(writer, "{label}: {}", parts.message)?;
        if !parts.details.is_empty() {
            write!(writer, " ({})", parts.details.join(", "))?;
        }
        if let Some(cause) = parts.cause {
            write!(writer, ": {cause}")?;
        }
        writeln!(writer)
    }
}

#[derive(Default)]
struct Parts {
    message: String,
    details: Vec<String>,
    cause: Option<String>,
}

impl Visit for Parts {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        // A value may come from a store or a cluster, and must not control the terminal.
        let value = value.replace(|letter| letter != '\n' && !is_printable(letter), "\u{fffd}");
        match field.name() {
            "message" => self.message = value,
            "error" => self.cause = Some(value),
            name => self.details.push(format!("{}: {value}", name.replace('_', " "))),
        }
    }
}
