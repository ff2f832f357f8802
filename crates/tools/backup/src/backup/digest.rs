//! Computes the digest of a live cluster's keys, for when a compaction has made HashKV incomparable.

use std::time::Duration;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb::RangeRequest;

use crate::format::fingerprint::{RowHash, StateDigest};

const PAGE_KEYS: i64 = 200;
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// etcd walks all remaining keys for each page. With more keys than this, a full backup is cheaper.
const DIGEST_KEYS_MAX: i64 = 50_000;

/// A digest of all keys at `revision`. `None` if the keys cannot be read, for example because the revision is
/// compacted.
pub async fn digest_at(member: &Client, revision: i64, hash: RowHash) -> Option<StateDigest> {
    let (mut digest, mut key) = (StateDigest::default(), vec![0]);
    loop {
        let request = RangeRequest {
            key: key.into(),
            range_end: vec![0].into(),
            revision,
            limit: PAGE_KEYS,
            ..Default::default()
        };
        let page = member.with_timeout(Some(PAGE_TIMEOUT)).kv().range(request).await;
        let page = page.ok().filter(|page| page.count <= DIGEST_KEYS_MAX)?;
        digest =
            page.kvs.iter().map(|kv| StateDigest::of(kv, hash)).fold(digest, StateDigest::merge);
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Some(digest) };
        key = [&last.key[..], &[0]].concat();
    }
}
