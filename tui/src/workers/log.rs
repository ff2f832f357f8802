//! Polls the log of a member on this host, and reports it whenever it has changed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_host::examination::LogReader;

use super::tasks::Replier;
use crate::query::Reply;

const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause is this many times as long as the read, which runs `journalctl` or the container engine's client.
const PAUSE_FACTOR: u32 = 4;

pub async fn follow(data_dir: PathBuf, replier: &Replier) {
    let (mut reader, mut previous) = (LogReader::new(data_dir), None);
    loop {
        let began = Instant::now();
        let read = tokio::task::spawn_blocking(move || (reader.read().map(Arc::new), reader));
        let Ok((log, returned)) = read.await else { return };
        if previous.as_ref() != Some(&log) && !replier.send(log.clone().map(Reply::Log)).await {
            return;
        }
        (reader, previous) = (returned, Some(log));
        tokio::time::sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}
