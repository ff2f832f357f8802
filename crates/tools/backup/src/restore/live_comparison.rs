//! Compares a restored state with what the live cluster had at that revision.

use quorate_client::Client;

use crate::backup::{CrossCheck, StatusSurvey, digest_at, linearizable_read, voters};
use crate::error::{BackupError, Result};
use crate::format::fingerprint::RowHash;
use crate::format::manifest::Verdict;
use crate::format::timeline_name::cluster_of;
use crate::resolve::Materialized;
use crate::snapshot::{History, SnapshotHistory, blocking};

/// Returns why the two cannot be compared, or `None` if they are equal.
///
/// # Errors
/// The cluster has the ID of the backup's cluster, but other data.
pub(super) async fn compare_with_cluster(
    state: &Materialized,
    cluster: &Client,
) -> Result<Option<String>> {
    let header = match linearizable_read(cluster).await {
        Ok(header) => header,
        Err(error) => return Ok(Some(format!("the cluster does not respond: {error}"))),
    };
    let (live_id, revision) = (format!("{:x}", header.cluster_id), state.content.revision);
    if live_id != cluster_of(&state.base.cluster_id) {
        return Ok(Some(format!("the endpoints belong to another cluster, {live_id}")));
    }
    let is_equal = match header.revision < revision {
        true => Some(false),
        false => is_equal(state, cluster).await?,
    };
    match is_equal {
        Some(true) => Ok(None),
        Some(false) => Err(BackupError::Integrity {
            what: format!("revision {revision} can be restored, but the live cluster does not have that state"),
            hint: "Either the cluster was wiped or rolled back since, or the store has the backups of another cluster with the same ID. Give each cluster a separate prefix.".into(),
        }),
        None => Ok(Some(format!("the cluster has compacted revision {revision}, or has too many keys to read"))),
    }
}

/// Uses HashKV, unless a compaction on either side has made that impossible. Then it reads the keys.
async fn is_equal(state: &Materialized, cluster: &Client) -> Result<Option<bool>> {
    let (file, content) = (state.file.clone(), state.content.clone());
    let revision = content.revision;
    if let Ok(survey) = &StatusSurvey::make(cluster).await {
        let check = CrossCheck { client: cluster, survey, file: &file, content: &content };
        match check.run(&voters(survey, None, &[]), None).await.verdict {
            Verdict::Confirmed => return Ok(Some(true)),
            Verdict::Disputed => return Ok(Some(false)),
            Verdict::Unconfirmed => {}
        }
    }
    let Some(live) = digest_at(cluster, revision, RowHash::Crc32c).await else { return Ok(None) };
    let own = blocking(move || {
        SnapshotHistory::open(&file, &content)?.state_at(revision, RowHash::Crc32c)
    });
    Ok(Some(own.await? == live))
}
