//! Selects and opens the data that a key command reads: a point in time in a store, a snapshot file, a stopped member's
//! data directory or the live cluster.
//!
//! In a store, a timeline is one line of a cluster's history; a rollback, for example, starts a new one. A restore window
//! is a backup and the deltas that follow it without a missing revision.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use clap::Args;
use jiff::Timestamp;
use quorate_advice::progress::Progress;
use quorate_backup::backup::import::unpack;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::{Listing, Request, Target, find_backup, open_view, resolve};
use quorate_backup::snapshot::blocking;
use quorate_backup::system::spool::Spool;
use quorate_context::Context;
use quorate_keyspace::history::{self, History, Reader};
use quorate_keyspace::{Entry, FileView, LiveView, Namespace, Selection, View};
use quorate_kubernetes::EncryptionConfig;
use serde::Serialize;

use super::neighbours::{earlier_window, older_backup, previous_timeline, scope_of};
use crate::cli::flags::OptionalStoreFlags;
use crate::cli::print;
use crate::cli::scope::NamedCluster;
use crate::cli::selection::{parse_time, required_store};

#[derive(Args, Debug)]
pub struct SourceFlags {
    /// The Kubernetes API server's EncryptionConfiguration, to read values that are encrypted at rest
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    #[command(flatten)]
    pub point: Point,
    /// Directory for the local copy of the snapshot
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    pub spool_dir: PathBuf,
    #[command(flatten)]
    pub store: OptionalStoreFlags,
    #[arg(skip)]
    pub named: NamedCluster,
    /// The warnings so far, because each stage of a history repeats them.
    #[arg(skip)]
    pub logged: Mutex<HashSet<String>>,
}

/// With nothing set, this is the newest state in the store.
#[derive(Args, Clone, Debug, Default, PartialEq)]
#[command(next_help_heading = "State to read")]
pub struct Point {
    /// The newest state that is not later than this time, such as "10 minutes ago" or 2026-12-18T03:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, group = "origin", conflicts_with = "revision")]
    pub time: Option<Timestamp>,
    /// The state right after this revision, in the store, or in the source that --from-… or --live names
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    /// A backup's ID for that backup alone, or `latest` for the newest recorded state
    #[arg(long, value_name = "ID", group = "origin")]
    pub from_backup: Option<BackupSelector>,
    /// A snapshot, or keys from `etcdctl get -w json`
    ///
    /// The snapshot can be from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd. The dashboard's deleted-*.json files work too.
    #[arg(long, value_name = "FILE", group = "origin")]
    pub from_file: Option<PathBuf>,
    /// The data directory of a stopped etcd or Quorate member, including its WAL. It is not modified
    #[arg(long, value_name = "DIR", group = "origin")]
    pub from_data_dir: Option<PathBuf>,
    /// The live cluster. Its history reaches back to the last compaction
    #[arg(long, group = "origin")]
    pub live: bool,
    /// The cluster, if several share the store, or one of its timelines, such as 73841b4a9097c907.2
    #[arg(long, value_name = "ID", conflicts_with_all = ["from_file", "from_data_dir", "live"])]
    pub cluster_id: Option<String>,
}

/// The changes that a command lists.
#[derive(Clone, Copy)]
pub struct Query<'a> {
    pub selection: &'a Selection,
    pub namespace: Option<&'a Namespace>,
    /// The deltas are read back to at least this time.
    pub reach: Timestamp,
    /// Earlier changes are not listed.
    pub since: Option<Timestamp>,
    /// Later revisions are not listed.
    pub until: i64,
    pub limit: usize,
    pub groups_revisions: bool,
    /// A long history is read in stages, from 0 on, each of which reaches further back. `None` reads all at once.
    pub stage: Option<u32>,
}

impl Query<'_> {
    pub(super) fn options(&self, point: &Point, after: i64) -> history::Options {
        history::Options {
            after,
            until: point.revision.unwrap_or(i64::MAX).min(self.until),
            since_ms: self.since.map(Timestamp::as_millisecond),
            limit: self.limit,
            groups_revisions: self.groups_revisions,
        }
    }

    /// The revision after which the changes are listed from the window that starts with `base`.
    fn start_in(&self, catalogue: &Catalogue, base: &Manifest) -> i64 {
        // Leave revisions that two windows share to the earlier window, whose deltas also have their times.
        let earlier = earlier_window(catalogue, base, self.reach);
        let overlap_end = earlier.and_then(|end| end.revision).unwrap_or(0);
        if self.since.is_some_and(|since| base.captured_at() <= since) {
            return overlap_end.max(base.snapshot.revision);
        }
        overlap_end
    }
}

/// What a command needs in addition to the state itself.
#[derive(Clone, Copy, Default)]
pub struct Reach<'a> {
    pub query: Option<Query<'a>>,
    /// Changes up to this later revision.
    pub until: Option<i64>,
}

/// An opened state: its keys, where they came from, and what is known about the history around them.
pub struct Source {
    pub view: View,
    /// The view at the revision of [`Reach::until`].
    pub later: View,
    pub facts: Facts,
    /// The ID of the cluster that the state belongs to. Snapshot files do not record it.
    pub cluster_id: Option<u64>,
    /// The revision and the time of the backup that the state is built on.
    pub base: Option<(i64, Timestamp)>,
    /// The result of a [`Query`].
    pub history: History,
    /// Set if `history` is a preview, which lacks the changes up to about this time. The next stage has more.
    pub unread_until: Option<Timestamp>,
    /// Why `history` lacks the newest recorded changes.
    pub shortfall: Option<BackupError>,
    /// The changes shortly before the requested time may not have been recorded.
    pub may_be_outdated: bool,
    /// With a [`Query`]: when the agent saw each change of the Namespace object, in Unix milliseconds by revision.
    pub times: BTreeMap<i64, i64>,
    /// The `--cluster-id` that selects other revisions of the same history.
    pub scope: Option<String>,
    /// The end of the previous restore window, if [`Query::reach`] reaches that window and the cluster is not known
    /// to have been rolled back or replaced in between.
    pub earlier: Option<Point>,
    /// The newest timeline before such a rollback or replacement. It is read only if `--cluster-id` names it.
    pub previous_timeline: Option<String>,
    /// The valid backup before the one that the state is built on, in the same history.
    pub older_backup: Option<BackupId>,
    /// A backup from before the recorded changes to the selected keys, or from before a key loss.
    pub before_changes: Option<BackupId>,
    pub encryption: EncryptionConfig,
    /// What was asked for.
    pub opened: Point,
    _spool: Option<Spool>,
}

/// What was read, for the operator.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Facts {
    pub revision: i64,
    pub timeline: Option<String>,
    pub backup: Option<BackupId>,
    pub as_of: Option<Timestamp>,
    pub path: Option<String>,
    pub warnings: Vec<String>,
}

impl fmt::Display for Facts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "revision {} of ", self.revision)?;
        match (&self.timeline, &self.path) {
            (Some(timeline), _) => write!(formatter, "timeline {timeline}")?,
            (_, Some(path)) => write!(formatter, "{path}")?,
            _ => write!(formatter, "the live cluster")?,
        }
        self.as_of.map_or(Ok(()), |at| write!(formatter, ", as of {}", print::time(at)))
    }
}

impl Point {
    pub fn path(&self) -> Option<&Path> {
        self.from_file.as_deref().or(self.from_data_dir.as_deref())
    }

    /// Whether it names a state, and not only where to look for one.
    pub fn is_specified(&self) -> bool {
        self.time.is_some()
            || self.revision.is_some()
            || self.from_backup.is_some()
            || self.path().is_some()
    }

    /// The restore target that includes this point and the changes up to `until`.
    fn target(&self, catalogue: &Catalogue, until: Option<i64>) -> Result<Target> {
        let scope = self.cluster_id.as_deref();
        let base = match (self.time, &self.from_backup, self.revision) {
            (Some(time), ..) => return Ok(Target::Time(time)),
            (_, None, None) => return Ok(Target::LatestRecorded),
            (_, Some(backup), None) => return Ok(backup.clone().into()),
            (_, None, Some(revision)) if until.is_none() => return Ok(Target::Revision(revision)),
            (_, None, Some(revision)) => {
                resolve(catalogue, scope, &Target::Revision(revision))?.base
            }
            (_, Some(backup), Some(_)) => find_backup(catalogue, scope, backup)?,
        };
        // A backup also holds earlier revisions, back to the last compaction.
        Ok(match until.or(self.revision).filter(|last| *last > base.snapshot.revision) {
            Some(last) => Target::RevisionFrom(base.id, last),
            None => Target::Backup(base.id),
        })
    }
}

impl SourceFlags {
    pub fn spool(&self) -> Result<Spool> {
        Spool::open(&self.spool_dir)
    }

    pub fn has_store(&self) -> bool {
        self.store.buckets().next().is_some() || self.store.directories().next().is_some()
    }

    pub fn encryption(&self) -> Result<EncryptionConfig> {
        EncryptionConfig::load(self.encryption_config.as_deref()).map_err(|error| {
            BackupError::configuration(
                error.to_string(),
                "Pass the file that kube-apiserver has as --encryption-provider-config.",
            )
        })
    }

    /// Opens `point` for the selected keys, and logs any warnings, such as a state that is older than requested.
    pub async fn open(
        &self,
        point: &Point,
        selection: &Selection,
        context: &Context,
    ) -> Result<Source> {
        self.open_with(point, selection, Reach::default(), context).await
    }

    /// Lists the changes that led to `point`. In a store, the view is valid only for the Namespace object.
    pub async fn open_history(
        &self,
        point: &Point,
        query: Query<'_>,
        context: &Context,
    ) -> Result<Source> {
        let reach = Reach { query: Some(query), until: None };
        if !point.live && point.path().is_none() {
            let viewed = Selection::Keys(query.namespace.map(Namespace::key).into_iter().collect());
            return self.open_with(point, &viewed, reach, context).await;
        }
        let mut source = self.open(point, query.selection, context).await?;
        let progress = quorate_keyspace::Progress::labelled("reading changes");
        let options = query.options(point, 0);
        source.history =
            Reader::start(&source.view, query.selection, options, &progress).await?.finish();
        Ok(source)
    }

    pub async fn open_with(
        &self,
        point: &Point,
        selection: &Selection,
        reach: Reach<'_>,
        context: &Context,
    ) -> Result<Source> {
        let encryption = self.encryption()?;
        let mut source = match point.path() {
            Some(path) => self.open_path(path, point.from_data_dir.is_some()).await?,
            None if point.live => {
                let client = crate::cli::cluster::connect(&context.connection).await?;
                let view = LiveView::pin(&client, selection).await?;
                let cluster_id = Some(view.cluster_id());
                Source { cluster_id, ..Source::new(View::Live(view), None) }
            }
            None => Box::pin(self.open_store(point, selection, reach, context)).await?,
        };
        source.encryption = encryption;
        source.opened = point.clone();
        if let Some(until) = reach.until {
            source.later = source.view.at(until)?;
        }
        if let Some(revision) = point.revision.filter(|at| *at != source.view.revision()) {
            source.view = source.view.at(revision)?;
            (source.facts.revision, source.facts.as_of) = (revision, None);
        }
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        for warning in &source.facts.warnings {
            if logged.insert(warning.clone()) {
                tracing::warn!("{warning}");
            }
        }
        Ok(source)
    }

    /// The backup that `latest` is built on.
    pub async fn newest_backup(&self, scope: Option<&str>) -> Result<BackupId> {
        let store = required_store(&self.store).await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        Ok(find_backup(&catalogue, scope, &BackupSelector::Latest)?.id)
    }

    async fn open_store(
        &self,
        point: &Point,
        selection: &Selection,
        reach: Reach<'_>,
        context: &Context,
    ) -> Result<Source> {
        let store = self.store.open().await?.ok_or_else(|| {
            BackupError::configuration(
                "no store was specified",
                "Set --store or QUORATE_BACKUP_STORE, or use --from-file, --from-data-dir or --live.",
            )
        })?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        let (given, backup) = (point.cluster_id.as_deref(), point.from_backup.as_ref());
        let cluster_id = self.named.scope(given, backup, &catalogue, &context.connection).await;
        let point = &Point { cluster_id, ..point.clone() };
        let spool = self.spool()?;
        let request = Request {
            store: store.as_ref(),
            keys: &self.store.keys()?,
            scope: point.cluster_id.as_deref(),
            target: &point.target(&catalogue, reach.until)?,
            directory: spool.path(),
            may_mark: true,
        };
        let mut viewed = match reach.query {
            Some(query) => {
                let options =
                    &|base: &Manifest| query.options(point, query.start_in(&catalogue, base));
                let listing = Listing {
                    selection: query.selection,
                    reach: query.reach,
                    stage: query.stage,
                    options,
                };
                open_view(&request, &catalogue, selection, Some(&listing)).await?
            }
            None => open_view(&request, &catalogue, selection, None).await?,
        };
        viewed.warnings.extend(viewed.base.import_warning().map(Into::into));
        let timeline = viewed.base.cluster_id.as_str();
        let warnings = viewed.warnings.iter().map(|warning| warning.render(&context.place));
        let facts = Facts {
            revision: viewed.view.revision(),
            timeline: Some(selector(&viewed.base.cluster_id)),
            backup: Some(viewed.base.id.clone()),
            as_of: Some(viewed.as_of),
            path: None,
            warnings: warnings.collect(),
        };
        Ok(Source {
            facts,
            cluster_id: u64::from_str_radix(cluster_of(&viewed.base.cluster_id), 16).ok(),
            base: Some((viewed.base.snapshot.revision, viewed.base.captured_at())),
            history: viewed.history,
            unread_until: viewed.unread_until,
            shortfall: viewed.shortfall,
            may_be_outdated: viewed.may_be_outdated,
            times: viewed.times,
            scope: Some(scope_of(&catalogue, timeline, point)),
            earlier: reach
                .query
                .and_then(|query| earlier_window(&catalogue, &viewed.base, query.reach)),
            previous_timeline: previous_timeline(&catalogue, timeline),
            before_changes: viewed.before_changes,
            older_backup: older_backup(&catalogue, &viewed.base),
            ..Source::new(View::File(viewed.view), Some(spool))
        })
    }

    async fn open_path(&self, path: &Path, is_data_dir: bool) -> Result<Source> {
        let is_dir = || {
            Ok::<_, BackupError>(path.metadata().map_err(BackupError::io("read", path))?.is_dir())
        };
        if quorate_keyspace::data_dir_of_database(path).is_none() && is_dir()? != is_data_dir {
            let negation = if is_data_dir { "not " } else { "" };
            return Err(BackupError::configuration(
                format!("{} is {negation}a directory", path.display()),
                "Use --from-file for a snapshot, and --from-data-dir for a member's data directory.",
            ));
        }
        let spool = self.spool()?;
        let (original, scratch) = (path.to_owned(), spool.path().to_owned());
        let (view, warnings) = blocking(move || open_verified(&original, &scratch)).await?;
        let mut source =
            Source { cluster_id: view.cluster_id(), ..Source::new(View::File(view), Some(spool)) };
        (source.facts.path, source.facts.warnings) = (Some(path.display().to_string()), warnings);
        Ok(source)
    }
}

impl Source {
    fn new(view: View, spool: Option<Spool>) -> Self {
        Self {
            facts: Facts { revision: view.revision(), ..Facts::default() },
            later: view.clone(),
            view,
            cluster_id: None,
            base: None,
            history: History::default(),
            unread_until: None,
            shortfall: None,
            may_be_outdated: false,
            times: BTreeMap::new(),
            scope: None,
            earlier: None,
            previous_timeline: None,
            older_backup: None,
            before_changes: None,
            opened: Point::default(),
            encryption: EncryptionConfig::default(),
            _spool: spool,
        }
    }

    /// For a restore that has nothing to write. `latest` usually already includes the mistake that is to be undone.
    pub fn reject_latest_after_changes(&self) -> Result<()> {
        let Point { from_backup, revision, .. } = &self.opened;
        if *from_backup != Some(BackupSelector::Latest) || revision.is_some() {
            return Ok(());
        }
        let Some(id) = &self.before_changes else { return Ok(()) };
        Err(BackupError::refused(
            "there is nothing to restore: the selected keys are the same in `latest` and in the cluster",
            format!(
                "`latest` includes every recorded change. To undo one, run `history` with the same keys, and then the command that it prints. \
                 Backup {id} is older than those changes, and also lacks any good writes among them."
            ),
        ))
    }

    pub async fn entries(&self, selection: &Selection) -> Result<Vec<Entry>> {
        let progress = quorate_keyspace::Progress::labelled("reading keys");
        Ok(self.view.entries(selection, &progress).await?)
    }
}

/// A plain snapshot is read in place. Any other file is unpacked into `scratch` first.
fn open_verified(path: &Path, scratch: &Path) -> Result<(FileView, Vec<String>)> {
    let _progress = Progress::work("opening");
    let mut warnings = Vec::new();
    let view = match FileView::open(path, scratch) {
        Err(quorate_keyspace::Error::File(_)) if path.is_file() => {
            let unpacked = scratch.join("unpacked.db");
            if unpack(path, &unpacked)?.is_bare_database {
                warnings.push(FileView::BARE_DATABASE.to_owned());
            }
            FileView::open_file(&unpacked)?
        }
        view => view?,
    };
    view.verify()?;
    warnings.extend_from_slice(view.warnings());
    Ok((view, warnings))
}
