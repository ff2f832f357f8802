//! Counts the keys in a member's old data that the cluster lacks. The revisions do not show that, because a recovery
//! raises the cluster's.

use std::ops::ControlFlow;
use std::path::Path;

use quorate_backup::system::spool::Spool;
use quorate_control::Host;
use quorate_keyspace::{Entry, FileView, LiveView, Pacer, Progress, Selection, View};

use super::cluster::LiveCluster;
use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::host::{MemberSurvey, Operation};
use crate::survivor::{Exported, Tail};

/// The writes to the member's own cluster that never reached the other.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Lacking {
    /// Missing, or in an older version.
    n_keys: usize,
    /// The cluster has written these since. That may have replaced the same value, or another one.
    n_rewritten: usize,
    /// The cluster still has these.
    n_deleted: usize,
    /// These have no revisions, and are not compared.
    n_v2_keys: u64,
}

impl Lacking {
    pub fn describe(&self) -> Option<String> {
        let n_v2_keys = usize::try_from(self.n_v2_keys).unwrap_or(usize::MAX);
        let parts = [
            ("", self.n_keys, " that the cluster lacks"),
            ("up to ", self.n_rewritten, " that both clusters have changed"),
            ("the deletion of ", self.n_deleted, ""),
            ("any changes to ", n_v2_keys, " of the v2 API"),
        ];
        let parts = parts.into_iter().filter(|(_, n, _)| *n > 0).map(|(before, n, after)| {
            format!("{before}{n} {}{after}", if n == 1 { "key" } else { "keys" })
        });
        Some(Vec::from_iter(parts).join(", and ")).filter(|text| !text.is_empty())
    }
}

pub async fn count_lacking(
    access: &Access,
    member: &MemberSurvey,
    cluster: &LiveCluster,
    scratch: &Path,
) -> Result<Lacking> {
    let spool = Spool::open(scratch).or_else(|_| Spool::open(&std::env::temp_dir()))?;
    let file = spool.path().join("snapshot.db");
    let own = &member.setup.installation;
    let size = member.facts().map_or(0, |facts| facts.size_bytes);
    let export = Operation::export(&own.data_dir, own.wal_dir.clone(), Tail::Keep, size);
    let exported: Exported = Host::Local.run_with_output(export, Some(&file)).await?;
    let view = View::File(FileView::open_file(&file).map_err(failed)?);
    let all = Selection::Prefix(Vec::new().into());
    let keys = view.entries(&all, &Progress::new(|_, _, _| {})).await.map_err(failed)?;

    let mut current = vec![None; keys.len()];
    let mut absent = Vec::new();
    let client = access.connect([&cluster.endpoint]).await?;
    let listed = LiveView::list(&client, Vec::new().into(), true, Pacer::default(), |page, _| {
        for live in page {
            match keys.binary_search_by(|own: &Entry| own.key.cmp(&live.key)) {
                Ok(index) => current[index] = Some(live.mod_revision),
                Err(_) => absent.push(live.mod_revision),
            }
        }
        ControlFlow::Continue(())
    });
    listed.await.map_err(failed)?;
    let keys = Vec::from_iter(keys.iter().map(|own| own.mod_revision).zip(current));
    absent.retain(|revision| *revision <= exported.revision);
    Ok(Lacking { n_v2_keys: exported.n_v2_keys, ..count(&keys, absent.len()) })
}

/// `keys` has the last revision of each old key, in the old data and in the cluster. A recovery keeps those revisions, so the
/// newest equal one is a write that both have. A key that was older and is gone has been deleted since.
///
/// The old data lacks `n_absent` of the cluster's keys, although it has reached their revisions. If the two share a history,
/// it has deleted them.
fn count(keys: &[(i64, Option<i64>)], n_absent: usize) -> Lacking {
    let shared = keys.iter().filter(|(own, current)| Some(*own) == *current);
    let last_shared = shared.map(|(own, _)| *own).max().unwrap_or(0);
    let later = || keys.iter().filter(|(own, _)| *own > last_shared);
    let n_keys = later().filter(|(own, current)| *current < Some(*own)).count();
    let n_deleted = if last_shared > 0 { n_absent } else { 0 };
    Lacking { n_keys, n_rewritten: later().count() - n_keys, n_deleted, n_v2_keys: 0 }
}

fn failed(error: quorate_keyspace::Error) -> RecoveryError {
    RecoveryError::damaged(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_after_the_last_shared_one_are_lacking() {
        let deleted_since = (3, None);
        let shared = (5, Some(5));
        let rewritten_since = (6, Some(1_000_000_009));
        let lacking = |n_keys, n_rewritten| Lacking { n_keys, n_rewritten, ..Lacking::default() };
        assert_eq!(count(&[deleted_since, shared], 0).describe(), None);
        assert_eq!(count(&[deleted_since, shared, rewritten_since], 0), lacking(0, 1));
        assert_eq!(count(&[deleted_since, shared, (7, None), (8, Some(4))], 0), lacking(2, 0));
        assert_eq!(count(&[(2, None), (3, None)], 5), lacking(2, 0));
    }

    #[test]
    fn deletions_and_v2_keys_are_named() {
        let lacking = Lacking { n_v2_keys: 1, ..count(&[(5, Some(5))], 2) };
        let expected = "the deletion of 2 keys, and any changes to 1 key of the v2 API";
        assert_eq!(lacking.describe().as_deref(), Some(expected));
    }
}
