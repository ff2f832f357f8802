//! Makes a survivor of a member whose database is unusable, by joining its WAL to a *base*: a
//! backup, snapshot file or empty database that the WAL provably continues. The base is on this host, so the
//! member has to be too.

use std::cmp::Reverse;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::BackupError;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, is_of, selector};
use quorate_backup::resolve::{Purpose, Request, Target, find_backup, materialize};
use quorate_backup::snapshot::{blocking, file_error};
use quorate_control::Host;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::DataDir;
use quorate_etcd_files::rescue::{MemberLog, OTHER_HISTORY, write_empty_database};
use quorate_observe::ClusterId;

use super::candidates::{Candidates, Wal};
use super::examine::{EXPORT, Examined, Survivor, open_spool};
use super::history::{History, classify_download_error, unusable_store, use_the_store};
use super::source::{RecoverySource, Trust, is_wanted};
use crate::error::{RecoveryError, Result};
use crate::inventory::{Base, BaseOrigin, SurvivorFacts};
use crate::options::{Options, absolute};
use crate::survivor::{Tail, export_joined};
use crate::text::time;

const WITHOUT_WAL: &str = "Choose another backup or file. To restore this one without the later \
                           writes, omit --with-wal.";

impl Wal {
    /// `None` for a survivor on another host.
    pub(super) fn of(Survivor { name, host, path, wal_dir, .. }: &Survivor) -> Option<Self> {
        let wal =
            || Self { name: Some(name.clone()), path: path.clone(), wal_dir: wal_dir.clone() };
        matches!(host, Host::Local).then(wal)
    }

    fn is_of(&self, survivor: &Survivor) -> bool {
        matches!(survivor.host, Host::Local) && survivor.path == self.path
    }

    /// Returns a warning, unless the member's export is whole without a base. An export that was
    /// filled from another history becomes contradicted instead.
    fn note_refusal(&self, what: String, survivors: &mut [Survivor]) -> Option<String> {
        match survivors
            .iter_mut()
            .find(|each| self.is_of(each))
            .and_then(|own| own.examined.as_mut())
        {
            Some(own) if own.is_filled && what.contains(OTHER_HISTORY) => {
                own.objection = Some(RecoveryError::refused(what, use_the_store()));
                None
            }
            Some(own) if own.exported.missing.is_empty() => None,
            _ => Some(what),
        }
    }

    fn data_dir(&self) -> DataDir {
        DataDir::new(&self.path, self.wal_dir.as_deref())
    }
}

fn is_damaged(examined: &Examined) -> bool {
    examined.is_filled || !examined.exported.missing.is_empty()
}

/// The search for a base.
pub(super) struct BaseSearch<'a> {
    pub options: &'a Options,
    pub history: Option<History<'a>>,
    pub scratch: &'a Path,
}

impl BaseSearch<'_> {
    /// Replaces unreadable and salvaged data by a base and the WAL, and returns a warning for each
    /// WAL that has no base. With `--with-wal`, it replaces intact data too, and fails instead.
    pub async fn join_all(&self, found: &mut Candidates) -> Result<Vec<String>> {
        let is_forced = self.options.with_wal();
        let is_replaced =
            |own: &&Survivor| is_forced || own.examined.as_ref().is_some_and(is_damaged);
        let mut wals = std::mem::take(&mut found.wals);
        wals.extend(found.survivors.iter().filter(is_replaced).filter_map(Wal::of));
        if is_forced && wals.is_empty() {
            return Err(RecoveryError::refused(
                "this host has no WAL of the cluster, and a WAL on another host cannot be used",
                "Run this command on the host that has the WAL, or omit --with-wal.",
            ));
        }
        let mut warnings = Vec::new();
        for wal in wals {
            match self.join(&wal, found).await {
                Err(RecoveryError::Refused { what, .. }) if !is_forced => {
                    warnings.extend(wal.note_refusal(what, &mut found.survivors))
                }
                Err(error @ RecoveryError::Backup(BackupError::Store { .. }))
                    if !is_forced && !found.survivors.is_empty() =>
                {
                    return Err(unusable_store(error));
                }
                Err(error) if !is_forced && !found.survivors.is_empty() => {
                    warnings.push(unusable(&wal.data_dir(), error).to_string())
                }
                joined => joined?,
            }
        }
        Ok(warnings)
    }

    async fn join(&self, wal: &Wal, found: &mut Candidates) -> Result<()> {
        let (data_dir, is_forced) = (wal.data_dir(), self.options.with_wal());
        let log = match MemberLog::read(&data_dir) {
            Ok(log) => log,
            Err(error) if is_forced => return Err(unusable(&data_dir, error)),
            // The plan already reports this directory as damaged.
            Err(_) => return Ok(()),
        };
        let cluster_id = ClusterId(log.cluster_id()).to_string();
        let is_own = |each: &Survivor| wal.is_of(each);
        let is_as_good = |other: &Survivor| {
            other.facts.log_end() >= log.end()
                && other.examined.as_ref().is_some_and(|examined| !is_damaged(examined))
                && other.source(&other.facts.corrupt_members).trust == Trust::Read
        };
        let timeline =
            found.survivors.iter().find(|each| is_own(each)).and_then(Survivor::timeline);
        let mut bases = self.bases(&cluster_id, timeline.map(|(name, _)| &**name), &found.files)?;
        let is_mismatched = found.survivors.iter().any(|it| is_own(it) && it.mismatch().is_some());
        if is_mismatched && log.is_whole_history() {
            bases.push(vec![Base { name: Base::EMPTY.into(), origin: BaseOrigin::Empty }]);
        }
        if !is_forced && (bases.is_empty() || found.survivors.iter().any(is_as_good)) {
            return Ok(());
        }
        if !is_wanted(&cluster_id, self.options.cluster_id.as_deref())
            || found.survivors.iter().any(|other| other.facts.cluster_id != cluster_id)
        {
            return Err(unusable(&data_dir, format!("it belongs to cluster {cluster_id}")));
        }
        let ends_elsewhere = |each: &Survivor| is_own(each) && each.facts.log_end() != log.end();
        if !is_mismatched && found.survivors.iter().any(ends_elsewhere) {
            return Err(unusable(&data_dir, "there is a gap between it and the member's database"));
        }
        let (facts, mut examined) = self.export_on_first(bases, &data_dir).await?;
        if is_mismatched && examined.exported.is_empty(&examined.file()) {
            return Err(unusable(&data_dir, "no key was ever written to it"));
        }
        let name = wal.name.as_ref().or(facts.own().map(|own| &own.name));
        let name = name.map_or("this member", String::as_str).to_owned();
        let joined = Survivor::local(name, &wal.path, wal.wal_dir.clone(), facts);
        examined = joined.compare(examined, self.options.tail, self.history, self.scratch).await?;
        if let Some(objection) = &examined.objection {
            return Err(unusable(&data_dir, objection));
        }
        // A mismatched database is intact, and remains a choice.
        if !is_mismatched && let Some(own) = found.survivors.iter().position(is_own) {
            let salvaged = found.survivors.remove(own).examined;
            salvaged.into_iter().for_each(|own| examined.exported.damage = own.exported.damage);
        } else if !is_mismatched
            && let Some(own) = found.unreadable.iter().position(|each| each.path == wal.path)
        {
            // Hosts may share the path, but this host is listed first.
            found.unreadable.remove(own);
            examined.exported.damage.push(format!("the database of {} is unusable", joined.name));
        }
        found.survivors.insert(0, Survivor { examined: Some(examined), ..joined });
        Ok(())
    }

    /// The possible bases, as one series for each timeline and one for `files`, newest first.
    /// The `likely` timeline leads, so that a refusal is about its backup.
    fn bases(
        &self,
        cluster_id: &str,
        likely: Option<&str>,
        files: &[PathBuf],
    ) -> Result<Vec<Vec<Base>>> {
        let (options, scope) = (self.options, self.options.cluster_id.as_deref());
        if let Some(path) = options.file() {
            return Ok(vec![vec![file_base(&absolute(path)?)]]);
        }
        let mut all = Vec::new();
        if let Some(History { catalogue, .. }) = self.history {
            if let Some(id @ BackupSelector::Id(_)) = options.backup() {
                return Ok(vec![vec![backup_base(&find_backup(catalogue, scope, id)?)]]);
            }
            let mut timelines = Vec::from_iter(catalogue.timelines().filter(|name| {
                let is_in_scope = scope.is_none_or(|scope| is_of(name, scope));
                is_imported(name) || (cluster_of(name) == cluster_id && is_in_scope)
            }));
            timelines.sort_by_key(|name| {
                Reverse((likely == Some(*name), catalogue.newest_of(name).map(|it| it.started_at)))
            });
            for timeline in timelines {
                let mut backups = Vec::from_iter(catalogue.of_timeline(Some(timeline)));
                backups
                    .retain(|backup| RecoverySource::backup(catalogue, backup).trust.is_usable());
                backups
                    .sort_by_key(|backup| Reverse((backup.snapshot.revision, backup.started_at)));
                all.push(Vec::from_iter(backups.into_iter().map(backup_base)));
            }
        }
        if options.backup().is_none() {
            all.push(files.iter().map(|path| file_base(path)).collect());
        }
        all.retain(|series| !series.is_empty());
        Ok(all)
    }

    /// Tries the newest undamaged base of each series. An older one would overlap the WAL less.
    async fn export_on_first(
        &self,
        bases: Vec<Vec<Base>>,
        data_dir: &DataDir,
    ) -> Result<(SurvivorFacts, Examined)> {
        let Self { options, history, scratch } = *self;
        let mut refusal = None;
        for series in bases {
            for base in series {
                match export_on_base(&base, data_dir, options.tail, (history, scratch)).await {
                    Ok(joined) => return Ok(joined),
                    Err(RecoveryError::Backup(error @ BackupError::Integrity { .. })) => {
                        refusal.get_or_insert(unproven(data_dir, &base, error));
                    }
                    Err(error @ RecoveryError::Refused { .. }) => {
                        refusal.get_or_insert(error);
                        break;
                    }
                    // The WAL must not be given up because of a full disk or a failed download.
                    Err(error) => return Err(error),
                }
            }
        }
        Err(refusal.unwrap_or_else(|| unusable(data_dir, "there is no backup of its cluster")))
    }
}

/// Fetches and verifies `base`, and applies the WAL in `data_dir` to it.
pub async fn export_on_base(
    base: &Base,
    data_dir: &DataDir,
    tail: Tail,
    (history, scratch): (Option<History<'_>>, &Path),
) -> Result<(SurvivorFacts, Examined)> {
    let (download, spool) = (open_spool(scratch)?, open_spool(scratch)?);
    let file = Box::pin(fetch(&base.origin, history, download.path())).await?;
    let (member, target) = (data_dir.clone(), spool.path().join(EXPORT));
    let is_id_unique =
        history.is_some_and(|history| has_unique_id(history.catalogue, &base.origin));
    let joined =
        blocking(move || Ok(export_joined(&member, tail, &file, is_id_unique, &target))).await?;
    let (facts, exported) = joined.map_err(|error| match error {
        FileError::Io { .. } => file_error(error).into(),
        reason => unproven(data_dir, base, reason),
    })?;
    let facts = SurvivorFacts { base: Some(base.clone()), ..facts };
    Ok((facts, Examined::inspect(spool, exported).await?))
}

/// Whether the backup is of a recovered cluster, whose ID does not follow from its members' flags.
/// The first backup of such a cluster shares no write with its WAL.
fn has_unique_id(catalogue: &Catalogue, base: &BaseOrigin) -> bool {
    let backup =
        catalogue.backups.iter().find(|backup| *base == BaseOrigin::Backup(backup.id.clone()));
    backup.map(|backup| cluster_of(&backup.cluster_id)).is_some_and(|id| {
        let mut successors =
            catalogue.timelines().flat_map(|name| &catalogue.notes(name).successors);
        successors.any(|successor| successor == id) && catalogue.timelines_of(id).len() == 1
    })
}

/// A backup's deltas are left out, because they record no position in the log.
async fn fetch(
    base: &BaseOrigin,
    history: Option<History<'_>>,
    directory: &Path,
) -> Result<PathBuf> {
    let id = match base {
        BaseOrigin::File(path) => {
            return Ok(ExternalSnapshot::open(path, directory, None).await?.file);
        }
        BaseOrigin::Empty => return Ok(write_empty_database(directory).map_err(file_error)?),
        BaseOrigin::Backup(id) => id,
    };
    let History { store, catalogue, keys } = history.ok_or_else(RecoveryError::no_store)?;
    let backup = find_backup(catalogue, None, &BackupSelector::Id(id.clone()))?;
    let (scope, target) = (selector(&backup.cluster_id), &Target::Backup(backup.id.clone()));
    let request = Request { store, keys, scope: Some(&scope), target, directory, may_mark: false };
    let state = materialize(&request, catalogue, Purpose::Read).await;
    Ok(state.map_err(|error| classify_download_error(&request, error))?.file)
}

fn backup_base(backup: &Manifest) -> Base {
    let name = format!("the backup of {}", time(backup.started_at));
    Base { name, origin: BaseOrigin::Backup(backup.id.clone()) }
}

fn file_base(path: &Path) -> Base {
    Base { name: format!("the file {}", path.display()), origin: BaseOrigin::File(path.to_owned()) }
}

fn unproven(data_dir: &DataDir, base: &Base, reason: impl Display) -> RecoveryError {
    let what = format!("cannot apply {} to {}: {reason}", data_dir.wal().display(), base.name);
    RecoveryError::refused(what, WITHOUT_WAL)
}

fn unusable(data_dir: &DataDir, reason: impl Display) -> RecoveryError {
    let what = format!("cannot apply {} to a backup: {reason}", data_dir.wal().display());
    RecoveryError::refused(what, WITHOUT_WAL)
}
