//! Finds the prefix that fills a nearly full database, by reading the keys as `du` does. Other clusters are not read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_advice::text::{printable, short_duration};
use quorate_client::Client;
use quorate_keyspace::Progress;
use quorate_keyspace::usage::{Node, Options, Usage, in_small_pages, of_cluster};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::hashes::{distance_allowance, responding_voters, unconfirmed};
use super::schedule::dated;
use super::{Audit, Dated};
use crate::findings::is_short_of_space;
use crate::plan::Target;
use quorate_observe::{ClusterSnapshot, KeyUsage, MemberSnapshot, PrefixSize, Role};

/// The next measurement waits this many times as long as the last one took, and at least `PAUSE_MIN`.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_secs(30);

/// A key may have a megabyte, and a finding has a few lines.
const NAME_BYTES_MAX: usize = 80;

#[derive(Clone, Copy)]
enum Pace {
    /// The operator waits for the report of an outage.
    Quick,
    /// The rules keep running, and must not report these reads.
    Background,
}

impl Pace {
    fn time_limit(self) -> Duration {
        match self {
            Self::Quick => Duration::from_secs(15),
            Self::Background => Duration::from_mins(3),
        }
    }
}

/// For a one-shot check, once it has taken its snapshot. Sends no request unless the database is nearly full.
pub async fn measure_keys(
    client: &Client,
    cluster: &ClusterSnapshot,
) -> Option<Dated<Result<KeyUsage, String>>> {
    let source = source(cluster).filter(|_| is_short_of_space(cluster))?;
    dated(measure(client, cluster, source, Pace::Quick).await)
}

/// Keeps the audit's result current until the collector stops.
pub(super) async fn follow(
    client: Client,
    mut snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    results: watch::Sender<Audit>,
) {
    let mut due = Instant::now();
    let mut measured_revision = None;
    while snapshots.changed().await.is_ok() {
        let cluster = snapshots.borrow_and_update().clone();
        if !is_short_of_space(&cluster) {
            measured_revision = None;
            results.send_if_modified(|audit| audit.key_usage.take().is_some());
            continue;
        }
        let revision = cluster.revision.last().copied();
        let is_due = Instant::now() >= due && revision != measured_revision;
        let Some(source) = source(&cluster).filter(|_| is_due) else { continue };
        let began = Instant::now();
        let found = measure(&client, &cluster, source, Pace::Background).await;
        due = Instant::now() + (began.elapsed() * PAUSE_FACTOR).max(PAUSE_MIN);
        measured_revision = revision.filter(|_| found.is_ok());
        results.send_modify(|audit| audit.key_usage = dated(found));
    }
}

/// Spares the leader if possible.
fn source(cluster: &ClusterSnapshot) -> Option<&MemberSnapshot> {
    responding_voters(cluster)
        .filter(|voter| voter.is_defragmenting.known() != Some(&true))
        .min_by_key(|voter| {
            (voter.role.known() != Some(&Role::Follower), voter.lag.known().copied())
        })
}

async fn measure(
    client: &Client,
    cluster: &ClusterSnapshot,
    source: &MemberSnapshot,
    pace: Pace,
) -> Result<KeyUsage, String> {
    let limit = pace.time_limit();
    match timeout(limit, Box::pin(read(client, cluster, source, pace))).await {
        Ok(usage) => Ok(summarise(&usage?)),
        Err(_) => Err(format!("reading them takes more than {}", short_duration(limit))),
    }
}

async fn read(
    client: &Client,
    cluster: &ClusterSnapshot,
    source: &MemberSnapshot,
    pace: Pace,
) -> Result<Usage, String> {
    let target = Target::of(cluster, source);
    let member = target.connect_to_read(client, distance_allowance(cluster)).await;
    let member = member.ok_or_else(|| unconfirmed(target.label()).reason)?;
    let options = Options { prefix: Bytes::new(), depth: 4, top_keys: 1, prefixes_max: 4000 };
    let usage = match pace {
        Pace::Quick => {
            let progress = Progress::labelled("measuring what fills the database");
            Box::pin(of_cluster(member.client(), &options, 0, &progress)).await
        }
        Pace::Background => Box::pin(in_small_pages(member.client(), &options)).await,
    };
    usage.map_err(|error| printable(error.to_string().as_bytes()))
}

fn summarise(usage: &Usage) -> KeyUsage {
    KeyUsage {
        bytes: usage.root.size.live_bytes,
        prefixes: largest_prefixes(&usage.root),
        most_written: usage.most_versions.first().map(|it| (name(&it.key), it.versions)),
    }
}

/// The longest prefix that has most of the bytes, and the largest one within it, if that has a tenth of them.
fn largest_prefixes(root: &Node) -> Vec<PrefixSize> {
    let total = root.size.live_bytes;
    let mut outer = root;
    while let Some(child) = outer.children.first().filter(|it| it.size.live_bytes > total / 2) {
        outer = child;
    }
    let inner = outer.children.first().filter(|it| it.size.live_bytes >= total / 10);
    let named = std::iter::once(outer).chain(inner).filter(|node| !node.prefix.is_empty());
    named
        .map(|node| PrefixSize { prefix: name(&node.prefix), bytes: node.size.live_bytes })
        .collect()
}

fn name(key: &[u8]) -> String {
    let mark = if key.len() > NAME_BYTES_MAX { "..." } else { "" };
    printable(&key[..key.len().min(NAME_BYTES_MAX)]) + mark
}

#[cfg(test)]
mod tests {
    use quorate_keyspace::usage::Size;

    use super::*;

    fn node(prefix: &str, live_bytes: u64, children: Vec<Node>) -> Node {
        Node { prefix: prefix.into(), size: Size { live_bytes, ..Size::default() }, children }
    }

    fn named(children: Vec<Node>) -> Vec<String> {
        largest_prefixes(&node("", 100, children)).into_iter().map(|it| it.prefix).collect()
    }

    #[test]
    fn the_longest_prefix_with_most_of_the_data_is_named() {
        let events = node("/r/events/", 70, vec![node("/r/events/a/", 9, Vec::new())]);
        assert_eq!(named(vec![node("/r/", 100, vec![events])]), ["/r/events/"]);
        let pods = node("/r/pods/", 30, Vec::new());
        assert_eq!(named(vec![node("/r/", 100, vec![pods])]), ["/r/", "/r/pods/"]);
        assert!(named(vec![node("/small/", 9, Vec::new())]).is_empty());
    }

    #[test]
    fn names_are_escaped_and_bounded() {
        assert_eq!(name(b"/\x1b[2J/"), "/\\x1b[2J/");
        assert_eq!(name(&[b'k'; 5000]).len(), NAME_BYTES_MAX + 3);
    }
}
