//! Reads backup stores inside the dashboard's process, with the code of `list`, `fetch` and `check`.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{FromArgMatches, Subcommand};
use quorate_advice::{Place, QUORATE, Scratch};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::resolve::Purpose;
use quorate_cluster::backups::{BackupReader, ReadError, Reading, StateChoice};
use quorate_context::Context;
use quorate_context::connection::Connection;
use quorate_input::environment::Environment;
use quorate_observe::ClusterId;
use quorate_observe::agent_json::{Backups, Checked, Fetched};
use tokio::sync::oneshot;
use tracing::Dispatch;

use super::check::HealthFlags;
use super::command::Command;
use super::help::with_settings;
use super::parse::lacks_store;
use super::place::flags_to_repeat;
use super::selection::StateFlags;
use super::service_store::{Notes, merge_service};
use super::settings::{Settings, top_level};
use super::{fetch, list, print};

/// As much as the main thread has, which runs the same code for the commands.
const STACK_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub struct StoreReader {
    context: Context,
}

impl StoreReader {
    /// Reads the backups of the cluster that `context` leads to.
    pub fn for_cluster(context: &Context) -> Arc<dyn BackupReader> {
        Arc::new(Self { context: context.clone() })
    }

    /// Runs `work` on a dedicated thread. It reads files and decrypts without yielding, which would delay the caller's tasks.
    fn read<T: Send + 'static>(
        &self,
        words: Vec<String>,
        work: impl AsyncFnOnce(HealthFlags, &Place) -> Result<T, BackupError> + Send + 'static,
    ) -> Reading<T> {
        let context = self.context.clone();
        let (mut sender, receiver) = oneshot::channel();
        let run = move || {
            silence_this_thread();
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = match runtime.enable_all().on_thread_start(silence_this_thread).build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(sender.send(Err(no_thread(error)))),
            };
            runtime.block_on(async {
                let result = tokio::select! {
                    result = Box::pin(with_store(&words, context, work)) => result,
                    () = sender.closed() => return,
                };
                _ = sender.send(result);
            });
        };
        Box::pin(async move {
            let thread = std::thread::Builder::new().name("backup-reader".into());
            thread.stack_size(STACK_BYTES).spawn(run).map_err(no_thread)?;
            receiver
                .await
                .map_err(|_| ReadError::Failed("reading the store has panicked".into()))?
        })
    }
}

async fn with_store<T>(
    words: &[String],
    context: Context,
    work: impl AsyncFnOnce(HealthFlags, &Place) -> Result<T, BackupError>,
) -> Result<T, ReadError> {
    let store = store_of(words, &context)
        .await
        .map_err(|error| ReadError::InvalidSettings(error.explain().render(&context.place)))?;
    let (flags, place) = store.ok_or(ReadError::NoStore)?;
    work(flags, &place).await.map_err(|error| print::rejected(&error, &place).into())
}

/// Merges a store's flags, as they are typed, with the settings that `check` would get. The commands in a hint must be written
/// for the returned place. `None` if neither the flags, the variables nor the service name a store for the cluster of `context`.
///
/// It adopts nothing: the service's variables stay in the result, so its keys cannot reach the next store.
async fn store_of(
    words: &[String],
    context: &Context,
) -> Result<Option<(HealthFlags, Place)>, BackupError> {
    let tree =
        Command::augment_subcommands(clap::Command::new(QUORATE)).mut_subcommands(with_settings);
    let line = [QUORATE, "backup", "check"].into_iter().chain(words.iter().map(String::as_str));
    let line = Vec::from_iter(line.map(OsString::from));
    let Some(mut settings) = Settings::of_caller(&tree, &line)? else { return Ok(None) };
    let mut place = context.place.clone();
    place.flags = flags_to_repeat(&settings, &Connection::default(), &place, Scratch::SpoolDir);

    settings.add_config_file(&tree)?;
    let sources = context.connection.sources().clone();
    let (_, variables) =
        merge_service(&tree, &mut settings, sources, &context.ui, Notes::Hidden).await?;
    let matches = match settings.parse(tree) {
        Err(error) if lacks_store(&error) => return Ok(None),
        matches => matches.map_err(invalid)?,
    };
    let mut flags =
        HealthFlags::from_arg_matches(top_level(top_level(&matches))).map_err(invalid)?;
    flags.store.set_environment(Environment::with(variables));
    Ok(Some((flags, place)))
}

/// Leaves out the usage of a command that nobody has typed.
fn invalid(error: clap::Error) -> BackupError {
    let text = error.to_string();
    let what = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    BackupError::configuration(what.trim(), "Correct the store's URL or flags.")
}

/// The dashboard owns the terminal.
fn silence_this_thread() {
    // The guard would restore the process's logger.
    std::mem::forget(tracing::dispatcher::set_default(&Dispatch::none()));
}

fn no_thread(error: io::Error) -> ReadError {
    ReadError::Failed(format!("cannot start a thread: {error}"))
}

impl BackupReader for StoreReader {
    fn list(&self, store: Vec<String>) -> Reading<Backups> {
        let reading = self.read(store, async |flags: HealthFlags, _: &Place| {
            let store = flags.store.open().await?;
            let catalogue = Catalogue::read(store.as_ref()).await?;
            Ok(summary(&list::listing(&store, &catalogue, None).await))
        });
        Box::pin(async { reading.await? })
    }

    fn fetch(&self, store: Vec<String>, state: StateChoice, file: PathBuf) -> Reading<Fetched> {
        let state = match StateFlags::of_choice(state) {
            Ok(state) => state,
            Err(text) => return Box::pin(async { Err(ReadError::Failed(text)) }),
        };
        self.read(store, async move |flags: HealthFlags, place: &Place| {
            let store = flags.store.open().await?;
            let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
            let spool = fetch::spool_beside(&file)?;
            let keys = flags.store.keys()?;
            let target = (spool.path(), Purpose::SnapshotFile);
            match state.build(store.as_ref(), &catalogue, &keys, target).await? {
                (_, Some(objection)) => Err(objection),
                (built, None) => fetch::save(&built, &file, place),
            }
        })
    }

    fn check(&self, store: Vec<String>, cluster: Option<ClusterId>) -> Reading<Option<Checked>> {
        self.read(store, async move |mut flags: HealthFlags, place: &Place| {
            flags.cluster_id = cluster.map(|id| id.to_string());
            flags.verdict(place).await
        })
    }
}

/// Keeps the fields that the dashboard uses. It goes through JSON, so that the result equals that of an agent elsewhere.
fn summary(listing: &list::FullListing) -> Result<Backups, ReadError> {
    let summary = serde_json::to_vec(listing).and_then(|json| serde_json::from_slice(&json));
    summary.map_err(|error| ReadError::Failed(format!("cannot read the list of backups: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_and_errors_are_typed() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = || vec![format!("--store={}", directory.path().display())];
        let reader = StoreReader::for_cluster(&Context::default());

        assert!(reader.list(store()).await.expect("a listing").backups.is_empty());
        assert!(reader.check(store(), None).await.expect("a verdict").is_none());
        let latest = StateChoice { backup: Some("latest".into()), ..StateChoice::default() };
        let fetched = reader.fetch(store(), latest, directory.path().join("snapshot.db")).await;
        assert!(matches!(fetched, Err(ReadError::Failed(_))));

        let invalid = reader.list(vec!["--store=ftp://host/path".into()]).await;
        assert!(
            matches!(&invalid, Err(ReadError::InvalidSettings(text)) if !text.contains("Usage"))
        );
    }
}
