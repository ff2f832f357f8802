//! Runs each query about backups or an earlier state (a backup or file that is open for browsing) in a cancellable
//! task. Owns the open files and the planned restores.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_client::{Client, Config};
use quorate_cluster::backups::{BackupReader, BackupStore, ReadError, StateChoice};
use quorate_files::private_temp_dir;
use quorate_host::installation::api_server_encryption_file;
use quorate_keyspace::restore::{Journal, Plan, Safeguards};
use quorate_keyspace::{LiveView, View};
use quorate_kubernetes::EncryptionConfig;
use quorate_observe::ClusterId;
use quorate_observe::agent_json::Fetched;
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::PlannedWrites;
use super::export;
use super::index::Index;
use super::leftovers::Leftovers;
use super::restore::Steps;
use crate::app::Message;
use crate::past::{Agent, Export, Impact, PastQuery, PastReply, PastState, Restore, Source};
use crate::query::{Reply, Response};
use crate::style::{bytes, printable};
use crate::workers::source::SCAN_TIMEOUT;
use crate::workers::tasks::{REPORT_EVERY, Replier, Tasks};

/// An open file or a planned restore, which one query creates and later queries use.
enum Resource {
    Index(Arc<Index>),
    Writes(Box<PlannedWrites>),
}

/// Resources by the ID of the query that made them. An empty slot is added before the task starts, and `forget` removes
/// it. `fill_slot` never adds one, so a task that finishes just as it is cancelled leaves nothing behind.
#[derive(Clone, Default)]
struct Resources(Arc<Mutex<HashMap<u64, Option<Resource>>>>);

impl Resources {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Option<Resource>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fill_slot(&self, query_id: u64, resource: Resource) {
        if let Some(slot) = self.lock().get_mut(&query_id) {
            *slot = Some(resource);
        }
    }

    fn index(&self, query_id: u64) -> Result<Arc<Index>, String> {
        match self.lock().get(&query_id) {
            Some(Some(Resource::Index(index))) => Ok(Arc::clone(index)),
            _ => Err("the earlier state has been closed".into()),
        }
    }
}

/// Dropping the worker cancels its tasks and closes its files.
pub struct PastWorker {
    /// `None` if only a file is browsed.
    config: Option<Config>,
    reader: Arc<dyn BackupReader>,
    answers: mpsc::Sender<Message>,
    tasks: Tasks,
    resources: Resources,
}

impl PastWorker {
    pub fn new(
        config: Option<Config>,
        reader: Arc<dyn BackupReader>,
        answers: mpsc::Sender<Message>,
    ) -> Self {
        Self { config, reader, answers, tasks: Tasks::default(), resources: Resources::default() }
    }

    /// Starts a query. Does not block.
    pub fn ask(&mut self, query_id: u64, query: PastQuery, endpoints: Vec<String>) {
        if matches!(
            query,
            PastQuery::Fetch { .. } | PastQuery::OpenFile(_) | PastQuery::Plan { .. }
        ) {
            self.resources.lock().insert(query_id, None);
        }
        let task = Task {
            config: self.config.clone().map(|config| Config { endpoints, ..config }),
            reader: Arc::clone(&self.reader),
            resources: self.resources.clone(),
            replier: Replier { query_id, answers: self.answers.clone() },
        };
        self.tasks.spawn(query_id, async move {
            let reply = Box::pin(task.answer(query)).await;
            task.replier.send(reply).await;
        });
    }

    /// Cancels a query, and releases the file or the plan that it made.
    pub fn forget(&mut self, query_id: u64) {
        self.tasks.cancel(query_id);
        if let Some(Some(resource)) = self.resources.lock().remove(&query_id) {
            // Closing a large deleted file waits for the disk.
            tokio::task::spawn_blocking(move || drop(resource));
        }
    }

    /// Takes the writes that a query has planned, to execute them.
    pub fn take_writes(&mut self, query_id: u64) -> Option<PlannedWrites> {
        match self.resources.lock().remove(&query_id)?? {
            Resource::Writes(writes) => Some(*writes),
            Resource::Index(_) => None,
        }
    }
}

struct Task {
    config: Option<Config>,
    reader: Arc<dyn BackupReader>,
    resources: Resources,
    replier: Replier,
}

impl Task {
    async fn answer(&self, query: PastQuery) -> Response {
        let reply = match query {
            PastQuery::ListBackups(agent) => match self.store(&agent)?.list().await {
                Ok(backups) => PastReply::Backups(Arc::new(backups)),
                Err(error) => store_failure(error)?,
            },
            PastQuery::Fetch { agent, state } => self.fetch(agent, &state).await?,
            PastQuery::OpenFile(path) => {
                let index = Index::open(&path, scratch()?, &self.replier).await?;
                let path = absolute(&path)?;
                let source = match index.file.cluster_id() {
                    cluster if index.file.is_key_file() => {
                        Source::KeyFile(path, cluster.map(ClusterId))
                    }
                    Some(cluster) => Source::Directory(path, ClusterId(cluster)),
                    None => Source::File(path),
                };
                self.register_index(index, source, &[])
            }
            PastQuery::Read { state: opened_by, query } => {
                return self.resources.index(opened_by)?.answer(query, &self.replier).await;
            }
            PastQuery::Compare { state: opened_by, prefix } => {
                let (index, client) = (self.resources.index(opened_by)?, self.connect().await?);
                let client = client.with_timeout(Some(SCAN_TIMEOUT));
                let progress = self.replier.scan("reading the live cluster");
                PastReply::Compared(Arc::new(index.compare(prefix, &client, &progress).await?))
            }
            PastQuery::Export(export) => PastReply::Exported(self.export(&export).await?),
            PastQuery::Plan { restore, undo_file, safeguards } => {
                let (writes, impact) =
                    self.plan(&restore, absolute(&undo_file)?, safeguards).await?;
                self.resources.fill_slot(self.replier.query_id, Resource::Writes(Box::new(writes)));
                PastReply::Planned(Box::new(impact))
            }
        };
        Ok(Reply::Past(reply))
    }

    async fn connect(&self) -> Result<Client, String> {
        let config = self.config.clone().ok_or("no cluster is connected")?;
        Client::connect(config).await.map_err(|error| error.message())
    }

    async fn export(&self, export: &Export) -> Result<String, String> {
        let progress = self.replier.scan("exporting");
        let view = if let Some(opened_by) = export.state {
            self.resources.index(opened_by)?.view()
        } else {
            let config = self.config.clone().ok_or("no cluster is connected")?;
            let config = Config { receive_limit_bytes: export::PAGE_BYTES_MAX, ..config };
            let client = Client::connect(config).await.map_err(|error| error.message())?;
            let client = client.with_timeout(Some(SCAN_TIMEOUT));
            let live = LiveView::pin(&client, &export.selection.to_selection()).await;
            View::Live(live.map_err(|error| error.with_hint())?)
        };
        export::run(export, &view, &progress).await
    }

    fn store(&self, agent: &Agent) -> Result<BackupStore, String> {
        let store = BackupStore::of(&agent.backup_command(), &self.reader);
        store.ok_or_else(|| ReadError::NoStore.to_string())
    }

    async fn fetch(&self, agent: Agent, state: &StateChoice) -> Result<PastReply, String> {
        let store = self.store(&agent)?;
        let scratch = scratch()?;
        let file = scratch.path().join("snapshot.db");
        // A child process reports no progress, so the size of the files stands in for it.
        let report_size = async {
            loop {
                tokio::time::sleep(REPORT_EVERY).await;
                self.replier.phase(match bytes_under(scratch.path()) {
                    0 => "reading the store".to_owned(),
                    size => format!("downloading and verifying: {} on disk", bytes(size)),
                });
            }
        };
        let fetched = tokio::select! {
            fetched = store.fetch(state, &file) => fetched,
            never = report_size => never,
        };
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(error) => return store_failure(error),
        };
        let index = Index::open(&file, scratch, &self.replier).await?;
        let Fetched { id: backup, timeline, as_of, may_be_outdated, warnings, .. } = fetched;
        let source =
            Source::Store { agent: Box::new(agent), backup, timeline, as_of, may_be_outdated };
        Ok(self.register_index(index, source, &warnings))
    }

    fn register_index(&self, index: Index, source: Source, warnings: &[String]) -> PastReply {
        let (query_id, revision) = (self.replier.query_id, index.file.revision());
        let warnings = warnings.iter().chain(index.file.warnings());
        let warnings = warnings.map(|warning| printable(warning.as_bytes())).collect();
        self.resources.fill_slot(query_id, Resource::Index(Arc::new(index)));
        PastReply::Opened(Box::new(PastState { query_id, source, revision, warnings }))
    }

    async fn plan(
        &self,
        restore: &Restore,
        undo_file: PathBuf,
        mut safeguards: Safeguards,
    ) -> Result<(PlannedWrites, Impact), String> {
        let (client, progress) = (self.connect().await?, self.replier.scan("reading keys"));
        // The dashboard may have been given an older file, to display an earlier state.
        if let Some(path) = api_server_encryption_file(&client.endpoints())
            && let Ok(current) = EncryptionConfig::load(Some(path.as_path()))
        {
            safeguards.encryption = current;
        }
        let new = |plan: Plan| Steps::New { plan: Box::new(plan), undo_file };
        let scratch = &std::env::temp_dir();
        let steps = match restore {
            Restore::Keys(restore) => {
                let source = self.resources.index(restore.from.query_id)?.view();
                let source = source.at(restore.revision).map_err(|error| error.with_hint())?;
                let selection = restore.selection.to_selection();
                Plan::new(&source, &client, &selection, restore.options(), scratch, &progress)
                    .await
                    .map(new)
            }
            Restore::Transfer(keys) => {
                let selection = keys.selection.to_selection();
                Plan::transfer(&keys.transfer, &client, &selection, scratch, &progress)
                    .await
                    .map(new)
            }
            Restore::Undo(file) => {
                let undone = Journal::open(file).map_err(|error| error.with_hint())?;
                Plan::undo(undone, &client, scratch, &progress).await.map(new)
            }
            Restore::Resume(file) => Journal::open(&absolute(file)?).map(Steps::Saved),
        };
        let mut steps = steps.map_err(|error| error.with_hint())?;
        let mut impact = Box::pin(steps.review(&client, &safeguards))
            .await
            .map_err(|error| error.with_hint())?;
        if let Restore::Transfer(keys) = restore {
            steps.describe_transfer(keys, &client, &mut impact).await;
        }
        let leftovers = Leftovers::of(restore, &steps, &impact);
        let verb = if let Restore::Transfer(keys) = restore { keys.past_tense() } else { "wrote" };
        Ok((PlannedWrites { steps, safeguards, verb, leftovers }, impact))
    }
}

fn store_failure(error: ReadError) -> Result<PastReply, String> {
    let text = error.to_string();
    let text = Vec::from_iter(text.lines().map(|line| printable(line.as_bytes()))).join("\n");
    match error {
        ReadError::Failed(_) => Err(text),
        _ => Ok(PastReply::NoStore(text)),
    }
}

/// A private directory for a downloaded snapshot or the export of a stopped member.
fn scratch() -> Result<TempDir, String> {
    private_temp_dir("quorate-tui-", &std::env::temp_dir()).map_err(|error| {
        format!("cannot create a temporary directory: {error}. Set TMPDIR to a writable one.")
    })
}

fn bytes_under(dir: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_under(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}

fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|error| format!("invalid file name: {error}"))
}
