//! Pins a revision of a live cluster, and reads keys at that revision.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use quorate_client::{Client, EtcdError, from_key_end};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::mvccpb::KeyValue;

use super::Pacer;
use super::scan::Scan;
use crate::selection::KeyRange;
use crate::stash::Stash;
use crate::{Entry, Error, Progress, Result, Selection, Unit};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    /// Reads need a quorum.
    Exact,
    /// A scan whose revision is compacted continues at the current one.
    BestEffort,
    /// Of one member's data. Its pages are too small for monitoring to report them as large reads.
    Audit,
}

/// The keys of a live cluster at one revision. Dropping the future of a scan cancels it.
#[derive(Clone)]
pub struct LiveView {
    pub(crate) client: Client,
    pub(crate) revision: i64,
    /// Of the response that pinned the revision.
    pub(crate) header: pb::ResponseHeader,
    pub(super) rate: u64,
    pub(super) pacer: Pacer,
    pub(super) purpose: Purpose,
    /// Its scans do not yield to other clients.
    pub(super) is_urgent: bool,
    is_keys_only: bool,
}

impl LiveView {
    /// Pins the cluster's current revision. The user needs read access only to `selection`.
    pub async fn pin(client: &Client, selection: &Selection) -> Result<Self> {
        Self::open(client, selection, Purpose::Exact).await
    }

    /// Like [`LiveView::pin`], for statistics. Reads need no quorum, and a scan whose revision is compacted continues
    /// at the current one.
    pub async fn best_effort(client: &Client, selection: &Selection) -> Result<Self> {
        Self::open(client, selection, Purpose::BestEffort).await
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

    /// A checksum of all keys at `revision`, with their values and metadata. It needs no quorum.
    pub async fn checksum(client: &Client, revision: i64, progress: &Progress) -> Result<u32> {
        let all = Selection::Prefix(Bytes::new());
        let view = Self { revision, ..Self::for_audit(client, &all).await? };
        let mut checksum = 0;
        let add = |kv: &KeyValue| {
            checksum = crc32c::crc32c_append(checksum, &kv.encode_length_delimited_to_vec());
        };
        view.scan(&all, progress, add).await?;
        Ok(checksum)
    }

    pub(crate) async fn for_audit(client: &Client, selection: &Selection) -> Result<Self> {
        Self::open(client, selection, Purpose::Audit).await
    }

    async fn open(client: &Client, selection: &Selection, purpose: Purpose) -> Result<Self> {
        let mut view = Self {
            client: client.clone(),
            revision: 0,
            header: pb::ResponseHeader::default(),
            rate: 0,
            pacer: Pacer::default(),
            purpose,
            is_urgent: false,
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
        let serializable = self.purpose != Purpose::Exact;
        let request =
            pb::RangeRequest { key, count_only: true, serializable, ..Default::default() };
        Ok(self.client.kv().range(request).await?.header.unwrap_or_default())
    }

    /// Limits scans to `rate` bytes per second. 0 removes the limit.
    pub fn with_rate(self, rate: u64) -> Self {
        Self { rate, ..self }
    }

    /// For a restore, whose scans do not yield to other clients: the next compaction may remove what it needs.
    pub(crate) fn urgent(&self) -> Self {
        Self { is_urgent: true, ..self.clone() }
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

    /// The entries for a plan. The values that `keeps` selects go into `stash`.
    pub(crate) async fn entries_keeping(
        &self,
        selection: &Selection,
        stash: &mut Stash,
        progress: &Progress,
        mut keeps: impl FnMut(&Entry, &[u8]) -> bool + Send,
    ) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let visit = |kv: &KeyValue| {
            let mut entry = Entry::of(kv);
            if keeps(&entry, &kv.value) {
                stash.keep(&mut entry, &kv.value)?;
            }
            entries.push(entry);
            Ok(())
        };
        self.urgent().try_scan(selection, progress, visit).await?;
        Ok(entries)
    }

    /// Whether the cluster has a selected key now, which may be after the pinned revision.
    pub(crate) async fn has_keys_now(&self, selection: &Selection) -> Result<bool> {
        let now = Self { is_keys_only: true, ..Self::pin(&self.client, selection).await? };
        let mut has_keys = false;
        let visit = |page: &[KeyValue], _| {
            has_keys = page.iter().any(|kv| selection.contains(&kv.key));
            if has_keys { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        now.scan_pages(selection, visit).await?;
        Ok(has_keys)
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
        let visit = |kv: &KeyValue| {
            visit(kv);
            Ok(())
        };
        self.try_scan(selection, progress, visit).await
    }

    /// Like [`LiveView::scan`], but stops at the first error of `visit`.
    pub(crate) async fn try_scan(
        &self,
        selection: &Selection,
        progress: &Progress,
        mut visit: impl FnMut(&KeyValue) -> Result<()> + Send,
    ) -> Result<i64> {
        let mut done = 0;
        let mut visited = Ok(());
        let visit_page = |page: &[KeyValue], total: u64| {
            visited = page.iter().filter(|kv| selection.contains(&kv.key)).try_for_each(&mut visit);
            done += page.len() as u64;
            progress.report(Unit::Keys, done, total.max(done));
            if visited.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let revision = self.scan_pages(selection, visit_page).await?;
        visited.map(|()| revision)
    }

    /// `visit` gets each page, and the number of keys in the ranges that were begun.
    pub(crate) async fn scan_pages(
        &self,
        selection: &Selection,
        visit: impl FnMut(&[KeyValue], u64) -> ControlFlow<()> + Send,
    ) -> Result<i64> {
        Box::pin(Scan::new(self).run(selection, visit)).await
    }

    pub(super) fn request(&self, range: &KeyRange) -> pb::RangeRequest {
        pb::RangeRequest {
            key: range.start.clone(),
            range_end: range.end.clone().unwrap_or_else(from_key_end),
            revision: self.revision,
            serializable: self.purpose != Purpose::Exact,
            keys_only: self.is_keys_only,
            ..Default::default()
        }
    }

    pub(super) async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.client.kv().range(request).await.map_err(|error| match error.etcd() {
            Some(EtcdError::Compacted) => Error::Compacted(self.revision),
            _ => error.into(),
        })
    }
}
