//! The resolver: a pure function from a catalogue and a target to a restore plan or a refusal.
//!
//! A plan stays within one timeline, has no gap, uses nothing that is known to be damaged, and ends no later than the target.
//!
//! A timeline is one unbroken history of a cluster. A plan's base is the full backup that its deltas are applied to.

use jiff::Timestamp;
use quorate_etcd_files::datadir::FreePages;

use super::imported;
use super::refusal::Refusal;
use super::windows::windows;
use crate::catalogue::succession::live_clusters;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::format::backup_id::BackupId;
use crate::format::delta::DeltaName;
use crate::format::import_facts::is_imported;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::{cluster_of, in_scope, is_of, number, selector};
use crate::policy::quota::{free_pages_of, has_room_for_history};
use crate::system::space::Sizes;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest usable backup and all deltas after it.
    LatestRecorded,
    /// Exactly this backup, even if it is disputed or was found damaged.
    Backup(BackupId),
    /// The state right after this revision.
    Revision(i64),
    /// A revision, built on this backup. Every member of a new cluster must use the same base to get identical data.
    RevisionFrom(BackupId, i64),
    /// The newest state that is known to have existed by this time, on the recording agent's clock.
    Time(Timestamp),
}

impl From<BackupSelector> for Target {
    fn from(requested: BackupSelector) -> Self {
        match requested {
            BackupSelector::Latest => Self::LatestRecorded,
            BackupSelector::Id(id) => Self::Backup(id),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub base: Manifest,
    /// In order. Each continues the previous one, or overlaps it.
    pub deltas: Vec<DeltaName>,
    pub stop: Stop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Revision(i64),
    /// Stop before the first change with a later time. Finding that change requires reading the delta.
    Time(Timestamp),
}

impl Plan {
    /// The last revision that the plan's objects contain.
    pub fn last_revision(&self) -> i64 {
        self.deltas.last().map_or(self.base.snapshot.revision, |delta| delta.last)
    }

    pub fn sizes(&self) -> Sizes {
        let Manifest { snapshot, quota_bytes, .. } = &self.base;
        let deltas = self.deltas.iter().map(|delta| delta.size).sum();
        let is_rewritten = match deltas {
            0 => free_pages_of(&self.base) == FreePages::Drop,
            _ => !has_room_for_history(snapshot.size_bytes, deltas, *quota_bytes),
        };
        Sizes { deltas, is_rewritten, ..snapshot.sizes() }
    }

    fn of_backup(base: &Manifest) -> Self {
        let stop = Stop::Revision(base.snapshot.revision);
        Self { base: base.clone(), deltas: Vec::new(), stop }
    }
}

/// Plans a restore. `scope` is the value of `--cluster-id`: a cluster, or one of its timelines.
pub fn resolve(
    catalogue: &Catalogue,
    scope: Option<&str>,
    target: &Target,
) -> Result<Plan, Refusal> {
    match target {
        Target::Backup(id) => Ok(Plan::of_backup(by_id(catalogue, scope, id)?)),
        Target::RevisionFrom(id, revision) => {
            let base = by_id(catalogue, scope, id)?;
            let plan = Some(base).filter(|base| base.is_valid_backup());
            let plan = plan.and_then(|base| plan_from(catalogue, base, *revision));
            plan.ok_or(Refusal::NotReachedFrom { id: id.clone(), revision: *revision })
        }
        Target::LatestRecorded => {
            let mut plan = Plan::of_backup(newest(catalogue, scope)?);
            plan.deltas = chain(catalogue, &plan.base, i64::MAX, Timestamp::MAX);
            plan.stop = Stop::Revision(plan.last_revision());
            Ok(plan)
        }
        Target::Revision(revision) => {
            let timeline = unambiguous_timeline(catalogue, scope)?;
            if is_imported(timeline) {
                return Err(Refusal::ImportsUnordered);
            }
            let may_use_earlier_timeline =
                !names_a_timeline(scope) && *revision < catalogue.tip(timeline);
            let candidates = catalogue.unbroken_timelines(timeline).into_iter();
            candidates
                .filter(|name| may_use_earlier_timeline || *name == timeline)
                .find_map(|name| plan_in(catalogue, name, *revision))
                .ok_or_else(|| no_such_revision(catalogue, timeline, *revision))
        }
        Target::Time(time) => at_time(catalogue, scope, *time),
    }
}

/// Plans the same state from an older base: the newest backup before `since`, or else the oldest backup with unbroken
/// deltas up to that state.
pub(super) fn extend_back(catalogue: &Catalogue, mut plan: Plan, since: Timestamp) -> Plan {
    let (revision, time) = match plan.stop {
        Stop::Revision(revision) => (revision, Timestamp::MAX),
        Stop::Time(time) => (i64::MAX, time),
    };
    let timeline = plan.base.cluster_id.clone();
    // Imported files have no common history.
    let backups = catalogue.valid_backups(Some(&timeline)).filter(|_| !is_imported(&timeline));
    let mut older: Vec<_> =
        backups.filter(|backup| backup.snapshot.revision < plan.base.snapshot.revision).collect();
    older.sort_by_key(|backup| backup.snapshot.revision);
    while let Some(base) = older.pop().filter(|_| plan.base.captured_at() > since) {
        let deltas = chain(catalogue, base, revision, time);
        let longer = Plan { base: base.clone(), deltas, stop: plan.stop };
        if longer.last_revision() < plan.last_revision().min(revision) {
            break;
        }
        plan = longer;
    }
    plan
}

/// The stored backup that an ID names, or that `latest` is built on.
pub fn find_backup(
    catalogue: &Catalogue,
    scope: Option<&str>,
    requested: &BackupSelector,
) -> Result<Manifest, Refusal> {
    match requested {
        BackupSelector::Latest => newest(catalogue, scope).cloned(),
        BackupSelector::Id(id) => by_id(catalogue, scope, id).cloned(),
    }
}

/// The timeline that a scope names, else the current timeline of the only live cluster.
pub fn select_timeline<'a>(
    catalogue: &'a Catalogue,
    scope: Option<&str>,
) -> Result<&'a str, Refusal> {
    if let Some(scope) = scope {
        let named = catalogue.timelines().filter(|timeline| is_of(timeline, scope));
        let current = named.max_by_key(|timeline| number(timeline));
        return current.ok_or_else(|| Refusal::NoSuchCluster(scope.to_owned()));
    }
    match live_clusters(catalogue).as_slice() {
        [] => Err(Refusal::EmptyStore),
        [only] => Ok(only),
        several => Err(Refusal::SeveralClusters(
            several.iter().map(|timeline| cluster_of(timeline).to_owned()).collect(),
        )),
    }
}

fn names_a_timeline(scope: Option<&str>) -> bool {
    scope.is_some_and(|scope| scope.contains('.'))
}

/// Selects a timeline, but fails if it began with a key loss and the operator has not named it. After such a loss the
/// operator most likely wants the previous timeline, so they must choose explicitly.
fn unambiguous_timeline<'a>(
    catalogue: &'a Catalogue,
    scope: Option<&str>,
) -> Result<&'a str, Refusal> {
    let timeline = select_timeline(catalogue, scope)?;
    match catalogue.key_loss(timeline) {
        Some(loss) if loss.ended_timeline && !names_a_timeline(scope) => {
            Err(Refusal::KeyLoss(Box::new(loss)))
        }
        _ => Ok(timeline),
    }
}

fn by_id<'a>(
    catalogue: &'a Catalogue,
    scope: Option<&str>,
    id: &BackupId,
) -> Result<&'a Manifest, Refusal> {
    let mut backups = catalogue.backups.iter();
    let found = backups.find(|backup| backup.id == *id && in_scope(&backup.cluster_id, scope));
    found.ok_or_else(|| {
        let mut damaged = catalogue.damaged.iter();
        let reason = damaged.find(|(object, _)| object.contains(id.as_str()));
        Refusal::NoSuchBackup { id: id.clone(), damage: reason.map(|(_, reason)| reason.clone()) }
    })
}

fn newest<'a>(catalogue: &'a Catalogue, scope: Option<&str>) -> Result<&'a Manifest, Refusal> {
    let timeline = unambiguous_timeline(catalogue, scope)?;
    if is_imported(timeline) {
        return imported::newest(catalogue);
    }
    catalogue.newest_of(timeline).ok_or_else(|| Refusal::NoUsableBackup {
        timeline: timeline.to_owned(),
        elsewhere: other_timeline(catalogue, timeline, |other| {
            catalogue.newest_of(other).is_some()
        }),
    })
}

/// Plans `revision` from the timeline's newest backup at or before it.
fn plan_in(catalogue: &Catalogue, timeline: &str, revision: i64) -> Option<Plan> {
    let backups = catalogue.valid_backups(Some(timeline));
    let bases = backups.filter(|backup| backup.snapshot.revision <= revision);
    plan_from(catalogue, catalogue.newest_among(bases)?, revision)
}

fn plan_from(catalogue: &Catalogue, base: &Manifest, revision: i64) -> Option<Plan> {
    let deltas = chain(catalogue, base, revision, Timestamp::MAX);
    let plan = Plan { base: base.clone(), deltas, stop: Stop::Revision(revision) };
    (base.snapshot.revision..=plan.last_revision()).contains(&revision).then_some(plan)
}

fn no_such_revision(catalogue: &Catalogue, timeline: &str, revision: i64) -> Refusal {
    let all = windows(catalogue, timeline);
    let n_before = all.partition_point(|window| window.to < revision);
    Refusal::NoSuchRevision {
        timeline: timeline.to_owned(),
        revision,
        nearest: all.into_iter().take(n_before + 1).skip(n_before.saturating_sub(1)).collect(),
        elsewhere: other_timeline(catalogue, timeline, |other| {
            plan_in(catalogue, other, revision).is_some()
        }),
    }
}

/// Plans from the newest backup captured by `time`, in the timeline that was current then. Fails if the dates around
/// `time` are out of order.
fn at_time(catalogue: &Catalogue, scope: Option<&str>, time: Timestamp) -> Result<Plan, Refusal> {
    let current = select_timeline(catalogue, scope)?;
    if is_imported(current) {
        return Err(Refusal::ImportsUnordered);
    }
    if time > catalogue.read_at() {
        return Err(Refusal::FutureTime(time));
    }
    let mut candidates = catalogue.timelines_of(cluster_of(current));
    candidates.retain(|timeline| *timeline == current || !names_a_timeline(scope));
    let has_begun = |timeline: &&&str| catalogue.began_at(timeline).is_some_and(|at| at <= time);
    let timeline = candidates.iter().rfind(has_begun).or(candidates.first()).unwrap_or(&current);
    let base_in = |timeline: &str| {
        let backups = catalogue.valid_backups(Some(timeline));
        catalogue.newest_among(backups.filter(|backup| backup.captured_at() <= time))
    };
    let Some(base) = base_in(timeline) else {
        return Err(Refusal::NoStateAtTime {
            timeline: (*timeline).to_owned(),
            time,
            oldest: catalogue.valid_backups(Some(timeline)).map(Manifest::captured_at).min(),
            elsewhere: other_timeline(catalogue, timeline, |other| base_in(other).is_some()),
        });
    };
    // If a backup of an older state was taken after `time`, the base's state cannot have existed by `time`. One of the
    // two backups was then dated by a wrong clock.
    let position = |backup: &Manifest| (number(&backup.cluster_id), backup.snapshot.revision);
    let mut backups =
        candidates.iter().flat_map(|timeline| catalogue.valid_backups(Some(timeline)));
    let is_base_suspect = backups.any(|older| {
        position(older) < position(base)
            && older.has_quorum()
            && older.started_at > time
            && !catalogue.is_in_future(older.started_at)
    });
    let deltas = chain(catalogue, base, i64::MAX, time);
    let mut later = deltas.iter().skip_while(|delta| delta.until <= time);
    // Likewise if a delta dated by `time` follows one dated after it.
    if is_base_suspect || later.any(|delta| delta.until <= time) {
        return Err(Refusal::ClockJump(time));
    }
    Ok(Plan { base: base.clone(), deltas, stop: Stop::Time(time) })
}

/// The deltas that lead from a backup towards `revision` without a gap. `time` does not end the chain.
///
/// Several agents may have recorded the same revisions. Among the deltas written by `time`, the one that reaches
/// furthest is chosen. If there is none, the earliest written one is chosen, because its timestamps are the most
/// precise.
fn chain(catalogue: &Catalogue, base: &Manifest, revision: i64, time: Timestamp) -> Vec<DeltaName> {
    let mut remaining = catalogue.deltas_of(&base.cluster_id).peekable();
    let (mut reached, mut chain, mut usable) = (base.snapshot.revision, Vec::new(), Vec::new());
    while reached < revision {
        usable.extend(std::iter::from_fn(|| remaining.next_if(|delta| delta.after <= reached)));
        usable.retain(|delta| delta.last > reached);
        let furthest_by_time =
            usable.iter().filter(|delta| delta.until <= time).max_by_key(|delta| delta.last);
        let Some(next) = furthest_by_time.or_else(|| usable.iter().min_by_key(|delta| delta.until))
        else {
            break;
        };
        reached = next.last;
        chain.push((*next).clone());
    }
    chain
}

/// Another timeline that contains the target, in the same cluster or its predecessor.
fn other_timeline(
    catalogue: &Catalogue,
    timeline: &str,
    has_target: impl Fn(&str) -> bool,
) -> Option<String> {
    let related = catalogue.related_timelines(timeline);
    related.into_iter().rfind(|other| *other != timeline && has_target(other)).map(str::to_owned)
}

/// The newest revision that a timeline can restore. 0 if it has no usable backup.
pub fn restorable_revision(catalogue: &Catalogue, timeline: &str) -> i64 {
    let plan = resolve(catalogue, Some(&selector(timeline)), &Target::LatestRecorded);
    plan.map_or(0, |plan| plan.last_revision())
}
