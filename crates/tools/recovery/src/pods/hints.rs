//! The hints for the kinds of errors that mean something else in a release of the chart.

use quorate_advice::Tip;

use crate::error::RecoveryError;

const WAITING: &str = "The pods' events say what they wait for. Run this command again to \
    continue, with --leave-out POD for a pod that cannot run.";

pub fn with_chart_hint(error: RecoveryError) -> RecoveryError {
    use quorate_backup::error::BackupError::{Cluster, Denied, Io, NoQuorum, NotFound};
    let (RecoveryError::Backup(cause), Some(hint)) = (&error, error.hint()) else { return error };
    let hint = match cause {
        Cluster { .. } | Denied { .. } | NoQuorum => WAITING.into(),
        Io { .. } if cause.is_full() => Tip::FreeSpace.into(),
        NotFound { .. } => hint.then(" Select other data with --from-backup or --cluster-id."),
        _ => return error,
    };
    error.with_hint(hint)
}
