//! Initializes logging from the configuration. See `format` for the line format and `sinks` for the outputs.

use super::format::{FATAL_TARGET, ZapFormat};
use super::queue::LogQueue;
use super::sinks::Sinks;
use crate::config::LogConfig;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing_subscriber::EnvFilter;

/// How long an exiting process waits for a blocked log output.
const EXIT_WAIT: Duration = Duration::from_secs(2);

static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// A log output cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error(
    "open sink {path:?}: {source}. Create the directory and make it writable for the server's user, or change --log-outputs."
)]
pub struct LogError {
    pub(super) path: PathBuf,
    pub(super) source: io::Error,
}

/// Opens the log. A second call has no effect.
///
/// # Errors
/// A log file cannot be opened.
pub fn open(config: &LogConfig) -> Result<(), LogError> {
    if QUEUE.get().is_some() {
        return Ok(());
    }
    let level = match config.level.as_str() {
        "debug" => "debug",
        "warn" => "warn",
        "error" | "panic" | "fatal" | "dpanic" => "error",
        _ => "info",
    };
    let filter = own_crates_filter(level);
    let format = ZapFormat { is_json: config.is_json };
    let queue = LogQueue::start(Sinks::open(config)?)
        .map_err(|source| LogError { path: PathBuf::from("log thread"), source })?;
    let writer = QUEUE.get_or_init(|| queue).clone();
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    // A test may have installed its own subscriber.
    drop(builder.event_format(format).with_writer(writer).try_init());
    Ok(())
}

/// Logs the error that makes the process exit, at level `fatal`. If the log is not open yet, the line goes to standard error.
pub fn fatal(message: &str, error: &str) {
    // The default configuration opens no file, so it cannot fail.
    drop(open(&LogConfig::default()));
    tracing::error!(target: FATAL_TARGET, error, "{message}");
    flush();
}

/// Waits until the queued lines are written. Call it before the process exits.
pub fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.drain(EXIT_WAIT);
    }
}

/// Enables only Quorate's own crates. Library logs do not help an operator: openraft, for example, logs normal elections
/// as errors.
fn own_crates_filter(level: &str) -> EnvFilter {
    EnvFilter::new(format!("off,quorate={level}"))
}

#[cfg(test)]
mod tests {
    use super::own_crates_filter;
    use tracing::Level;

    #[test]
    fn only_quorate_crates_are_logged() {
        let subscriber =
            tracing_subscriber::fmt().with_env_filter(own_crates_filter("info")).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "quorate_server::node::run", Level::INFO));
            assert!(tracing::enabled!(target: "quorate_storage::backend", Level::INFO));
            assert!(tracing::enabled!(target: "quorate_metrics", Level::INFO));
            assert!(!tracing::enabled!(target: "quorate_storage::backend", Level::DEBUG));
            assert!(!tracing::enabled!(target: "openraft::engine", Level::ERROR));
        });
    }
}
