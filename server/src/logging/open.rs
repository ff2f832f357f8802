//! Opens the log as the configuration says. What lines look like and where they go are decided in `format` and `sinks`.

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

/// A place for lines that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error(
    "open sink {path:?}: {source}. Make the directory and give it to the member's user, or choose another of --log-outputs."
)]
pub struct LogError {
    /// The file.
    pub(super) path: PathBuf,
    /// What the system says.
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
    let filter = ours(level);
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

/// What our own crates log, whose names all begin alike. What libraries log is of no use to an operator; openraft in
/// particular calls ordinary elections errors.
fn ours(level: &str) -> EnvFilter {
    EnvFilter::new(format!("off,quorate={level}"))
}

#[cfg(test)]
mod tests {
    use super::ours;
    use tracing::Level;

    /// Every crate of the server is heard at the level that was asked for, a library never.
    #[test]
    fn our_crates_are_heard() {
        let subscriber = tracing_subscriber::fmt().with_env_filter(ours("info")).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "quorate_server::node::run", Level::INFO));
            assert!(tracing::enabled!(target: "quorate_storage::backend", Level::INFO));
            assert!(tracing::enabled!(target: "quorate_metrics", Level::INFO));
            assert!(!tracing::enabled!(target: "quorate_storage::backend", Level::DEBUG));
            assert!(!tracing::enabled!(target: "openraft::engine", Level::ERROR));
        });
    }
}
