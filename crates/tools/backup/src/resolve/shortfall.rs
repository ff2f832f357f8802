//! Decides whether a state that could be built is older than the one that was asked for.
//!
//! The resolver plans around unusable objects. That needs no warning if the state stays the same. Otherwise only the
//! operator can accept the loss.

use jiff::Timestamp;
use quorate_advice::Hint;

use super::approximations::backup_with_newer_users;
use super::materialize::{Attempts, Purpose};
use super::replay::Replay;
use super::resolver::{Plan, Target};
use crate::catalogue::Catalogue;
use crate::error::BackupError;
use crate::format::import_facts::is_imported;
use crate::format::timeline_name::cluster_of;

/// The highest revision that the timeline is known to have reached, whether or not it can be restored.
pub(super) fn known_revision(catalogue: &Catalogue, timeline: &str) -> i64 {
    let confirmed = catalogue.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
    catalogue.tip(timeline).max(confirmed.map_or(0, |confirmed| confirmed.revision))
}

/// Whether the store cannot show that the replayed state was still the newest at `time`.
pub(super) fn may_be_outdated(
    catalogue: &Catalogue,
    plan: &Plan,
    replay: &Replay,
    time: Timestamp,
) -> bool {
    let confirmed = catalogue.confirmed_until(&plan.base.cluster_id, replay.revision());
    replay.as_of() < time
        && !replay.was_watched_at_stop()
        && confirmed.is_none_or(|until| until < time)
}

impl Attempts<'_> {
    /// Why the replayed state is, or may be, older than the target. Its hint names the flag that accepts the state.
    pub(super) async fn shortfall(
        &mut self,
        plan: &Plan,
        replay: &Replay,
        purpose: Purpose,
    ) -> Option<BackupError> {
        let revision = replay.revision();
        let as_of = replay.as_of();
        let (missing, remedy) = match *self.request.target {
            Target::LatestRecorded if is_imported(&plan.base.cluster_id) => {
                (self.missing_from_latest(plan, revision), format!("name backup {}", plan.base.id))
            }
            Target::LatestRecorded => {
                (self.missing_from_latest(plan, revision), format!("add --revision {revision}"))
            }
            Target::Time(time) if may_be_outdated(self.listed, plan, replay, time) => {
                (self.missing_by(time, plan, revision), format!("use --time {as_of}"))
            }
            _ => return None,
        };
        let cause = match missing {
            Some(_) if !self.skipped.is_empty() => self.skipped.remove(0),
            Some(what) => BackupError::damaged(what),
            // A failing store has its own alert, and must not fail the drill of the others.
            None if purpose == Purpose::Drill => return None,
            None => self.catalogue.require_all_stores(self.request.store).await.err()?,
        };
        let advice = match &cause {
            BackupError::Integrity { .. } => None,
            other => other.hint().map(|hint| hint.then(" ")),
        };
        let id = &plan.base.id;
        let state = format!(
            "The newest state that can be read is revision {revision}, as of {as_of:.0}, from backup {id}. "
        );
        let next = match purpose {
            Purpose::Drill => Hint::from("Take a new backup."),
            _ => format!("To use it anyway, {remedy}.").into(),
        };
        Some(cause.with_hint(advice.unwrap_or_default().then(state).then(next)))
    }

    fn missing_from_latest(&self, plan: &Plan, revision: i64) -> Option<String> {
        let timeline = &plan.base.cluster_id;
        let known = known_revision(self.listed, timeline);
        if known > revision {
            let cause = self.describe_gap(timeline, revision);
            return Some(format!("cannot restore the newest revision, {known}: {cause}"));
        }
        if let Some((object, reason)) = self.unreadable_successor(timeline) {
            return Some(format!(
                "a cluster that was restored from this one may have newer data in {object}, which is {reason}"
            ));
        }
        let newer = backup_with_newer_users(self.listed, &plan.base, revision)?;
        Some(format!(
            "backup {} is not usable, and only it has the newest users and roles",
            newer.id
        ))
    }

    /// The directory of a cluster that `latest` would have followed, and why it cannot be read.
    fn unreadable_successor(&self, timeline: &str) -> Option<&(String, String)> {
        if self.request.scope.is_some() {
            return None;
        }
        let successors = &self.listed.notes(timeline).successors;
        self.listed.damaged.iter().find(|(object, _)| {
            !object.contains('/') && successors.iter().any(|id| id == cluster_of(object))
        })
    }

    /// Changes that nobody recorded do not count: no state that has them was ever stored.
    fn missing_by(&self, time: Timestamp, plan: &Plan, revision: i64) -> Option<String> {
        let listed = self.listed;
        let timeline = &plan.base.cluster_id;
        let mut backups = listed.manifests(timeline).filter(|backup| backup.is_valid_backup());
        let lacks_backup = backups
            .any(|backup| backup.snapshot.revision > revision && backup.captured_at() <= time);
        let lacks_manifest = listed
            .unreadable_backups(timeline)
            .any(|id| id.revision() > revision && id.time().is_some_and(|at| at <= time));
        let lacks_delta = listed.damaged_delta_after(timeline, revision).is_some()
            || listed.deltas_of(timeline).any(|delta| {
                let is_next = delta.after <= revision && self.excluded.contains(&delta.object);
                delta.last > revision && (is_next || delta.until <= time)
            });
        if !(lacks_backup || lacks_manifest || lacks_delta) {
            return None;
        }
        let cause = self.describe_gap(timeline, revision);
        Some(format!("cannot restore the state at {time}: {cause}"))
    }

    fn describe_gap(&self, timeline: &str, revision: i64) -> String {
        if let Some(object) = self.listed.damaged_delta_after(timeline, revision) {
            return format!("{object} is damaged");
        }
        match self.listed.damaged_after(timeline, revision).last() {
            Some((object, reason)) => format!("{object} is not usable: {reason}"),
            None => format!("the changes after revision {revision} are missing from the store"),
        }
    }
}
