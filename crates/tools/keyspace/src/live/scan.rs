//! Reads a range page by page. Pages are large on an idle cluster, and small and spaced out beside other clients.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_client::{ClientError, Code, prefix_end};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::mvccpb::KeyValue;
use tokio::time::Instant;

use super::pager::{PageSize, Pager};
use super::view::Purpose;
use super::{LiveView, Seeker};
use crate::selection::{KeyRange, successor};
use crate::{Error, Namespace, Result, Selection};

/// The extra bytes charged against a rate limit for each key, because small keys also cost the server CPU time.
const KEY_COST: u64 = 512;
/// In a request, this revision means the current one.
const LATEST: i64 = 0;
/// A cluster is busy for this long after another client has written.
const BUSY_FOR: Duration = Duration::from_secs(1);
/// On a busy cluster, a pause is this many times as long as the request before it.
const PAUSE_FACTOR: u32 = 2;
/// Only a member that responds within this time gets large requests.
const QUICK: Duration = Duration::from_millis(100);
/// etcd cannot limit a response by size. A database of this size bounds it as 500 of etcd's largest values do.
const SMALL_DATABASE_BYTES: i64 = 750 << 20;
/// A request for one key costs etcd about as much as this many keys in a page.
const SPARSE_FACTOR: u64 = 32;
const KEYS_AT_ONCE: usize = 64;

pub(super) struct Scan {
    view: LiveView,
    /// The cluster's revision in the last response.
    newest: i64,
    busy_until: Instant,
    /// Of the last request.
    took: Duration,
    /// The shortest request so far. It stands for the network's share of each.
    round_trip: Duration,
    /// Asked only once a range has proved to be long.
    is_database_small: Option<bool>,
}

impl Scan {
    pub fn new(view: &LiveView) -> Self {
        Self {
            view: view.clone(),
            newest: 0,
            busy_until: Instant::now(),
            took: Duration::ZERO,
            round_trip: Duration::MAX,
            is_database_small: None,
        }
    }

    /// Returns the revision of the last page.
    pub async fn run(
        mut self,
        selection: &Selection,
        mut visit: impl FnMut(&[KeyValue], u64) -> ControlFlow<()> + Send,
    ) -> Result<i64> {
        let ranges = match selection {
            Selection::Namespace(namespace, inner) => {
                self.namespace_ranges(namespace, inner).await?
            }
            _ => selection.ranges(),
        };
        let mut total = 0;
        let mut page = Vec::new();
        for range in ranges {
            let mut pager = Pager::new(range);
            while !pager.is_done() {
                // The member prepares the next page while this one is visited.
                let visited = async {
                    tokio::task::yield_now().await;
                    if page.is_empty() { ControlFlow::Continue(()) } else { visit(&page, total) }
                };
                let (next, flow) = futures::join!(Box::pin(self.next_page(&mut pager)), visited);
                if flow.is_break() {
                    return Ok(self.revision());
                }
                let (keys, n_counted) = next?;
                if let Selection::Keys(listed) = selection
                    && n_counted > SPARSE_FACTOR * listed.len() as u64
                {
                    return Box::pin(self.read_each(listed, visit)).await;
                }
                page = keys;
                total += n_counted;
            }
        }
        _ = visit(&page, total);
        Ok(self.revision())
    }

    /// For listed keys that are few among those of their range.
    async fn read_each(
        &self,
        keys: &BTreeSet<Bytes>,
        mut visit: impl FnMut(&[KeyValue], u64) -> ControlFlow<()> + Send,
    ) -> Result<i64> {
        for group in Vec::from_iter(keys).chunks(KEYS_AT_ONCE) {
            let reads = Vec::from_iter(group.iter().map(|key| self.view.get(key)));
            let found = self.view.pacer.run(try_join_all(reads)).await?;
            if visit(&Vec::from_iter(found.into_iter().flatten()), keys.len() as u64).is_break() {
                break;
            }
        }
        Ok(self.revision())
    }

    fn revision(&self) -> i64 {
        if self.view.revision == LATEST { self.newest } else { self.view.revision }
    }

    /// Also returns the number of keys in the range, if this is its first page.
    async fn next_page(&mut self, pager: &mut Pager) -> Result<(Vec<KeyValue>, u64)> {
        let is_first = pager.remaining().is_none();
        let size = self.page_size(pager).await;
        let started = Instant::now();
        let (window, limit) = pager.next(size);
        let request = pb::RangeRequest { limit: limit as i64, ..self.view.request(&window) };
        let page = match self.send(request).await {
            Err(Error::Cluster(error)) if is_too_heavy(&error) && pager.shrink() => {
                return Ok((Vec::new(), 0));
            }
            page => page?,
        };
        let count = page.count.unsigned_abs();
        pager.record(window, &page.kvs, count, size);
        let resume_at = started + self.min_time(&page.kvs);
        // A timer waits for at least a millisecond.
        if !pager.is_done() && resume_at > Instant::now() {
            tokio::time::sleep_until(resume_at).await;
        }
        Ok((page.kvs, if is_first { count } else { 0 }))
    }

    async fn page_size(&mut self, pager: &Pager) -> PageSize {
        // Across a slow network, the member is idle for most of each request anyway.
        let is_near = self.round_trip < Duration::from_millis(5);
        if self.view.purpose == Purpose::Audit {
            return if is_near { PageSize::TINY } else { PageSize::USUAL };
        }
        if self.should_yield() {
            return if is_near { PageSize::SMALL } else { PageSize::USUAL };
        }
        let is_long = pager.remaining() > Some(PageSize::LARGE.keys);
        if self.is_database_small.is_none() && is_long {
            let status = self.view.client.maintenance().status().await;
            let is_small = status.is_ok_and(|status| status.db_size <= SMALL_DATABASE_BYTES);
            self.is_database_small = Some(is_small);
        }
        if self.is_database_small == Some(true) && self.took < QUICK && self.view.rate == 0 {
            PageSize::LARGE
        } else {
            PageSize::USUAL
        }
    }

    fn should_yield(&self) -> bool {
        !self.view.is_urgent && Instant::now() < self.busy_until
    }

    /// How long reading `page` must take, with the pause after it.
    fn min_time(&self, page: &[KeyValue]) -> Duration {
        let cost = page.iter().map(|kv| KEY_COST + (kv.key.len() + kv.value.len()) as u64);
        let micros = (cost.sum::<u64>() * 1_000_000).checked_div(self.view.rate).unwrap_or(0);
        let mut time = Duration::from_micros(micros);
        if self.should_yield() {
            // The pacer pauses after slower requests.
            let work = (self.took - self.round_trip).min(QUICK);
            time = time.max(self.took + work * PAUSE_FACTOR);
        }
        time
    }

    /// After a compaction, a best-effort view stays at the latest revision, because a newly pinned one might also be
    /// compacted before a slow cluster has returned a page.
    async fn send(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        match self.send_once(request.clone()).await {
            Err(Error::Compacted(_)) if self.view.purpose == Purpose::BestEffort => {
                self.view.revision = LATEST;
                self.send_once(pb::RangeRequest { revision: LATEST, ..request }).await
            }
            outcome => outcome,
        }
    }

    async fn send_once(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        let timed = async {
            let started = Instant::now();
            (self.view.range(request).await, started.elapsed())
        };
        let (response, took) = self.view.pacer.run(timed).await;
        self.took = took;
        self.round_trip = self.round_trip.min(took);
        let response = response?;
        let newest = response.header.unwrap_or_default().revision;
        if self.newest != 0 && newest != self.newest {
            self.busy_until = Instant::now() + BUSY_FOR;
        }
        self.newest = newest;
        Ok(response)
    }

    /// The ranges that hold a Kubernetes namespace, so that a scan need not read the others. Each resource's directory
    /// is found from its first key.
    async fn namespace_ranges(
        &mut self,
        namespace: &Namespace,
        within: &Selection,
    ) -> Result<Vec<KeyRange>> {
        let mut directories = BTreeSet::new();
        for mut rest in within.ranges() {
            let mut seeker = Seeker::default();
            let mut n_rest = 0;
            while rest.end.as_ref().is_none_or(|end| rest.start < *end) {
                let Some(first) = self.first_key(&rest, &seeker, &mut n_rest).await? else { break };
                let directory = namespace.directory(&first.key);
                directories.extend(directory.map(<[u8]>::to_vec));
                seeker.pass(directory.unwrap_or(&first.key));
                rest.start = directory.map_or_else(|| successor(&first.key), prefix_end);
            }
        }
        // The directory of Namespace objects holds one key of this namespace. Any other holds a prefix.
        let own_key = namespace.key();
        let select = |directory: Vec<u8>| {
            if own_key.starts_with(&directory) {
                Selection::key(own_key.clone())
            } else {
                Selection::Prefix([&directory, namespace.name().as_bytes(), b"/"].concat().into())
            }
        };
        Ok(directories.into_iter().flat_map(|directory| select(directory).ranges()).collect())
    }

    /// `n_rest` is the last known number of keys in all of the range.
    async fn first_key(
        &mut self,
        range: &KeyRange,
        seeker: &Seeker,
        n_rest: &mut u64,
    ) -> Result<Option<KeyValue>> {
        let mut ends = Vec::new();
        if *n_rest > Seeker::KEYS_MIN {
            ends.extend(
                seeker.window_ends(&range.start, range.end.as_deref()).into_iter().map(Some),
            );
        }
        ends.push(range.end.clone());
        for end in ends {
            let window = KeyRange { start: range.start.clone(), end };
            let request =
                pb::RangeRequest { limit: 1, keys_only: true, ..self.view.request(&window) };
            let mut response = self.send(request).await?;
            if window.end == range.end {
                *n_rest = response.count.unsigned_abs();
            }
            if let Some(first) = response.kvs.pop() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }
}

/// Whether a smaller page might succeed.
fn is_too_heavy(error: &ClientError) -> bool {
    matches!(error, ClientError::Timeout { last: None, .. })
        || error.code() == Code::ResourceExhausted
}
