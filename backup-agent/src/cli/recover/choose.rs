//! Chooses the recovery source: compares survivors and backups, recommends one, and asks the operator.

use std::path::{Path, PathBuf};

use jiff::Timestamp;

use super::command::{RecoverCommand, strip_member_suffix};
use super::request::absolute;
use crate::backup::import::ExternalSnapshot;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::cli::flags::Output;
use crate::cli::print;
use crate::cli::prompt::{ask, is_interactive};
use crate::error::{AgentError, Result};
use crate::format::backup_id::BackupId;
use crate::recover::{
    BackupFacts, Comparison, Inventory, Origin, RecordedFacts, RecoverRequest, Source,
    SourceRequest, Trust, Unreadable, Values, age, read_survivor, recorded_at,
};
use crate::resolve::find_backup;
use crate::store::SnapshotStore;
use crate::system::spool::Spool;

/// The maximum number of sources shown. A store may have thousands of backups.
const SHOWN_MAX: usize = 12;
/// The default answer, which selects no further data directory.
const NONE: &str = "none";

pub struct ChosenSource {
    pub origin: Origin,
    /// The highest revision that another source may have, if that is newer than this source. Otherwise 0.
    pub known_revision: i64,
}

impl RecoverCommand {
    /// Takes the source from an earlier run, from the flags, or from the operator's answer.
    pub(super) async fn choose(
        &mut self,
        store: Option<&dyn SnapshotStore>,
        resumed: Option<&RecoverRequest>,
        output: Output,
    ) -> Result<(ChosenSource, Option<Comparison>)> {
        if let Some(resumed) = resumed {
            let purpose = if self.undo { "rolling it back" } else { "resuming it" };
            eprintln!("Found a recovery in {}: {purpose}.", self.work_dir.display());
            return Ok((self.resumed_source(resumed)?, None));
        }
        if let Some(path) = &self.from_file {
            return Ok((file_source(path).await?, None));
        }
        let is_asked = is_interactive() && !self.yes;
        let is_named = !self.from_data_dir.is_empty() || self.from_backup.is_some();
        if !is_named {
            if !is_asked {
                return Err(AgentError::configuration(
                    "no recovery source was specified",
                    "Pass --from-data-dir DIR, --from-backup ID or --from-file FILE.",
                ));
            }
            self.ask_for_survivors()?;
        }
        let compared = self.compare(store).await?;
        let named = match (is_named, compared.sources.as_slice()) {
            (true, _) => self.named(&compared)?,
            (false, [only]) => Some(only),
            (false, _) => None,
        };
        let mut text = comparison_text(&compared);
        if let Some(named) = named.filter(|named| **named != compared.sources[0]) {
            text.push_str(&format!("Selected by your flags: {named}.\n"));
        }
        let is_passed_over = self.from_data_dir.len() == 1 && compared.sources[0].log_end.is_none();
        if named.is_none() && !is_asked && is_passed_over {
            text.push_str(
                "Selected: 1. To use the data directory even though it has less data, add --no-store.\n",
            );
        }
        match output {
            Output::Table => print!("{text}"),
            // The operator must see this, but standard output is reserved for the JSON document.
            Output::Json if named.is_none() && is_asked => eprint!("{text}"),
            Output::Json => {}
        }
        let source = match named {
            Some(source) => source,
            None if is_asked => ask_which(&compared)?,
            None => &compared.sources[0],
        };
        let (origin, known_revision) = (source.origin.clone(), compared.beyond(source));
        Ok((ChosenSource { origin, known_revision }, Some(compared)))
    }

    /// The source of an earlier run. The flags may name the same source again, but the journal rejects a different one.
    fn resumed_source(&mut self, resumed: &RecoverRequest) -> Result<ChosenSource> {
        let given =
            self.from_data_dir.iter().map(|path| absolute(path)).collect::<Result<Vec<_>>>()?;
        let file = self.from_file.as_deref().map(absolute).transpose()?;
        let origin = match (&resumed.source, &self.from_backup) {
            (SourceRequest::File { path, manifest }, None)
                if given.is_empty() && file.as_ref().is_none_or(|file| file == path) =>
            {
                Origin::File { path: path.clone(), manifest: manifest.clone() }
            }
            _ if file.is_some() => return Err(self.another_source()),
            (SourceRequest::DataDir { path, wal_dir, tail, .. }, None) => {
                if given.is_empty() {
                    self.tail = *tail;
                }
                let is_same = given.is_empty() || given.contains(path);
                let path = if is_same { path.clone() } else { given[0].clone() };
                Origin::DataDir { path, wal_dir: wal_dir.clone() }
            }
            (_, Some(BackupSelector::Id(id))) if !is_resumed_backup(resumed, id) => {
                Origin::Backup { id: id.to_string() }
            }
            (SourceRequest::Backup { id, until_revision, .. }, _) if given.is_empty() => {
                match *until_revision {
                    Some(revision) => Origin::Recorded { id: id.clone(), revision },
                    None => Origin::Backup { id: id.clone() },
                }
            }
            _ => return Err(self.another_source()),
        };
        Ok(ChosenSource { origin, known_revision: resumed.known_revision })
    }

    fn another_source(&self) -> AgentError {
        AgentError::refused(
            format!("the recovery in {} has another source", self.work_dir.display()),
            "Omit the source to resume it, add --undo to roll it back, or use another --work-dir.",
        )
    }

    fn ask_for_survivors(&mut self) -> Result<()> {
        eprintln!("Enter the available sources. They will be compared before anything is changed.");
        loop {
            let question = match self.from_data_dir.len() {
                0 => "Data directory of a stopped surviving member",
                _ => "Another data directory",
            };
            let answer = ask(question, Some(NONE))?;
            if answer == NONE {
                return Ok(());
            }
            match Path::new(&answer).is_dir() {
                true => {
                    let mut path = answer.into();
                    strip_member_suffix(&mut path);
                    self.from_data_dir.push(path);
                }
                false => eprintln!("{answer:?} is not a directory."),
            }
        }
    }

    /// Reads and ranks all available sources.
    async fn compare(&self, store: Option<&dyn SnapshotStore>) -> Result<Comparison> {
        let (mut sources, unreadable) = self.survivors().await?;
        let clusters: Vec<_> = sources.iter().map(|source| source.cluster_id.clone()).collect();
        if let Some(other) = clusters.iter().find(|cluster| **cluster != clusters[0]) {
            return Err(AgentError::refused(
                format!("the data directories belong to two clusters, {} and {other}", clusters[0]),
                "Specify data directories of a single cluster.",
            ));
        }
        if let Some(store) = store {
            match self.stored_sources(store, &sources, true).await {
                Ok(stored) => sources.extend(stored),
                Err(error @ AgentError::Refused { .. }) => return Err(error),
                // A store error must not block recovery from a survivor.
                Err(error) if !clusters.is_empty() => {
                    tracing::warn!(%error, "the store's backups are not compared");
                }
                Err(error) => return Err(error),
            }
        }
        if sources.is_empty() {
            return Err(AgentError::refused(
                "there is nothing to recover from",
                "Specify a survivor's data directory with --from-data-dir, or a backup store with --store.",
            ));
        }
        Ok(Comparison::of(sources, unreadable))
    }

    /// Reads every given data directory. If there are several, unreadable ones are reported and skipped.
    async fn survivors(&self) -> Result<(Vec<Source>, Vec<Unreadable>)> {
        let (dirs, wal_dirs) = (&self.from_data_dir, &self.from_wal_dir);
        if !wal_dirs.is_empty() && wal_dirs.len() != dirs.len() {
            return Err(AgentError::configuration(
                format!("got {} --from-data-dir but {} --from-wal-dir", dirs.len(), wal_dirs.len()),
                "Pass one --from-wal-dir for each --from-data-dir, in the same order.",
            ));
        }
        let (mut sources, mut unreadable, mut corrupt) = (Vec::new(), Vec::new(), Vec::new());
        for (index, path) in dirs.iter().enumerate() {
            let wal_dir = wal_dirs.get(index).map(PathBuf::as_path);
            match read_survivor(path, wal_dir, Values::Verify).await {
                Ok(facts) => {
                    corrupt.extend(facts.corrupt_members.clone());
                    sources.push((Source::survivor(path, wal_dir, &facts), facts.member_id));
                }
                Err(error) if dirs.len() == 1 => return Err(error),
                Err(error) => {
                    let (path, reason) = (path.clone(), error.to_string());
                    unreadable.push(Unreadable { path, reason });
                }
            }
        }
        let rated = sources.into_iter().map(|(source, id)| match corrupt.contains(&id) {
            true => Source { trust: Trust::Contradicted, ..source },
            false => source,
        });
        Ok((rated.collect(), unreadable))
    }

    /// The source that the flags name, if they name one.
    pub(super) fn named<'a>(&self, compared: &'a Comparison) -> Result<Option<&'a Source>> {
        let is_stored = |source: &&Source| source.log_end.is_none();
        match &self.from_backup {
            // The sources are already ranked, so `latest` is the first one that is not a survivor.
            Some(BackupSelector::Latest) => Ok(compared.sources.iter().find(is_stored)),
            Some(BackupSelector::Id(id)) => {
                let origin = Origin::Backup { id: id.to_string() };
                let found = compared.sources.iter().find(|source| source.origin == origin);
                found
                    .map(Some)
                    .ok_or_else(|| AgentError::NotFound { what: format!("backup {id} not found") })
            }
            None => Ok(None),
        }
    }

    /// Reads what the plan needs to know of the source.
    pub(super) async fn take_inventory(
        &self,
        store: Option<&dyn SnapshotStore>,
        chosen: &ChosenSource,
    ) -> Result<Inventory> {
        let (id, until_revision) = match &chosen.origin {
            Origin::DataDir { path, wal_dir } => {
                let survivor = read_survivor(path, wal_dir.as_deref(), Values::Ignore).await?;
                return Ok(Inventory::Survivor(Box::new(survivor)));
            }
            Origin::File { manifest, .. } => {
                let age_seconds =
                    Timestamp::now().duration_since(manifest.started_at).as_secs().max(0);
                let facts =
                    BackupFacts { manifest: (**manifest).clone(), recorded: None, age_seconds };
                return Ok(Inventory::Backup(Box::new(facts)));
            }
            Origin::Backup { id } => (id, None),
            Origin::Recorded { id, revision } => (id, Some(*revision)),
        };
        let Some(store) = store else {
            return Err(AgentError::configuration("no store was specified", "Pass --store."));
        };
        let catalogue = Catalogue::read(store).await?;
        let manifest = find_backup(&catalogue, None, &BackupSelector::Id(id.parse()?))?;
        let recorded = until_revision.map(|revision| {
            let until = recorded_at(&catalogue, &manifest.cluster_id, revision);
            RecordedFacts { revision, until: until.unwrap_or(manifest.started_at) }
        });
        let mut facts = BackupFacts { manifest, recorded, age_seconds: 0 };
        facts.age_seconds = Timestamp::now().duration_since(facts.as_of()).as_secs();
        Ok(Inventory::Backup(Box::new(facts)))
    }
}

/// A file is not compared with the store's backups, because nothing proves that they belong to the same cluster.
pub(super) async fn file_source(path: &Path) -> Result<ChosenSource> {
    let spool = Spool::open(&std::env::temp_dir())?;
    let snapshot = Box::pin(ExternalSnapshot::open(path, spool.path(), None)).await?;
    let origin = Origin::File { path: absolute(path)?, manifest: Box::new(snapshot.manifest) };
    Ok(ChosenSource { origin, known_revision: 0 })
}

fn is_resumed_backup(resumed: &RecoverRequest, requested: &BackupId) -> bool {
    matches!(&resumed.source, SourceRequest::Backup { id, .. } if id == requested.as_str())
}

fn ask_which(compared: &Comparison) -> Result<&Source> {
    loop {
        let answer = ask("Source (a number or a backup ID)", Some("1"))?;
        let number = answer.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        let by_id =
            |source: &&Source| matches!(&source.origin, Origin::Backup { id } if *id == answer);
        let found = match number {
            Some(index) => compared.sources.get(index),
            None => compared.sources.iter().find(by_id),
        };
        match found {
            Some(source) => return Ok(source),
            None => eprintln!("{answer:?} is not in the list."),
        }
    }
}

/// The sources as a table, the recommendation, and what cannot be read.
pub(super) fn comparison_text(compared: &Comparison) -> String {
    let now = Timestamp::now();
    let row = |(index, source): (usize, &Source)| {
        let revision = match source.revision_max - source.revision {
            0 => source.revision.to_string(),
            _ => format!("{} to {}", source.revision, source.revision_max),
        };
        [
            (index + 1).to_string(),
            source.to_string(),
            revision,
            source.as_of.map_or_else(|| "unknown".to_owned(), |at| age(at, now)),
            source.trust.to_string(),
            compared.loss(source, now),
        ]
    };
    let shown: Vec<_> = compared.sources.iter().enumerate().take(SHOWN_MAX).map(row).collect();
    let header = ["", "SOURCE", "REVISION", "AGE", "CONTENT", "WOULD BE LOST"];
    let mut text = print::table_text(header, &shown);
    if compared.sources.len() > SHOWN_MAX {
        let n_more = compared.sources.len() - SHOWN_MAX;
        text.push_str(&format!("and {n_more} more backups: `list` shows them\n"));
    }
    for Unreadable { path, reason } in &compared.unreadable {
        text.push_str(&format!("cannot be used: {}: {reason}\n", path.display()));
    }
    text.push_str(&format!("Recommended: source 1, because {}.\n", compared.reason));
    text
}
