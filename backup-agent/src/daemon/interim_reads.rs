//! Keeps reading the cluster's revision while the recorder waits for a store. The reads later prove that the changes
//! which were queued meanwhile arrived on time.

use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::backup::linearizable_read;
use quorate_backup::format::checkpoint::Confirmed;
use quorate_client::Client;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// Above the time between the recorder's own reads, and below the pause after which a change counts as late.
const PAUSE: Duration = Duration::from_secs(11);
/// Enough for a day. After that, changes count as late.
const READS_MAX: usize = 8192;

pub(super) struct InterimReads {
    own_reads: watch::Sender<()>,
    /// Each with the cluster's ID.
    reads: mpsc::Receiver<(u64, Confirmed)>,
    _task: JoinSet<()>,
}

impl InterimReads {
    pub fn start(member: Client) -> Self {
        let (own_reads, mut has_read) = watch::channel(());
        let (sender, reads) = mpsc::channel(READS_MAX);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                match tokio::time::timeout(PAUSE, has_read.changed()).await {
                    Ok(Ok(())) => continue,
                    Ok(Err(_)) => return,
                    Err(_) => {}
                }
                let at = Timestamp::now();
                if let Ok(header) = linearizable_read(&member).await {
                    let read = Confirmed { revision: header.revision, at };
                    let _ = sender.try_send((header.cluster_id, read));
                }
            }
        });
        Self { own_reads, reads, _task: task }
    }

    /// The recorder has read the revision itself.
    pub fn postpone(&self) {
        self.own_reads.send_replace(());
    }

    pub fn next(&mut self) -> Option<(u64, Confirmed)> {
        self.reads.try_recv().ok()
    }
}
