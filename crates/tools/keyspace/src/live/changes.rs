//! Reads the history that a live cluster has not compacted yet, through a watch.
//!
//! For every 1,000 revisions that it sends, etcd reads all later history again, and blocks writes meanwhile. So only the
//! selected range is watched, and a progress notification proves that nothing is missing. Where no such notification can
//! be trusted, all keys are watched, and the proof is an event of the last revision.

use std::time::Duration;

use futures::FutureExt;
use quorate_client::{Client, ClientError, WatchOptions, Watcher, from_key_end};
use quorate_proto::etcdserverpb::WatchResponse;
use quorate_proto::etcdserverpb::watch_create_request::FilterType;
use tokio::time::{Instant, sleep, timeout};

use super::LiveView;
use crate::selection::KeyRange;
use crate::{Change, ChangeKind, Error, Progress, Result, Selection, Unit};

/// Past events are available at once, so a longer silence means that the member is not responding.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// etcd sends past events in batches of this many revisions.
const BATCH_REVISIONS: i64 = 1000;
/// etcd ignores a progress request until the watch has caught up.
const PROGRESS_EVERY: Duration = Duration::from_millis(20);
/// etcd's gRPC proxy never answers one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl LiveView {
    /// Visits the selected changes after revision `after`, up to the view's (pinned) revision.
    /// Returns `after`, or the compaction revision if the changes in between were compacted.
    pub(crate) async fn changes(
        &self,
        selection: &Selection,
        after: i64,
        progress: &Progress,
        mut visit: impl FnMut(Change<'_>) + Send,
    ) -> Result<i64> {
        if after.max(1) >= self.revision {
            return Ok(after);
        }
        let range = selection.span();
        let mut reader = ChangeReader::open(&self.client, range, Wanted::All, after).await;
        let visit_selected = |change: Change<'_>| {
            if change.revision <= self.revision && selection.contains(change.key) {
                visit(change);
            }
        };
        reader.read_until(self.revision, progress, visit_selected).await?;
        Ok(reader.complete_after())
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Wanted {
    All,
    /// Only deletions, of keys that are absent at the start. The cluster has reached this revision.
    Deletions {
        newest: i64,
    },
}

/// Follows the changes in a range. It may also report keys outside of it.
pub(crate) struct ChangeReader {
    client: Client,
    wanted: Wanted,
    /// The range, and the member whose progress notifications can be trusted. `None` while all keys are watched.
    narrow: Option<(KeyRange, u64)>,
    watcher: Watcher,
    /// Whether the member has confirmed the watch, and is the trusted one.
    may_ask_progress: bool,
    complete_after: i64,
    /// The changes up to this revision have been visited.
    seen: i64,
}

impl ChangeReader {
    pub async fn open(client: &Client, range: KeyRange, wanted: Wanted, after: i64) -> Self {
        let member = timeout(SILENCE_MAX, member_with_progress(client, &range)).await;
        let narrow = member.ok().flatten().map(|member| (range, member));
        // A new cluster is at revision 1, which has no event.
        let seen = after.max(1);
        Self {
            watcher: watch(client, narrow.as_ref().map(|(range, _)| range), wanted, seen),
            client: client.clone(),
            wanted,
            narrow,
            may_ask_progress: false,
            complete_after: after,
            seen,
        }
    }

    /// Later than the start, if the changes in between were compacted.
    pub fn complete_after(&self) -> i64 {
        self.complete_after
    }

    pub fn seen(&self) -> i64 {
        self.seen
    }

    /// Visits the changes up to `revision`, and possibly later ones.
    pub async fn read_until(
        &mut self,
        revision: i64,
        progress: &Progress,
        mut visit: impl FnMut(Change<'_>) + Send,
    ) -> Result<()> {
        while self.seen < revision {
            self.read_next(&mut visit).await?;
            let total = revision.abs_diff(self.complete_after);
            let done = self.seen.abs_diff(self.complete_after);
            progress.report(Unit::Revisions, done.min(total), total);
        }
        Ok(())
    }

    /// Visits what has arrived, without waiting. A watch that nobody reads falls behind.
    pub fn read_arrived(&mut self, mut visit: impl FnMut(Change<'_>)) -> Result<()> {
        while self.watcher.progress().is_some()
            && let Some(Some(message)) = self.watcher.next().now_or_never()
        {
            self.take(message, &mut visit)?;
        }
        if self.may_ask_progress
            && let Some(requests) = self.watcher.progress()
        {
            requests.request();
        }
        Ok(())
    }

    /// Waits until the member has confirmed the watch.
    pub async fn connect(&mut self) -> Result<()> {
        self.read_next(&mut |_| ()).await
    }

    async fn read_next(&mut self, visit: &mut (impl FnMut(Change<'_>) + Send)) -> Result<()> {
        let message = timeout(SILENCE_MAX, self.next()).await.ok().flatten();
        let silent = ClientError::Timeout { after: SILENCE_MAX, last: None };
        self.take(message.ok_or(silent)?, visit)
    }

    async fn next(&mut self) -> Option<Result<WatchResponse, ClientError>> {
        let requests = if self.may_ask_progress { self.watcher.progress() } else { None };
        let Some(requests) = requests else { return self.watcher.next().await };
        let ask = async {
            loop {
                requests.request();
                sleep(PROGRESS_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            message = self.watcher.next() => message,
            never = ask => never,
        }
    }

    fn take(
        &mut self,
        message: Result<WatchResponse, ClientError>,
        visit: &mut impl FnMut(Change<'_>),
    ) -> Result<()> {
        let message = match message {
            Err(ClientError::Compacted { compact_revision }) => {
                if self.seen > self.complete_after.max(1) {
                    return Err(Error::Compacted(self.seen));
                }
                // Nothing was visited yet, so the history can start later.
                self.complete_after = compact_revision;
                self.seen = compact_revision;
                self.restart();
                return Ok(());
            }
            message => message?,
        };
        let header = message.header.unwrap_or_default();
        if message.created {
            self.may_ask_progress = self.narrow.is_some();
            // After a failover, the member may run another release.
            if self.narrow.take_if(|(_, member)| *member != header.member_id).is_some() {
                self.restart();
            }
        } else if message.events.is_empty() && self.may_ask_progress {
            self.seen = self.seen.max(header.revision);
        }
        let visited = self.seen;
        for kv in message.events.iter().filter_map(|event| event.kv.as_ref()) {
            let change = Change::of(kv, kv.mod_revision);
            let is_wanted = self.wanted == Wanted::All || change.kind == ChangeKind::Deleted;
            self.seen = self.seen.max(change.revision);
            if change.revision > visited && is_wanted {
                visit(change);
            }
        }
        Ok(())
    }

    fn restart(&mut self) {
        let range = self.narrow.as_ref().map(|(range, _)| range);
        self.watcher = watch(&self.client, range, self.wanted, self.seen);
        self.may_ask_progress = false;
    }
}

/// Watches the changes after `seen`. It asks for no fragments, because etcd would then measure the whole response again
/// after each event.
fn watch(client: &Client, range: Option<&KeyRange>, wanted: Wanted, seen: i64) -> Watcher {
    // A compaction at `seen + 1` may have dropped that revision's deletions. A watch from `seen` fails in that case.
    let mut options = WatchOptions {
        key: from_key_end(),
        range_end: from_key_end(),
        start_revision: seen,
        ..WatchOptions::default()
    };
    if let Some(range) = range {
        options.key = range.start.clone();
        options.range_end = range.end.clone().unwrap_or_else(from_key_end);
        if let Wanted::Deletions { newest } = wanted {
            // The first revision cannot delete an absent key, and the one before it may be a huge deletion.
            options.start_revision = seen + 1;
            // While it catches up, a filtered watch is silent, like a member that hangs.
            if newest - seen <= BATCH_REVISIONS {
                options.filters = vec![FilterType::Noput];
            }
        }
    }
    client.watch().start(options)
}

/// The connected member, if it answers progress requests, and only after all earlier events.
async fn member_with_progress(client: &Client, range: &KeyRange) -> Option<u64> {
    let maintenance = client.maintenance();
    let (status, is_answered) = tokio::join!(maintenance.status(), answers_progress(client, range));
    let status = status.ok()?;
    if !is_answered || !has_ordered_progress(&status.version) {
        return None;
    }
    Some(status.header?.member_id)
}

async fn answers_progress(client: &Client, range: &KeyRange) -> bool {
    let options = WatchOptions { key: range.start.clone(), ..WatchOptions::default() };
    let mut watcher = client.watch().start(options);
    let started = Instant::now();
    watcher.next().await;
    // A member that is slow to confirm a watch is also slow to answer.
    let patience = PROBE_TIMEOUT + 10 * started.elapsed();
    let Some(requests) = watcher.progress() else { return false };
    let answer = async {
        loop {
            requests.request();
            match timeout(PROGRESS_EVERY, watcher.next()).await {
                Ok(Some(Ok(message))) if message.events.is_empty() => return !message.created,
                Ok(Some(Ok(_))) | Err(_) => {}
                Ok(None | Some(Err(_))) => return false,
            }
        }
    };
    timeout(patience, answer).await.unwrap_or(false)
}

/// Before these releases, etcd may send a progress notification ahead of past events, or lose it.
/// Kubernetes has the same limits.
fn has_ordered_progress(version: &str) -> bool {
    let numbers = version.split(['.', '-', '+']).map_while(|number| number.parse::<u32>().ok());
    match Vec::from_iter(numbers)[..] {
        [3, 4, patch, ..] => patch >= 31,
        [3, 5, patch, ..] => patch >= 13,
        [3, minor, ..] => minor >= 6,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fixed_releases_prove_progress() {
        for version in ["3.4.31", "3.5.13", "3.6.0-rc.1", "3.7.4"] {
            assert!(has_ordered_progress(version), "{version}");
        }
        for version in ["3.3.27", "3.4.30", "3.5.12", "3.5", ""] {
            assert!(!has_ordered_progress(version), "{version}");
        }
    }
}
