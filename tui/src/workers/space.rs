//! Estimates space usage per branch from its key count and a sample of its values.

use quorate_client::prefix_end;
use quorate_client::proto::etcdserverpb as pb;

use super::Source;
use super::prefix::folder;
use super::source::ReadError;
use crate::query::{Entry, Share};

/// The maximum number of branches measured.
const BRANCHES_MAX: usize = 100;
/// Values sampled from the start of each branch. Kept small, so that no response is large.
const SAMPLES: i64 = 20;
/// A branch with more than this fraction of all keys is split one level deeper.
const DEEPER_SHARE: f64 = 0.9;

/// The branches below `prefix`, the largest first.
pub async fn space(source: &mut Source, prefix: Vec<u8>) -> Result<Vec<Share>, ReadError> {
    let mut prefix = prefix;
    let entries = loop {
        let end = prefix_end(&prefix).to_vec();
        let entries = folder(source, &prefix, prefix.clone(), end, false).await?;
        // A single branch such as `/registry/` is uninformative, so descend to where the keys diverge.
        match &entries[..] {
            [Entry::Folder { prefix: only, .. }] => prefix = only.clone(),
            _ => break entries,
        }
    };
    let n_all: u64 = entries.iter().map(n_keys).sum();
    let mut shares = Vec::new();
    let branches = entries.iter().filter_map(|entry| match entry {
        Entry::Folder { prefix, n_keys } => Some((prefix.clone(), *n_keys)),
        Entry::Key(_) | Entry::Gap { .. } => None,
    });
    let branches: Vec<(Vec<u8>, u64)> = branches.take(BRANCHES_MAX).collect();
    for (branch, n_keys) in &branches {
        if *n_keys as f64 > n_all as f64 * DEEPER_SHARE {
            shares.extend(Box::pin(space(source, branch.clone())).await?);
        } else {
            shares.push(sample(source, branch.clone(), prefix_end(branch).to_vec()).await?);
        }
    }
    // The prefix's direct keys and any unlisted keys form one group.
    let n_beside = n_all - branches.iter().map(|(_, n_keys)| n_keys).sum::<u64>();
    let beside = entries.iter().find_map(|entry| match entry {
        Entry::Key(row) => Some(row.key.clone()),
        Entry::Gap { from, .. } => Some(from.clone()),
        Entry::Folder { .. } => None,
    });
    if let Some(first) = beside {
        let next = branches.iter().map(|(branch, _)| branch.clone()).find(|branch| *branch > first);
        let end = next.unwrap_or_else(|| prefix_end(&prefix).to_vec());
        let sampled = sample(source, first, end).await?;
        let each = sampled.bytes.checked_div(sampled.n_keys).unwrap_or(0);
        shares.push(Share { prefix, n_keys: n_beside, bytes: each * n_beside, ..sampled });
    }
    shares.sort_by_key(|share| std::cmp::Reverse(share.bytes));
    Ok(shares)
}

fn n_keys(entry: &Entry) -> u64 {
    match entry {
        Entry::Folder { n_keys, .. } | Entry::Gap { n_keys, .. } => *n_keys,
        Entry::Key(_) => 1,
    }
}

async fn sample(source: &mut Source, from: Vec<u8>, to: Vec<u8>) -> Result<Share, ReadError> {
    let request = pb::RangeRequest {
        key: if from.is_empty() { vec![0] } else { from.clone() }.into(),
        range_end: to.into(),
        limit: SAMPLES,
        serializable: true,
        ..Default::default()
    };
    let answer = source.range(request).await?;
    let n_sampled = answer.kvs.len() as u64;
    let sampled: usize = answer.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
    let n_keys = u64::try_from(answer.count).unwrap_or(0);
    let bytes = (sampled as u64 * n_keys).checked_div(n_sampled).unwrap_or(0);
    Ok(Share { prefix: from, n_keys, bytes, n_sampled })
}
