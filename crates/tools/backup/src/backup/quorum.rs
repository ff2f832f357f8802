//! Confirms with a quorum that the member that provides a snapshot is up to date.

use quorate_client::KvClient;

use super::position::{read_across_election, read_header};
use super::survey::{MemberState, StatusSurvey};
use crate::error::{BackupError, Result};

/// Whether a member may be backed up although no quorum confirms that it is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    Required,
    /// The member may be the only survivor. The manifest records that it had no quorum.
    Optional,
}

/// The member's revision, or `None` if no quorum confirms it and none is required.
pub(super) async fn confirmed_revision(
    kv: &KvClient,
    survey: &StatusSurvey,
    state: &MemberState,
    quorum: Quorum,
) -> Result<Option<i64>> {
    let what = format!("{} has no quorum, so it may lack recent changes", state.endpoint);
    // With a majority, a missing leader is only an election in progress, which is worth waiting for.
    let majority_responds = 2 * survey.states.len() > survey.members.len();
    let read = if majority_responds {
        Some(read_across_election(kv).await)
    } else if state.has_leader {
        Some(read_header(kv).await)
    } else {
        None
    };
    let error = match read {
        Some(Ok(header)) => return Ok(Some(header.revision)),
        Some(Err(error)) => {
            match BackupError::request(format!("snapshot of {}: {error}", state.endpoint), &error) {
                // The credentials are at fault, and not the quorum.
                denied @ BackupError::Denied { .. } if quorum == Quorum::Required => {
                    return Err(denied);
                }
                _ => BackupError::Cluster { what: format!("{what}: {error}") },
            }
        }
        None => BackupError::Cluster { what },
    };
    if quorum == Quorum::Required {
        return Err(error.with_hint(
            "Nothing was stored. If the other members are running, name them in --endpoints. If \
             they are lost, add --without-quorum to back up this one anyway.",
        ));
    }
    tracing::warn!("{error}");
    Ok(None)
}
