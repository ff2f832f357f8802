//! Why a target cannot be restored, and what the operator can do instead.

use jiff::Timestamp;
use quorate_advice::Hint;

use super::windows::Window;
use crate::catalogue::pins::KeyLoss;
use crate::error::{BackupError, list_backups};
use crate::format::backup_id::BackupId;
use crate::format::timeline_name::selector;

/// `elsewhere` names another timeline that contains the target. The resolver never switches to it automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    EmptyStore,
    NoSuchCluster(String),
    SeveralClusters(Vec<String>),
    KeyLoss(Box<KeyLoss>),
    NoSuchBackup {
        id: BackupId,
        damage: Option<String>,
    },
    NoUsableBackup {
        timeline: String,
        elsewhere: Option<String>,
    },
    NoSuchRevision {
        timeline: String,
        revision: i64,
        nearest: Vec<Window>,
        elsewhere: Option<String>,
    },
    NotReachedFrom {
        id: BackupId,
        revision: i64,
    },
    NoStateAtTime {
        timeline: String,
        time: Timestamp,
        oldest: Option<Timestamp>,
        elsewhere: Option<String>,
    },
    FutureTime(Timestamp),
    /// The dates around this time are out of order.
    ClockJump(Timestamp),
    /// Imported files have no common history, so only an ID selects one with certainty.
    ImportsUnordered,
}

impl From<Refusal> for BackupError {
    fn from(refusal: Refusal) -> Self {
        let run_list =
            |start: &str| Hint::from(start).then(", run ").code(list_backups()).then(".");
        let what = match refusal {
            Refusal::SeveralClusters(ids) => {
                let (count, ids) = (ids.len(), ids.join(", "));
                let hint =
                    run_list(&format!("Add --cluster-id with one of {ids}. To compare them"));
                return Self::refused(format!("the store holds backups of {count} clusters"), hint);
            }
            Refusal::KeyLoss(loss) => {
                return Self::refused(format!("cannot choose a timeline: {loss}"), choices(&loss));
            }
            Refusal::ClockJump(time) => {
                return Self::refused(
                    format!(
                        "cannot find the state at {time}: the recorded times around it are out of order or in the future, so an agent's clock was wrong"
                    ),
                    run_list("Use --revision or a backup ID instead. To see both"),
                );
            }
            Refusal::ImportsUnordered => {
                return Self::refused(
                    "cannot choose an imported file: their dates are not exact, and they may come from different clusters or histories",
                    run_list("Select a backup by its ID. To see the IDs"),
                );
            }
            Refusal::EmptyStore => return Self::EmptyStore { others: Vec::new() },
            Refusal::NoSuchCluster(id) => format!("the store has no backups of cluster {id}"),
            Refusal::NoSuchBackup { id, damage: None } => format!("backup {id} not found"),
            Refusal::NoSuchBackup { id, damage: Some(damage) } => {
                format!("backup {id} is not usable: {damage}")
            }
            Refusal::NoUsableBackup { timeline, elsewhere } => {
                not_in(&timeline, "has no usable backup", elsewhere)
            }
            Refusal::NoSuchRevision { timeline, revision, nearest, elsewhere } => {
                let problem = format!("cannot restore revision {revision}{}", describe(&nearest));
                not_in(&timeline, &problem, elsewhere)
            }
            Refusal::NotReachedFrom { id, revision } => {
                format!("no recorded changes lead from backup {id} to revision {revision}")
            }
            Refusal::NoStateAtTime { timeline, time, oldest, elsewhere } => {
                let oldest =
                    oldest.map(|at| format!(": its oldest is from {at}")).unwrap_or_default();
                let problem = format!("has no usable backup as old as {time}{oldest}");
                not_in(&timeline, &problem, elsewhere)
            }
            Refusal::FutureTime(time) => format!("{time} is in the future"),
        };
        Self::NotFound { what }
    }
}

fn not_in(timeline: &str, problem: &str, elsewhere: Option<String>) -> String {
    let other = elsewhere
        .map(|other| format!("; another timeline has it: add --cluster-id {}", selector(&other)));
    format!("timeline {} {problem}{}", selector(timeline), other.unwrap_or_default())
}

fn choices(loss: &KeyLoss) -> Hint {
    let choices = format!(
        "Add --cluster-id {} for the data from before the loss, or --cluster-id {} for the current data. ",
        selector(&loss.timeline),
        selector(&loss.current_timeline),
    );
    Hint::from(choices).then(loss.hint())
}

fn describe(nearest: &[Window]) -> String {
    let ranges = nearest.iter().map(|window| match window.from == window.to {
        true => format!("revision {}", window.from),
        false => format!("from revision {} up to {}", window.from, window.to),
    });
    match ranges.collect::<Vec<_>>().join(" and ") {
        none if none.is_empty() => none,
        ranges => format!(": the nearest it can restore is {ranges}"),
    }
}
