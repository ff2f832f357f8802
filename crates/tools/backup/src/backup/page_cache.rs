//! Gets a member's database into its page cache before that member hashes it.
//!
//! bbolt maps its file with `MADV_RANDOM`, so HashKV reads an uncached database one page at a time, and the member serves
//! nothing meanwhile. A snapshot reads the same file sequentially, and pauses nothing. This only saves time: the hash is
//! requested whether or not it works.

use std::time::Duration;

use futures::future::join_all;
use quorate_advice::progress::Progress;
use quorate_client::{Client, http_get};
use tokio::time::timeout;

use super::connect::connect;
use super::cross_check::{HASH_TIMEOUT, needed};
use super::survey::{MemberState, StatusSurvey};

/// Less than this is read quickly enough page by page.
const UNCACHED_BYTES_MIN: u64 = 32 << 20;
/// A member that is silent for this long is left cold.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);

/// The IDs of the members that may have to read much of their database from disk.
pub(super) async fn cold_members(client: &Client, survey: &StatusSurvey) -> Vec<u64> {
    if survey.states.len() < 2 {
        return Vec::new();
    }
    let is_large = |state: &&MemberState| state.size_bytes >= UNCACHED_BYTES_MIN;
    let states = survey.states.iter().filter(is_large);
    let checks = Vec::from_iter(states.map(|state| id_if_cold(client, state)));
    join_all(checks).await.into_iter().flatten().collect()
}

async fn id_if_cold(client: &Client, state: &MemberState) -> Option<u64> {
    let page =
        http_get(client.config(), &state.endpoint, "/metrics", METRICS_TIMEOUT).await.ok()?;
    is_cold(&String::from_utf8_lossy(&page.body))?.then_some(state.member_id)
}

/// The resident memory that Go does not account for is the mapped database. A cached page that the member has written
/// but never read is not mapped, so a member that has grown much since its last hash or compaction seems cold too.
fn is_cold(metrics: &str) -> Option<bool> {
    let bytes = |name: &str| {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        value.parse::<f64>().ok().map(|bytes| bytes as u64)
    };
    let go = bytes("go_memstats_sys_bytes")?;
    let go = go.saturating_sub(bytes("go_memstats_heap_released_bytes")?);
    let mapped = bytes("process_resident_memory_bytes")?.saturating_sub(go);
    let in_use = bytes("etcd_mvcc_db_total_size_in_use_in_bytes")?;
    Some(in_use.saturating_sub(mapped) >= UNCACHED_BYTES_MIN.max(in_use / 4))
}

/// Has each `cold` member that a majority of the `voters` needs stream a snapshot, which is discarded. They do so in turn,
/// because commits would wait if the disks of a majority were busy. Each is tried once, and removed from `cold`.
pub(super) async fn warm(
    client: &Client,
    survey: &StatusSurvey,
    voters: &[&MemberState],
    cold: &mut Vec<u64>,
) {
    for state in needed(survey, voters) {
        if let Some(position) = cold.iter().position(|id| *id == state.member_id) {
            cold.remove(position);
            let _ = timeout(HASH_TIMEOUT, Box::pin(read_database(client, survey, state))).await;
        }
    }
}

async fn read_database(client: &Client, survey: &StatusSurvey, state: &MemberState) -> Option<()> {
    tracing::info!(endpoint = %state.endpoint, "warming the member's page cache");
    let member = connect(client, survey, state).await.ok()?.maintenance();
    let mut snapshot = timeout(IDLE_TIMEOUT, member.snapshot()).await.ok()?.ok()?;
    let progress = Progress::bytes("warming another member's cache", state.size_bytes);
    loop {
        let chunk = timeout(IDLE_TIMEOUT, snapshot.next()).await.ok()?.ok()??;
        progress.add(chunk.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_cold_if_much_of_its_database_is_not_resident() {
        let judge = |resident: &str, in_use: &str| {
            is_cold(&format!(
                "go_memstats_sys_bytes 5e+08\ngo_memstats_heap_released_bytes 2e+08\n\
                 process_resident_memory_bytes {resident}\n\
                 etcd_mvcc_db_total_size_in_use_in_bytes {in_use}\n"
            ))
        };
        assert_eq!(judge("1.2e+09", "1e+09"), Some(false));
        assert_eq!(judge("9e+08", "1e+09"), Some(true));
        assert_eq!(judge("1e+08", "1e+07"), Some(false), "a small database");
        assert_eq!(is_cold("process_resident_memory_bytes 1e+08\n"), None, "not a Go program");
    }
}
