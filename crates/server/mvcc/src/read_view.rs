//! Reads at a pinned revision, implementing all range request options as etcd does.
//!
//! Source: `etcd:server/etcdserver/txn/range.go`.

use super::bounded_read::Meter;
use super::index::Found;
use super::pair::ListedKey;
use super::pending::Pending;
use super::rows::decode;
use super::{KeyRange, MvccError, Pair, Revision, Store};
use bytes::Bytes;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::RangeRequest;
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::mvccpb::KeyValue;
use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

/// The result of a range request, without the header fields that the store does not know.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeResult<P = KeyValue> {
    /// The pairs, sorted, filtered and limited as requested.
    pub kvs: Vec<P>,
    /// Whether the limit truncated the result.
    pub more: bool,
    /// Number of keys in the range at the requested revision, ignoring the limit and the filters.
    pub count: i64,
    /// The view's revision, not the requested one.
    pub revision: i64,
}

/// A reader that is pinned to one revision.
#[derive(Debug)]
pub struct ReadView<'a> {
    store: &'a Store,
    current: i64,
    compact: i64,
    /// Rows that are not in storage yet; only the writer's own views have them.
    pending: Option<&'a Pending>,
    /// Set for a bounded read. Once the meter's bounds are exceeded, the view's results are incomplete, and the store
    /// discards them.
    meter: Option<&'a Meter>,
}

/// Which keys a range read includes in the `count` of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counting {
    /// All keys in the range, even those beyond the limit. This is the count that clients expect.
    WholeRange,
    /// Only the keys collected as candidates. Cheaper, because the rest of the range is not visited.
    Listed,
}

/// What [`ReadView::candidates`] must collect.
#[derive(Clone, Copy, Debug)]
struct FetchPlan {
    /// The index walk stops after collecting this many candidates; see `fetch_limit`.
    candidates_max: usize,
    /// Whether to copy the keys. Not needed if the rows will be read, because they contain the keys.
    with_keys: bool,
    /// Whether create revision and version are needed.
    with_metadata: bool,
    counting: Counting,
}

/// A pair that may be in the result, with its metadata from the index.
struct Candidate {
    found: Found,
    /// A range of [`Listing::keys`].
    key: Range<usize>,
}

/// The result of walking the index.
#[derive(Default)]
struct Listing {
    candidates: Vec<Candidate>,
    /// The candidates' keys, one after the other. Only filled if no row will be read.
    keys: Vec<u8>,
    /// The number of keys that the plan's `counting` includes.
    count: i64,
}

impl<'a> ReadView<'a> {
    /// A view of the published revision.
    pub(super) fn published(store: &'a Store) -> ReadView<'a> {
        // The current and compact revisions are not read atomically, so a concurrent compaction can put the compact
        // revision above `current`. The view is then stale.
        let current = store.revision();
        ReadView { store, current, compact: store.compact_revision(), pending: None, meter: None }
    }

    /// The same view, with its work limited by `meter`.
    pub(super) fn metered(self, meter: Option<&'a Meter>) -> ReadView<'a> {
        ReadView { meter, ..self }
    }

    /// The writer's view, which includes its unpublished changes.
    pub(super) fn unpublished(
        store: &'a Store,
        current: i64,
        compact: i64,
        pending: &'a Pending,
    ) -> ReadView<'a> {
        ReadView { store, current, compact, pending: Some(pending), meter: None }
    }

    /// The revision that the view is pinned to.
    pub fn revision(&self) -> i64 {
        self.current
    }

    /// Whether a compaction beyond the view's revision may be removing rows that the view needs.
    pub(super) fn is_stale(&self) -> bool {
        self.pending.is_none() && self.store.compact_revision() > self.current
    }

    /// Validates the revision of a range inside a transaction; 0 means the view's revision.
    ///
    /// # Errors
    /// The revision is compacted or in the future.
    pub fn check_revision(&self, revision: i64) -> Result<(), EtcdError> {
        match revision {
            0 => Ok(()),
            _ => Store::check_revision(revision, self.current, self.compact),
        }
    }

    /// The pair of `key`, if the key exists.
    ///
    /// # Errors
    /// Storage fails.
    pub fn get<P: Pair>(&self, key: &[u8]) -> Result<Option<P>, MvccError> {
        match self.store.index.row_at(key, self.current) {
            Some(revision) => self.row(revision).map(Some),
            None => Ok(None),
        }
    }

    /// A pair with only the revisions and the version of `key`, if it exists. Reads no row.
    pub fn metadata(&self, key: &[u8]) -> Option<KeyValue> {
        let found = self.store.index.get(key, self.current)?;
        Some(ListedKey { key: &[], found }.into_pair())
    }

    /// Executes a range request that `api` has validated. Sorting, filters and the limit follow etcd.
    ///
    /// # Errors
    /// The revision is compacted or in the future, the sort option is unknown, or storage fails.
    pub fn range<P: Pair>(&self, request: &RangeRequest) -> Result<RangeResult<P>, MvccError> {
        self.range_counting(request, Counting::WholeRange)
    }

    /// Like [`Self::range`], with a choice of what to count.
    pub(super) fn range_counting<P: Pair>(
        &self,
        request: &RangeRequest,
        counting: Counting,
    ) -> Result<RangeResult<P>, MvccError> {
        match self.meter {
            Some(meter) => meter.add_range(),
            None => self.store.counters.ranges.add(1),
        }
        // Outside a transaction, etcd treats a negative revision as the current one.
        let at = if request.revision <= 0 { self.current } else { request.revision };
        Store::check_revision(at, self.current, self.compact)?;
        let range = KeyRange::new(request.key.clone(), request.range_end.clone());
        if request.count_only {
            let count = self.count(&range, at);
            self.check_not_compacted(at)?;
            return Ok(RangeResult { count, revision: self.current, ..RangeResult::default() });
        }
        let sort = Sort::new(request)?;
        let result = self.range_sorted(request, &range, at, sort, counting);
        // A concurrent compaction past the revision may have caused missing rows or a wrong count.
        self.check_not_compacted(at)?;
        result
    }

    /// Collects candidates from the index, then filters, sorts and limits them. Rows are read last, so that only the
    /// returned pairs are fetched. A sort by value is the exception: it needs the row of every candidate.
    fn range_sorted<P: Pair>(
        &self,
        request: &RangeRequest,
        range: &KeyRange,
        at: i64,
        sort: Option<Sort>,
        counting: Counting,
    ) -> Result<RangeResult<P>, MvccError> {
        let is_sorted_by_value = matches!(sort, Some(Sort { target: SortTarget::Value, .. }));
        let is_index_only = request.keys_only && !is_sorted_by_value;
        let is_filtered = is_filtered(request);
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        let candidates_max = fetch_limit(limit, sort, is_filtered);
        let needs_metadata = is_index_only || is_filtered || sort.is_some();
        let fetch_plan = FetchPlan {
            candidates_max,
            with_keys: is_index_only,
            with_metadata: needs_metadata,
            counting,
        };
        let Listing { mut candidates, keys, count } = self.candidates(range, at, fetch_plan);
        candidates.retain(|candidate| passes_filters(request, &candidate.found));
        if let Some(sort) = sort.filter(|_| !is_sorted_by_value) {
            sort.apply(&mut candidates, |candidate, target| match target {
                SortTarget::Version => candidate.found.version,
                SortTarget::Create => candidate.found.created,
                SortTarget::Mod | SortTarget::Key | SortTarget::Value => {
                    candidate.found.modified.main
                }
            });
        }
        let more = limit.is_some_and(|limit| candidates.len() > limit);
        if let Some(limit) = limit.filter(|_| !is_sorted_by_value) {
            candidates.truncate(limit);
        }
        let kvs = if is_index_only {
            let listed = |c: &Candidate| ListedKey { key: &keys[c.key.clone()], found: c.found };
            P::from_keys(candidates.iter().map(listed))
        } else if let Some(sort) = sort.filter(|_| is_sorted_by_value) {
            let mut kvs: Vec<(KeyValue, P)> = self.rows(&candidates)?;
            kvs.sort_by(|(a, _), (b, _)| sort.with_direction(a.value.cmp(&b.value)));
            kvs.truncate(limit.unwrap_or(usize::MAX));
            let to_output = |(decoded, with_value)| match request.keys_only {
                true => P::from_decoded(KeyValue { value: Bytes::new(), ..decoded }),
                false => with_value,
            };
            kvs.into_iter().map(to_output).collect()
        } else {
            self.rows(&candidates)?
        };
        Ok(RangeResult { kvs, more, count, revision: self.current })
    }

    /// Walks the index to collect the keys that exist at revision `at`, and counts them. Reads no rows.
    fn candidates(&self, range: &KeyRange, at: i64, fetch_plan: FetchPlan) -> Listing {
        let Listing { mut candidates, mut keys, mut count } = Listing::default();
        let mut remainder = None;
        self.store.index.walk_while(range, |key, history| {
            if !self.admit_keys(1) {
                return ControlFlow::Break(());
            }
            if candidates.len() >= fetch_plan.candidates_max {
                remainder = Some(range.starting_at(key.to_vec().into()));
                return ControlFlow::Break(());
            }
            let found = if fetch_plan.with_metadata {
                history.get(at)
            } else {
                // Nothing is filtered, so every row will be fetched. Stop early if they are too many.
                if self.meter.is_some_and(|meter| !meter.expect_rows(candidates.len())) {
                    return ControlFlow::Break(());
                }
                history.row_at(at).map(|modified| Found { modified, created: 0, version: 0 })
            };
            if let Some(found) = found {
                count += 1;
                let start = keys.len();
                if fetch_plan.with_keys {
                    key.append_to(&mut keys);
                }
                if let Some(meter) = self.meter {
                    meter.add_bytes(keys.len() - start);
                }
                candidates.push(Candidate { found, key: start..keys.len() });
            }
            ControlFlow::Continue(())
        });
        if let Some(remainder) = remainder.filter(|_| fetch_plan.counting == Counting::WholeRange) {
            count += self.count(&remainder, at);
        }
        Listing { candidates, keys, count }
    }

    /// Number of keys in the range at revision `at`.
    pub(super) fn count(&self, range: &KeyRange, at: i64) -> i64 {
        self.store.index.count(range, at, |n| self.admit_keys(n)) as i64
    }

    fn admit_keys(&self, n: usize) -> bool {
        self.meter.is_none_or(|meter| meter.admit_keys(n))
    }

    /// Fails if a compaction that started after the view was taken may have corrupted the result. For the view's own
    /// revision, clients never see this error, because [`Store::read`] retries on a newer view.
    fn check_not_compacted(&self, at: i64) -> Result<(), MvccError> {
        if self.pending.is_none() && at < self.store.compact_revision() {
            return Err(EtcdError::Compacted.into());
        }
        Ok(())
    }

    fn row<P: Pair>(&self, revision: Revision) -> Result<P, MvccError> {
        match self.pending.and_then(|pending| pending.row(revision)) {
            Some(row) => decode(&revision.encode(), row.clone()),
            None => self.store.rows.get_metered(revision, self.meter),
        }
    }

    fn rows<P: Pair>(&self, candidates: &[Candidate]) -> Result<Vec<P>, MvccError> {
        let revisions: Vec<_> = candidates.iter().map(|c| c.found.modified).collect();
        match self.pending {
            Some(pending) if !pending.is_empty() => {
                revisions.iter().map(|revision| self.row(*revision)).collect()
            }
            _ => self.store.rows.get_many_metered(&revisions, self.meter),
        }
    }
}

/// A sort order other than ascending by key.
#[derive(Clone, Copy, Debug)]
struct Sort {
    target: SortTarget,
    is_descending: bool,
    /// Whether the request specified the order, instead of implying it through the target.
    is_explicit: bool,
}

impl Sort {
    fn new(request: &RangeRequest) -> Result<Option<Sort>, EtcdError> {
        let target = SortTarget::try_from(request.sort_target);
        let order = SortOrder::try_from(request.sort_order);
        let (Ok(target), Ok(order)) = (target, order) else {
            return Err(EtcdError::InvalidSortOption);
        };
        let is_by_key = target == SortTarget::Key;
        Ok(match order {
            SortOrder::None | SortOrder::Ascend if is_by_key => None,
            SortOrder::None => Some(Sort { target, is_descending: false, is_explicit: false }),
            SortOrder::Ascend => Some(Sort { target, is_descending: false, is_explicit: true }),
            SortOrder::Descend => Some(Sort { target, is_descending: true, is_explicit: true }),
        })
    }

    /// Stable-sorts items that arrive in key order.
    fn apply<T>(self, items: &mut [T], number: impl Fn(&T, SortTarget) -> i64) {
        if self.target == SortTarget::Key {
            // Ascending by key needs no `Sort`, so this must be descending.
            items.reverse();
            return;
        }
        items.sort_by(|a, b| {
            self.with_direction(number(a, self.target).cmp(&number(b, self.target)))
        });
    }

    /// Reverses an ascending comparison if the sort is descending.
    fn with_direction(self, ordering: Ordering) -> Ordering {
        if self.is_descending { ordering.reverse() } else { ordering }
    }
}

/// How many candidates to collect: one more than the limit, to detect `more`, or all if a filter or an explicit sort
/// order must see them. If the order is only implied by the sort target, the limit applies before sorting, as in
/// etcd.
fn fetch_limit(limit: Option<usize>, sort: Option<Sort>, is_filtered: bool) -> usize {
    match limit {
        Some(limit) if !is_filtered && !sort.is_some_and(|sort| sort.is_explicit) => {
            limit.saturating_add(1)
        }
        _ => usize::MAX,
    }
}

fn is_filtered(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn passes_filters(request: &RangeRequest, found: &Found) -> bool {
    let passes = |number: i64, min: i64, max: i64| {
        (min == 0 || number >= min) && (max == 0 || number <= max)
    };
    passes(found.modified.main, request.min_mod_revision, request.max_mod_revision)
        && passes(found.created, request.min_create_revision, request.max_create_revision)
}
