//! Measures the space used under a prefix, and reports progress meanwhile.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_keyspace::usage::{Options, of_cluster};
use quorate_keyspace::{DEFAULT_RATE, Progress};
use tokio::sync::mpsc;

use super::Source;
use crate::app::Message;
use crate::query::Reply;

/// These keep the result small enough to draw and to record. The operator can measure any prefix again for more detail.
const DEPTH: usize = 8;
const PREFIXES_MAX: usize = 4000;
const TOP_KEYS: usize = 200;

/// Each report redraws the screen.
const REPORT_EVERY: Duration = Duration::from_millis(200);

pub async fn usage(
    source: &mut Source,
    ticket: u64,
    prefix: Vec<u8>,
    answers: mpsc::Sender<Message>,
) -> Result<Reply, String> {
    let reported = Mutex::new(Instant::now());
    let progress = Progress::new(move |_, done, total| {
        let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.elapsed() >= REPORT_EVERY {
            *reported = Instant::now();
            // If the queue is full, the next report replaces this one.
            let reply = Ok(Reply::Scanning { done, total });
            let _ = answers.try_send(Message::Answer { ticket, reply });
        }
    });
    let prefix = prefix.into();
    let options = Options { prefix, depth: DEPTH, top_keys: TOP_KEYS, prefixes_max: PREFIXES_MAX };
    let usage = of_cluster(&source.best().await?, &options, DEFAULT_RATE, &progress).await;
    Ok(Reply::Usage(Box::new(usage.map_err(|error| error.to_string())?)))
}
