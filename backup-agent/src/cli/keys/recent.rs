//! Finds the recent changes that `restore-keys` can undo, and lets the operator choose one.
//!
//! The store has the times and reaches further back, and the live cluster has the last seconds. A change that neither has
//! recorded shows as keys that a backup has, and the cluster lacks.

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;

use jiff::Timestamp;
use quorate_advice::text::{ago, printable};
use quorate_backup::catalogue::BackupSelector;
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, Menu};
use quorate_keyspace::history::Event;
use quorate_keyspace::{ChangeKind, Namespace, Selection};

use super::display::count_keys;
use super::history::{DEFAULT_REACH, describe};
use super::namespace::{deletion_ranges, starts_intact};
use super::source::{Point, Query, Source, SourceFlags};
use super::undo::{Keys, Undo};
use crate::cli::print;

/// How many deletions, and how many other changes, are read from each source.
const EVENTS_MAX: usize = 50;

/// Kubernetes writes and deletes these by itself, mostly after a change to their owner. A prefix can still select them.
const NOISE: [&str; 6] =
    ["events/", "leases/", "pods/", "replicasets/", "endpointslices/", "services/endpoints/"];

const QUESTION: &str = "Which change do you want to undo?";

pub struct Search<'a> {
    pub flags: &'a SourceFlags,
    pub selection: &'a Selection,
    pub namespace: Option<Namespace>,
    pub has_prefix: bool,
    pub context: &'a Context,
}

#[derive(Clone)]
struct Candidate {
    revisions: RangeInclusive<i64>,
    description: String,
    undo: Undo,
}

#[derive(Default)]
struct Recorded {
    candidates: Vec<Candidate>,
    /// Unix milliseconds, by revision.
    times: BTreeMap<i64, i64>,
    has_backups: bool,
    /// Why the newest recorded changes are missing.
    shortfall: Option<BackupError>,
}

impl Search<'_> {
    pub async fn choose(&self) -> Result<Undo> {
        let point = Point { live: true, ..Point::default() };
        // The cluster's history comes first, because the next compaction may remove it.
        let live = self
            .flags
            .open_history(&point, self.query(), self.context)
            .await
            .map_err(no_history)?;
        let recent = self.candidates(&live).await.map_err(no_history)?;
        let mut recorded = Recorded::default();
        let mut store_error = None;
        if self.flags.has_store() && !self.flags.point.live {
            match Box::pin(self.read_store(&live, &recent, &mut recorded)).await {
                Ok(Some(undo)) => return Ok(undo),
                Ok(None) | Err(BackupError::EmptyStore { .. }) => {}
                Err(BackupError::Cancelled) => return Err(BackupError::Cancelled),
                Err(error) => store_error = Some(error),
            }
        }
        let candidates = merge(recorded.candidates, recent);
        // Without a deletion in the list, the backups are the only place to look for keys that are all gone.
        let is_deletion =
            |found: &Candidate| !matches!(found.undo.keys, Keys::One(_, ChangeKind::Changed));
        let is_gone =
            !candidates.iter().any(is_deletion) && !live.view.has_keys_now(self.selection).await?;
        let needs_backups = candidates.is_empty() || is_gone;
        if candidates.is_empty() {
            store_error = store_error.or(recorded.shortfall);
        }
        match store_error {
            Some(error) if needs_backups => return Err(error),
            // The cluster's history may soon be compacted, so its changes are offered.
            Some(error) => self.context.ui.note(format!(
                "Older changes are not listed, because the backups cannot be read: {}",
                error.explain().render(&self.context.place)
            )),
            None if recorded.has_backups && needs_backups => {
                return Box::pin(self.search_backups(&live)).await;
            }
            None if candidates.is_empty() => {
                return Err(nothing_found(
                    "the cluster's history has no deletion or change of these keys",
                ));
            }
            None => {}
        }
        let mut menu = menu_of(candidates, &recorded.times);
        if recorded.has_backups {
            menu.add("Search older backups for keys that are missing now", None);
        }
        match menu.ask(&self.context.ui, QUESTION).ok_or(BackupError::Cancelled)? {
            Some(undo) => Ok(undo),
            None => Box::pin(self.search_backups(&live)).await,
        }
    }

    fn query(&self) -> Query<'_> {
        Query {
            selection: self.selection,
            namespace: self.namespace.as_ref(),
            reach: Timestamp::now() - DEFAULT_REACH,
            since: None,
            until: i64::MAX,
            limit: EVENTS_MAX,
            groups_revisions: true,
            stage: None,
        }
    }

    /// The newest state of the live cluster in the store, which other clusters may share.
    fn newest_recorded(&self, live: &Source) -> Point {
        let own = live.cluster_id.map(|id| format!("{id:x}"));
        Point { cluster_id: self.flags.point.cluster_id.clone().or(own), ..Point::default() }
    }

    /// Returns the operator's choice, if it was among the newest changes of a long history.
    async fn read_store(
        &self,
        live: &Source,
        recent: &[Candidate],
        recorded: &mut Recorded,
    ) -> Result<Option<Undo>> {
        let mut query = Query { stage: Some(0), ..self.query() };
        let mut n_offered = 0;
        let mut next = Some(self.newest_recorded(live));
        while let Some(point) = &next {
            let source = self.flags.open_history(point, query, self.context).await?;
            recorded.has_backups = true;
            let older = self.candidates(&source).await?;
            let events =
                source.history.overwrites.events().chain(source.history.deletions.events());
            recorded
                .times
                .extend(events.filter_map(|event| Some((event.first_revision, event.seen?.at_ms))));
            recorded.times.extend(&source.times);
            if source.unread_until.is_none() {
                recorded.candidates = merge(older, std::mem::take(&mut recorded.candidates));
                recorded.shortfall = recorded.shortfall.take().or(source.shortfall);
                next = source.earlier;
                query.stage = None;
                continue;
            }
            // The cluster comes first, because the backup that a restore from the store needs has not been checked.
            let mut newest = merge(recent.to_vec(), older);
            newest.retain(|found| *found.revisions.start() > source.history.complete_after);
            if newest.len() > n_offered && self.is_intact_before(&source, live).await? {
                n_offered = newest.len();
                let mut menu = menu_of(newest, &recorded.times);
                menu.add("Show older changes", None);
                if let Some(undo) =
                    menu.ask(&self.context.ui, QUESTION).ok_or(BackupError::Cancelled)?
                {
                    return Ok(Some(undo));
                }
            }
            query.stage = query.stage.map(|stage| stage + 1);
        }
        Ok(None)
    }

    /// Whether the namespace, if any, was not terminating where `preview` starts.
    async fn is_intact_before(&self, preview: &Source, live: &Source) -> Result<bool> {
        let Some(namespace) = &self.namespace else { return Ok(true) };
        // A terminating namespace never becomes active again.
        let key = namespace.key();
        if let Some(now) = live.entries(&Selection::key(key.clone())).await?.pop()
            && now.create_revision <= preview.history.complete_after
            && let Some(object) = live.encryption.decode(&key, &live.view.value(&now).await?)
            && object.deletion_time().is_none()
        {
            return Ok(true);
        }
        starts_intact(preview, namespace).await
    }

    async fn candidates(&self, source: &Source) -> Result<Vec<Candidate>> {
        let mut found = Vec::new();
        let mut deletions = Vec::new();
        if let Some(namespace) = &self.namespace {
            deletions = deletion_ranges(&source.view, namespace, source.encryption.clone()).await?;
            found.extend(deletions.iter().map(|revisions| Candidate {
                revisions: revisions.clone(),
                description: format!("deleted  namespace {}", namespace.name()),
                undo: Undo::all_before(*revisions.start(), source),
            }));
        }
        let changes = source.history.overwrites.events();
        for event in
            source.history.deletions.events().chain(changes).filter(|event| !self.is_noise(event))
        {
            let own = Undo::of(event, &deletions, source).pop();
            found.extend(own.filter(|undo| undo.keys != Keys::Selected).map(|undo| Candidate {
                revisions: event.first_revision..=undo.keys.last_revision(event),
                description: self.describe(event),
                undo,
            }));
        }
        Ok(found)
    }

    fn is_noise(&self, event: &Event) -> bool {
        let Some(namespace) = &self.namespace else { return false };
        let rest = event.key.strip_prefix(&namespace.root()[..]).unwrap_or_default();
        !self.has_prefix && NOISE.iter().any(|directory| rest.starts_with(directory.as_bytes()))
    }

    /// In a namespace, the common prefix of several kinds of objects says nothing.
    fn describe(&self, event: &Event) -> String {
        if self.namespace.is_none() || event.keys == 1 {
            return describe(event, None);
        }
        format!("deleted  {} and {} more", printable(&event.first_key), event.keys - 1)
    }

    /// Goes back through the backups, and offers each one that has keys which the cluster and the newer backups lack.
    async fn search_backups(&self, live: &Source) -> Result<Undo> {
        let mut seen: HashSet<_> =
            live.entries(self.selection).await?.into_iter().map(|entry| entry.key).collect();
        let named = |id| Point { from_backup: Some(BackupSelector::Id(id)), ..Point::default() };
        let scope = self.newest_recorded(live).cluster_id;
        let mut next = Some(named(self.flags.newest_backup(scope.as_deref()).await?));
        while let Some(point) = next {
            let backup = self.flags.open(&point, self.selection, self.context).await?;
            next = backup.older_backup.clone().map(named);
            if self.is_terminating(&backup).await? {
                continue;
            }
            let entries = backup.entries(self.selection).await?.into_iter();
            let n_missing =
                entries.filter(|entry| entry.lease == 0 && seen.insert(entry.key.clone())).count();
            if n_missing == 0 {
                continue;
            }
            let taken = backup.base.map(|(_, at)| print::time(at)).unwrap_or_default();
            let mut menu = Menu::new();
            menu.add(
                format!("deleted  {} after the backup of {taken}", count_keys(n_missing)),
                true,
            );
            if next.is_some() {
                menu.add("Search older backups", false);
            }
            if menu.ask(&self.context.ui, QUESTION).ok_or(BackupError::Cancelled)? {
                return Ok(Undo::all_before(backup.view.revision() + 1, &backup));
            }
        }
        Err(nothing_found("the backups have no further keys that are missing now"))
    }

    /// Such a backup lacks some of the namespace's objects.
    async fn is_terminating(&self, backup: &Source) -> Result<bool> {
        let Some(namespace) = &self.namespace else { return Ok(false) };
        let deletions = deletion_ranges(&backup.view, namespace, backup.encryption.clone()).await?;
        Ok(deletions.last().is_some_and(|revisions| *revisions.end() == i64::MAX))
    }
}

impl Keys {
    fn last_revision(&self, event: &Event) -> i64 {
        match self {
            Self::DeletedUntil(_, last) => *last,
            Self::Selected | Self::One(..) => event.last_revision,
        }
    }
}

impl Candidate {
    /// Whether undoing this also undoes `other`. A source that begins or ends during a series of deletions shows only a part.
    fn covers(&self, other: &Self) -> bool {
        let is_within = self.revisions.start() <= other.revisions.start()
            && other.revisions.end() <= self.revisions.end();
        match (&self.undo.keys, &other.undo.keys) {
            // An older source may end while the namespace is terminating, which says nothing about later changes.
            (Keys::Selected, _) if *self.revisions.end() == i64::MAX => {
                self.revisions.start() == other.revisions.start()
            }
            (Keys::Selected, _) => is_within,
            (
                Keys::DeletedUntil(..),
                Keys::DeletedUntil(..) | Keys::One(_, ChangeKind::Deleted),
            ) => is_within,
            (own, others) => is_within && own == others,
        }
    }
}

/// Lists each change once, with the latest first. A change that both have is taken from `preferred`.
fn merge(mut preferred: Vec<Candidate>, mut others: Vec<Candidate>) -> Vec<Candidate> {
    others.retain(|other| !preferred.iter().any(|known| known.covers(other)));
    preferred.retain(|known| !others.iter().any(|other| other.covers(known)));
    preferred.append(&mut others);
    preferred.sort_by_key(|candidate| std::cmp::Reverse(*candidate.revisions.end()));
    preferred
}

fn menu_of(candidates: Vec<Candidate>, times: &BTreeMap<i64, i64>) -> Menu<Option<Undo>> {
    let mut menu = Menu::new();
    for Candidate { revisions, description, undo } in candidates {
        menu.add(format!("{:<14}  {description}", when(*revisions.start(), times)), Some(undo));
    }
    menu
}

fn when(revision: i64, times: &BTreeMap<i64, i64>) -> String {
    let time = times.get(&revision).and_then(|ms| Timestamp::from_millisecond(*ms).ok());
    time.map_or_else(|| format!("revision {revision}"), |time| ago(time, Timestamp::now()))
}

/// A list without the newest changes would select the wrong one.
fn no_history(error: BackupError) -> BackupError {
    let hint = error.hint().unwrap_or_default();
    error.with_hint(hint.then("\nTo restore without the cluster's history, name a state with --time, --from-backup or --from-file."))
}

fn nothing_found(what: &str) -> BackupError {
    BackupError::refused(
        what,
        "Check the prefix or the namespace. To restore from another source, name it with --store, --from-file or --from-data-dir.",
    )
}
