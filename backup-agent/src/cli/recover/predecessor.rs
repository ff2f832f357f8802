//! A directory that a cluster was recovered from stays where it was, and is still the first that comes to mind at the next disaster.
//! What was written since the recovery is not in it.

use std::path::PathBuf;

use jiff::Timestamp;

use super::request::absolute;
use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::recover::{RecoverRequest, Source, SourceRequest};

/// Refuses the directories from which the recovery in this work directory has brought the cluster back.
pub(super) fn refuse_known(earlier: &RecoverRequest, named: &[PathBuf]) -> Result<()> {
    let SourceRequest::DataDir { path, .. } = &earlier.source else { return Ok(()) };
    for one in named {
        if absolute(one)? == *path {
            let made = earlier.data_dir.display();
            return Err(AgentError::refused(
                format!(
                    "{} is where the cluster was recovered from before: what was written since is not in it",
                    path.display()
                ),
                format!(
                    "Name the directory of a member as it ran last: that of {} is {made}. To go back to the old state all the same, give \
                     another --work-dir.",
                    earlier.first().name
                ),
            ));
        }
    }
    Ok(())
}

/// Refuses survivors of a cluster whose place another one has taken, where the store has backups of that one. A cluster that went on
/// beside its copy has written to its log since the copy's first backup.
pub(super) fn refuse_replaced(
    catalogue: &Catalogue,
    timeline: &str,
    survivors: &[Source],
) -> Result<()> {
    let Some(newest) = survivors.iter().max_by_key(|source| source.as_of) else { return Ok(()) };
    for heir in &catalogue.notes(timeline).successors {
        let first = catalogue.of_timeline(Some(heir)).map(|backup| backup.started_at).min();
        let (Some(first), Some(last)) = (first, catalogue.newest_of(heir)) else { continue };
        if newest.as_of.is_none_or(|ended: Timestamp| ended < first) {
            let at = last.started_at.strftime("%F %H:%M:%SZ");
            return Err(AgentError::refused(
                format!(
                    "cluster {heir} has taken the place of the one that {newest} is of: what was written since is not in it"
                ),
                format!(
                    "Name the directory of a member of the new cluster, or take its newest backup, of {at}: --from-backup latest \
                     --cluster-id {heir}. To go back to the old state all the same, leave --store out."
                ),
            ));
        }
    }
    Ok(())
}
