//! The invariant of `status`: every point that it offers can be restored, and accepts a write.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use super::cluster::QUOTA_BYTES;
use super::oracle::{Goal, Question, Verdict};
use super::world::World;
use crate::catalogue::Catalogue;
use crate::format::encryption::Keys;
use crate::format::timeline_name::{cluster_of, selector};
use crate::health::{Health, Limits, Offer};
use crate::policy::quota::quota_to_set;
use crate::snapshot::History;
use crate::store::SnapshotStore;

pub const NO_LIMITS: Limits = Limits {
    max_age: Some(SignedDuration::MAX),
    max_drill_age: None,
    max_recording_age: Some(SignedDuration::MAX),
    ignore_recording: false,
};
/// A shorter gap is not reported.
const TIME_PRECISION: SignedDuration = SignedDuration::from_secs(15);

impl World {
    /// Runs `status` with all private keys, and with only the newest. It reads no delta and no snapshot, so it cannot know
    /// of damage in them, or of a delta that a frozen agent stored after a rollback.
    pub async fn check_offer(&mut self) -> Verdict {
        if self.troubles.has_damage {
            return Ok(());
        }
        let catalogue = self.catalogue(0).await.map_err(|error| error.to_string())?;
        let (store, scope): (Arc<dyn SnapshotStore>, _) =
            (Arc::new(self.store.clone()), self.default_scope());
        let health =
            Box::pin(Health::assess(&store, &catalogue, scope.as_deref(), NO_LIMITS, None)).await;
        self.check_cluster(&catalogue, health.as_ref().ok())?;
        let Ok(health) = health else { return Ok(()) };
        let timeline = &health.newest.cluster_id;
        if self.oracle.is_contested(timeline) {
            return Ok(());
        }
        // The alert of a key loss tells the operator to name the timeline.
        let scope = health.key_loss.as_ref().map(|_| selector(timeline)).or(scope);
        let recorded =
            health.recorded.filter(|_| health.problems.is_empty()).map(|read| read.revision);
        let n_rings = if self.secret_keys.len() > 1 { 2 } else { 1 };
        for keys in [self.keys.clone(), self.newest_key.clone()].iter().take(n_rings) {
            let offer = Offer::of(&catalogue, timeline, keys, recorded);
            for goal in self.offered_goals(&offer, catalogue.read_at()) {
                let question = Question { scope: scope.clone(), goal };
                let checked = self.check_point(&catalogue, &question, keys).await;
                checked.map_err(|what| {
                    format!("`status` offers {question:?} in {offer:?}, but {what}")
                })?;
                self.n_offered += 1;
            }
        }
        Ok(())
    }

    /// Once a restored cluster has a backup, `status` must be about that cluster, wherever it runs.
    fn check_cluster(&self, catalogue: &Catalogue, health: Option<&Health>) -> Verdict {
        let is_clear = !self.troubles.is_lineage_unclear && !self.troubles.has_clock_jumped;
        let chosen = health.map(|health| cluster_of(&health.newest.cluster_id));
        let has_backup = catalogue
            .current_timeline(&self.cluster_id)
            .and_then(|timeline| catalogue.newest_of(timeline));
        match is_clear && has_backup.is_some() && chosen != Some(&self.cluster_id) {
            true => Err(format!("`status` is about {chosen:?}, not about {}", self.cluster_id)),
            false => Ok(()),
        }
    }

    /// The ends and the middle of each range.
    fn offered_goals(&self, offer: &Offer, now: Timestamp) -> Vec<Goal> {
        let mut revisions: Vec<_> = offer
            .restorable
            .iter()
            .flat_map(|all| [all.from, all.from.midpoint(all.to), all.to])
            .collect();
        revisions.dedup();
        let mut goals: Vec<_> = revisions.into_iter().map(Goal::Revision).collect();
        if let Some(period) = offer.any_time.as_ref().filter(|_| !self.troubles.has_clock_jumped) {
            let middle = period.since + period.until.duration_since(period.since) / 2;
            let times = [period.since, middle, period.until.min(now)].into_iter();
            let is_offered = |at: &Timestamp| {
                !period.gaps.iter().any(|gap| (gap.since..=gap.until).contains(at))
            };
            goals.extend(times.filter(is_offered).map(Goal::Time));
        }
        goals
    }

    async fn check_point(
        &mut self,
        catalogue: &Catalogue,
        question: &Question,
        keys: &Keys,
    ) -> Verdict {
        let (data, base) = self
            .restore(catalogue, question, keys)
            .await
            .map_err(|error| format!("the restore fails: {error}"))?;
        self.oracle.evaluate(question, &Ok((data.state.clone(), base.cluster_id)))?;
        if let Goal::Time(time) = question.goal
            && let Some((_, due)) = self.writes.iter().rfind(|(at, _)| *at + TIME_PRECISION < time)
            && data.revision() < *due
        {
            return Err(format!("the restore has revision {} instead of {due}", data.revision()));
        }
        // Only a full backup that was itself near the quota may need a larger one.
        let named = quota_to_set(data.size_bytes(), base.quota_bytes)
            .filter(|_| data.revision() == base.snapshot.revision);
        match data.size_bytes() < named.unwrap_or(QUOTA_BYTES) {
            true => Ok(()),
            false => Err(format!("its {} bytes leave no room for a write", data.size_bytes())),
        }
    }
}
