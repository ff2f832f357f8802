//! Pins a revision of a live cluster, and scans keys at that revision within a rate limit, and more slowly
//! while the cluster is slow.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Client, ClientError, Code, EtcdError, from_key_end, prefix_end};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::mvccpb::KeyValue;
use tokio::time::Instant;

use super::Pacer;
use super::pager::Pager;
use crate::selection::{KeyRange, successor};
use crate::{Entry, Error, Namespace, Progress, Result, Selection, Unit};

/// The default limit of a scan, in bytes per second.
pub const DEFAULT_RATE: u64 = 32 << 20;
/// The extra bytes charged against the rate limit for each key, because small keys also cost the server CPU time.
const KEY_COST: u64 = 512;
/// In a request, this revision means the current one.
const LATEST: i64 = 0;

/// The keys of a live cluster at one revision. Dropping the future of a scan cancels it.
#[derive(Clone)]
pub struct LiveView {
    pub(crate) client: Client,
    pub(crate) revision: i64,
    /// Of the response that pinned the revision.
    pub(crate) header: pb::ResponseHeader,
    rate: u64,
    pacer: Pacer,
    is_best_effort: bool,
    is_keys_only: bool,
}

impl LiveView {
    /// Pins the cluster's current revision. The user needs read access only to `selection`.
    pub async fn pin(client: &Client, selection: &Selection) -> Result<Self> {
        Self::open(client, selection, false).await
    }

    /// Like [`LiveView::pin`], for statistics. Reads need no quorum, and a scan whose revision is compacted continues
    /// at the current one.
    pub(crate) async fn best_effort(client: &Client, selection: &Selection) -> Result<Self> {
        Self::open(client, selection, true).await
    }

    /// Lists the keys under `prefix`, without needing a quorum. `visit` gets each page in order, and the number of keys in
    /// all pages.
    pub async fn list(
        client: &Client,
        prefix: Bytes,
        is_keys_only: bool,
        pacer: Pacer,
        visit: impl FnMut(&[KeyValue], u64) -> ControlFlow<()> + Send,
    ) -> Result<()> {
        let selection = Selection::Prefix(prefix);
        let view = Self { pacer, is_keys_only, ..Self::best_effort(client, &selection).await? };
        view.scan_pages(&selection, visit).await.map(drop)
    }

    async fn open(client: &Client, selection: &Selection, is_best_effort: bool) -> Result<Self> {
        let mut view = Self {
            client: client.clone(),
            revision: 0,
            header: pb::ResponseHeader::default(),
            rate: DEFAULT_RATE,
            pacer: Pacer::default(),
            is_best_effort,
            is_keys_only: false,
        };
        view.header = view.header(selection).await?;
        view.revision = view.header.revision;
        Ok(view)
    }

    async fn header(&self, selection: &Selection) -> Result<pb::ResponseHeader> {
        let Some(KeyRange { start: key, .. }) = selection.ranges().pop() else {
            // The selection is empty, and the user may lack permission to read any key outside it, so take the header
            // from Status.
            return Ok(self.client.maintenance().status().await?.header.unwrap_or_default());
        };
        let serializable = self.is_best_effort;
        let request =
            pb::RangeRequest { key, count_only: true, serializable, ..Default::default() };
        Ok(self.client.kv().range(request).await?.header.unwrap_or_default())
    }

    /// Limits scans to `rate` bytes per second. 0 removes the limit.
    pub fn with_rate(self, rate: u64) -> Self {
        Self { rate, ..self }
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub fn cluster_id(&self) -> u64 {
        self.header.cluster_id
    }

    pub(crate) async fn entries(
        &self,
        selection: &Selection,
        progress: &Progress,
    ) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        self.scan(selection, progress, |kv| entries.push(Entry::of(kv))).await?;
        Ok(entries)
    }

    pub(crate) async fn get(&self, key: &Bytes) -> Result<Option<KeyValue>> {
        let request =
            pb::RangeRequest { key: key.clone(), revision: self.revision, ..Default::default() };
        Ok(self.range(request).await?.kvs.pop())
    }

    /// Visits the selected keys in order. Returns the revision that the last of them was read at, which differs from
    /// the pinned one only for a best-effort view.
    pub(crate) async fn scan(
        &self,
        selection: &Selection,
        progress: &Progress,
        mut visit: impl FnMut(&KeyValue) + Send,
    ) -> Result<i64> {
        let mut done = 0;
        let visit_page = |page: &[KeyValue], total: u64| {
            page.iter().filter(|kv| selection.contains(&kv.key)).for_each(&mut visit);
            done += page.len() as u64;
            progress.report(Unit::Keys, done, total.max(done));
            ControlFlow::Continue(())
        };
        self.scan_pages(selection, visit_page).await
    }

    pub(crate) async fn scan_pages(
        &self,
        selection: &Selection,
        mut visit: impl FnMut(&[KeyValue], u64) -> ControlFlow<()> + Send,
    ) -> Result<i64> {
        let mut view = self.clone();
        let ranges = match selection {
            Selection::Namespace(namespace, inner) => {
                view.namespace_ranges(namespace, inner).await?
            }
            _ => selection.ranges(),
        };
        let mut counts = Vec::new();
        for range in &ranges {
            let request = pb::RangeRequest { count_only: true, ..view.request(range) };
            counts.push(view.scan_step(request).await?.count.unsigned_abs());
        }
        let (total, mut revision) = (counts.iter().sum::<u64>(), self.revision);
        for (range, count) in ranges.into_iter().zip(counts) {
            let mut pager = Pager::new(range, count);
            while let Some((window, limit)) = pager.next() {
                let started = Instant::now();
                let request = pb::RangeRequest { limit: limit as i64, ..view.request(&window) };
                let page = match view.scan_step(request).await {
                    Err(Error::Cluster(error)) if is_too_heavy(&error) && pager.shrink() => {
                        continue;
                    }
                    page => page?,
                };
                if view.revision == LATEST {
                    revision = page.header.map_or(revision, |header| header.revision);
                }
                if visit(&page.kvs, total).is_break() {
                    return Ok(revision);
                }
                pager.record(window, &page.kvs, page.count.unsigned_abs());
                tokio::time::sleep_until(started + self.min_time(&page.kvs)).await;
            }
        }
        Ok(revision)
    }

    /// Sends one request of a scan. After a compaction, a best-effort view stays at the latest revision, because a
    /// newly pinned one might also be compacted before a slow cluster has returned a page.
    async fn scan_step(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        match self.pacer.run(self.range(request.clone())).await {
            Err(Error::Compacted(_)) if self.is_best_effort => {
                self.revision = LATEST;
                self.pacer.run(self.range(pb::RangeRequest { revision: LATEST, ..request })).await
            }
            outcome => outcome,
        }
    }

    /// The ranges that hold a Kubernetes namespace, so that a scan need not read the others. Each resource's directory
    /// is found with one small request.
    async fn namespace_ranges(
        &mut self,
        namespace: &Namespace,
        within: &Selection,
    ) -> Result<Vec<KeyRange>> {
        let mut directories = BTreeSet::new();
        for mut rest in within.ranges() {
            while rest.end.as_ref().is_none_or(|end| rest.start < *end) {
                let request = pb::RangeRequest { limit: 1, keys_only: true, ..self.request(&rest) };
                let Some(first) = self.scan_step(request).await?.kvs.pop() else { break };
                let directory = namespace.directory(&first.key);
                directories.extend(directory.map(<[u8]>::to_vec));
                rest.start = directory.map_or_else(|| successor(&first.key), prefix_end);
            }
        }
        // The directory of Namespace objects holds one key of this namespace. Any other holds a prefix.
        let own_key = namespace.key();
        let select = |directory: Vec<u8>| match own_key.starts_with(&directory) {
            true => Selection::key(own_key.clone()),
            false => {
                Selection::Prefix([&directory, namespace.name().as_bytes(), b"/"].concat().into())
            }
        };
        Ok(directories.into_iter().flat_map(|directory| select(directory).ranges()).collect())
    }

    /// How long reading `page` must take to stay within the rate limit.
    fn min_time(&self, page: &[KeyValue]) -> Duration {
        let cost = page.iter().map(|kv| KEY_COST + (kv.key.len() + kv.value.len()) as u64);
        Duration::from_micros((cost.sum::<u64>() * 1_000_000).checked_div(self.rate).unwrap_or(0))
    }

    fn request(&self, range: &KeyRange) -> pb::RangeRequest {
        pb::RangeRequest {
            key: range.start.clone(),
            range_end: range.end.clone().unwrap_or_else(from_key_end),
            revision: self.revision,
            serializable: self.is_best_effort,
            keys_only: self.is_keys_only,
            ..Default::default()
        }
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.client.kv().range(request).await.map_err(|error| match error.etcd() {
            Some(EtcdError::Compacted) => Error::Compacted(self.revision),
            _ => error.into(),
        })
    }
}

/// Whether a smaller page might succeed.
fn is_too_heavy(error: &ClientError) -> bool {
    matches!(error, ClientError::Timeout { last: None, .. })
        || error.code() == Code::ResourceExhausted
}
