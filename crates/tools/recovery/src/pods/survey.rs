//! Reports what one pod's volume could contribute to a recovery.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use quorate_backup::error::BackupError;
use quorate_etcd_files::rescue::MemberLog;
use serde::{Deserialize, Serialize};

use super::{Sidecar, Unfinished, is_current_rollback};
use crate::chart::{Foreign, Pod, Volume};
use crate::error::{RecoveryError, Result};
use crate::in_pods::state_dir;
use crate::journal::Journal;
use crate::member::Administrators;
use crate::sources::{RecoverySource, Survivor};
use crate::survivor::{Tail, read_live};
use crate::workspace::{JOURNAL, WORK_DIR};

/// The plugin reads only `has_quorum`, and passes the rest on.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PodSurvey {
    pub pod: String,
    pub has_quorum: bool,
    /// Its own member is part of that quorum.
    #[serde(default)]
    pub is_serving: bool,
    /// It ran the last rollback, and so has the state from before it.
    #[serde(default)]
    pub has_rolled_back: bool,
    /// The cluster in the release's record, hexadecimal.
    pub recorded: Option<String>,
    pub recovery: Option<Unfinished>,
    pub source: Option<RecoverySource>,
    /// The pods that vote, according to this volume. Damaged data may not list them, and no pod
    /// votes with foreign data.
    pub voters: Vec<String>,
    /// Why the volume's data cannot be recovered from.
    pub damage: Option<String>,
    /// Term and index at which the WAL of such data ends. It may continue a backup.
    pub wal_end: Option<(u64, u64)>,
}

pub async fn survey(sidecar: &Sidecar) -> Result<PodSurvey> {
    let (pod, record) = (&sidecar.pod, sidecar.api.record().await?);
    let mut survey = PodSurvey {
        pod: pod.name(),
        has_quorum: sidecar.has_quorum().await?,
        recorded: record.cluster_id.map(|id| id.to_string()),
        ..PodSurvey::default()
    };
    if let Ok(journal) = Journal::load(&state_dir().join(WORK_DIR).join(JOURNAL)) {
        survey.recovery = Unfinished::of(&journal, sidecar, &record).await?;
        survey.has_rolled_back = is_current_rollback(&journal, &record);
    }
    survey.is_serving = survey.has_quorum && sidecar.is_serving().await;
    if survey.has_quorum || survey.recovery.is_some() || pod.volume() == Volume::Empty {
        return Ok(survey);
    }
    match Box::pin(survivor(pod)).await {
        Ok(own) => {
            survey.source = Some(own.source(&own.facts.corrupt_members));
            let voters = own.facts.members.into_iter().filter(|member| !member.is_learner);
            // A member's name reaches the database later than its URLs.
            let ordinals = voters.filter_map(|voter| pod.release.ordinal_of(&voter.peer_urls));
            if !matches!(Foreign::of(pod), Ok(Some(_))) {
                survey.voters = ordinals.map(|ordinal| pod.release.pod_name(ordinal)).collect();
            }
        }
        // The data may be intact, so the operator has to decide whether to do without it.
        Err(error @ RecoveryError::Backup(BackupError::Io { .. })) => return Err(error),
        Err(error) => {
            survey.damage = Some(error.to_string());
            let is_recorded =
                |log: &MemberLog| record.cluster_id.is_none_or(|id| id.0 == log.cluster_id());
            survey.wal_end =
                MemberLog::read(&pod.data_dir()).ok().filter(is_recorded).map(|log| log.end());
        }
    }
    Ok(survey)
}

/// This pod's data, and the users that it has.
pub fn own_survivor(pod: &Pod) -> Result<(Survivor, Administrators)> {
    let (facts, users) = read_live(&pod.data_dir())?;
    Ok((Survivor::local(pod.name(), pod.data_dir().root(), None, facts), users))
}

/// Reads this pod's data and test-exports it. Only an export shows damage, and the chosen pod
/// cannot fall back to another pod's volume.
async fn survivor(pod: &Pod) -> Result<Survivor> {
    let (own, _) = own_survivor(pod)?;
    match own.examine(Tail::Keep, None, &state_dir()).await {
        Err(error @ RecoveryError::Backup(BackupError::Integrity { .. })) => Err(error),
        // A lack of space must not exclude the best data. The recovery reports it.
        examined => Ok(Survivor { examined: examined.ok(), ..own }),
    }
}
