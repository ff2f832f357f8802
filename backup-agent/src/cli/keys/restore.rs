//! `restore-keys`: writes keys from an earlier state into the live cluster. It also resumes and undoes such a restore.
//!
//! Before the first write, the plan is saved with the old and new values in an undo file (`Journal`). A review of the plan
//! yields warnings, and blockers that stop the restore. `document` is the JSON output, which each stage adds to.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::error::{BackupError, Result};
use quorate_client::Client;
use quorate_context::{Context, Output, Ui};
use quorate_keyspace::json::is_saved_deletion;
use quorate_keyspace::restore::{self, Action, Journal, LeasePolicy, Options, Plan, Safeguards};
use quorate_keyspace::{ChangeKind, Progress, Selection};
use serde_json::{Value, json};

use super::api_server;
use super::argument::KeyArgument;
use super::controllers::Restart;
use super::display::count_keys;
use super::recent::Search;
use super::restore_report::{
    enforce_review, finish_unchanged, outcome_json, plan_json, print_outcome, print_plan,
};
use super::source::{Point, Reach, Source, SourceFlags};
use super::undo::{Keys, undo_file_name};
use crate::cli::plugin::Plugin;
use crate::cli::scope::NamedCluster;

/// The arguments that describe a new restore, and so conflict with `--resume` and `--undo`.
const NEW_RESTORE: [&str; 9] = [
    "namespace",
    "prefix",
    "all_keys",
    "overwrite",
    "delete_extra",
    "leases",
    "deleted_until",
    "origin",
    "revision",
];

#[derive(Args, Debug)]
#[command(mut_arg("encryption_config", |config| config.help("The EncryptionConfiguration that the Kubernetes API server uses NOW, never an older one")))]
#[command(mut_arg("live", |live| live.help("The live cluster's history, at --revision. It reaches back to the last compaction")))]
pub struct RestoreKeysCommand {
    #[command(flatten)]
    keys: KeyArgument,
    /// Select every key, instead of a prefix
    #[arg(long, conflicts_with_all = ["prefix", "namespace"])]
    all_keys: bool,
    /// Select only the keys that were deleted after --revision, up to and including this revision
    #[arg(long, value_name = "N", requires = "revision", conflicts_with_all = ["overwrite", "delete_extra"])]
    deleted_until: Option<i64>,
    /// Also revert keys whose value has changed
    #[arg(long)]
    overwrite: bool,
    /// Also delete selected keys that do not exist in the earlier state
    #[arg(long)]
    delete_extra: bool,
    /// What to do with keys that had a lease [default: skip, or keep for a deleted-*.json file]
    #[arg(long, value_enum)]
    leases: Option<LeasePolicy>,
    /// Allow a backup of one cluster to be restored into another
    #[arg(long)]
    allow_other_cluster: bool,
    /// State that kube-controller-manager was restarted or stopped after the deletion, if the cluster does not show it
    #[arg(long)]
    controllers_restarted: bool,
    /// Fail if a restored key is deleted again within this time [default: 15 for Kubernetes objects, otherwise 0]
    #[arg(long, value_name = "SECONDS")]
    watch_seconds: Option<u32>,
    /// Show the plan with all its keys, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Where to save the plan with the old and new values [default: restore-keys-TIME-RANDOM.undo]
    #[arg(long, value_name = "FILE")]
    undo_file: Option<PathBuf>,
    /// Finish the interrupted restore that saved this undo file
    #[arg(long, value_name = "FILE", conflicts_with_all = NEW_RESTORE, conflicts_with_all = ["undo", "undo_file"])]
    resume: Option<PathBuf>,
    /// Revert the restore that saved this undo file, except for keys that have changed since
    #[arg(long, value_name = "FILE", conflicts_with_all = NEW_RESTORE)]
    undo: Option<PathBuf>,
    #[command(flatten)]
    source: SourceFlags,
}

/// A confirmed plan.
struct Work {
    journal: Journal,
    restart: Option<Restart>,
    document: Value,
}

impl RestoreKeysCommand {
    pub(super) fn new(keys: KeyArgument, overwrite: bool, source: SourceFlags) -> Self {
        Self {
            keys,
            all_keys: false,
            deleted_until: None,
            overwrite,
            delete_extra: false,
            leases: None,
            allow_other_cluster: false,
            controllers_restarted: false,
            watch_seconds: None,
            dry_run: false,
            yes: false,
            undo_file: None,
            resume: None,
            undo: None,
            source,
        }
    }

    pub async fn run(mut self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        self.source.named =
            if self.allow_other_cluster { NamedCluster::Ignored } else { NamedCluster::Preferred };
        let is_new = self.resume.is_none() && self.undo.is_none();
        if self.source.point.from_file.as_deref().is_some_and(is_saved_deletion) {
            // The file has exactly what one deletion removed, so all of it comes back by default.
            self.all_keys |= self.keys.prefix.is_none();
            self.leases = self.leases.or(Some(LeasePolicy::Keep));
        }
        if is_new {
            // Unlike the parser's error for a missing prefix, this one names --all-keys.
            self.selection()?;
        }
        let may_ask = !self.yes && !ui.is_json() && ui.is_interactive();
        if is_new && may_ask && !self.source.point.is_specified() {
            Box::pin(self.choose_change(context)).await?;
        }
        Box::pin(self.restore(context)).await
    }

    /// Completes the arguments with those that undo the change which the operator picks.
    async fn choose_change(&mut self, context: &Context) -> Result<()> {
        let selection = &self.selection()?;
        let namespace = self.keys.namespace.namespace();
        let has_prefix = self.keys.prefix.is_some();
        let search = Search { flags: &self.source, selection, namespace, has_prefix, context };
        let undo = search.choose().await?;
        self.source.point = undo.point;
        match undo.keys {
            Keys::Selected => {}
            Keys::One(key, kind) => {
                self.keys.narrow(&key, true);
                self.overwrite |= kind == ChangeKind::Changed;
            }
            Keys::DeletedUntil(prefix, last) => {
                self.keys.narrow(&prefix, false);
                self.deleted_until = Some(last);
            }
        }
        Ok(())
    }

    fn selection(&self) -> Result<Selection> {
        let selection = self.keys.selection()?;
        // An unset shell variable must not select the whole cluster.
        if matches!(&selection, Selection::Prefix(prefix) if prefix.is_empty()) && !self.all_keys {
            return Err(BackupError::configuration(
                if self.keys.prefix.is_some() {
                    "the prefix is empty"
                } else {
                    "a prefix is required"
                },
                "Name a prefix such as /app/, a Kubernetes namespace with -n NAMESPACE, or every key with --all-keys.",
            ));
        }
        Ok(selection)
    }

    async fn restore(&self, context: &Context) -> Result<()> {
        let Context { ui, place, connection, .. } = context;
        let client = crate::cli::cluster::connect(connection).await?;
        let safeguards = Safeguards {
            encryption: api_server::encryption(&self.source, &client)?,
            controllers_restarted: self.controllers_restarted,
            watch: self.watch_seconds.map(|seconds| Duration::from_secs(seconds.into())),
        };
        if let Some(path) = &self.resume {
            return Box::pin(self.resume(path, &client, &safeguards, context)).await;
        }
        // The source owns the temporary files that the plan reads its values from.
        let (mut plan, source) = match &self.undo {
            Some(path) => {
                let progress = Progress::labelled("reading keys");
                let plan =
                    Plan::undo(Journal::open(path)?, &client, &self.source.spool_dir, &progress);
                (Box::pin(plan).await?, None)
            }
            None => Box::pin(self.plan(&client, context))
                .await
                .map(|(plan, source)| (plan, Some(source)))?,
        };
        let namespace = self.keys.namespace.namespace();
        let mut review = Box::pin(plan.review(namespace.as_ref(), &safeguards)).await?;
        let restart = Restart::take_from(&mut review, context);
        if self.source.point.live && !review.blockers.is_empty() {
            let save = Call::new(["ctl", "snapshot", "save", "FILE"]).line(place);
            tracing::warn!(
                "the next compaction may remove this revision. Keep it now with `{save}`, and use --from-file FILE instead of --live"
            );
        }
        let mut document = json!({"source": source.as_ref().map(|source| &source.facts)});
        match ui.format() {
            Output::Json => document["plan"] = plan_json(&plan),
            Output::Table if !review.blockers.is_empty() && !self.dry_run => {}
            Output::Table => {
                print_plan(ui, &plan, source.as_ref(), &client.current_endpoint(), self.dry_run)
            }
        }
        enforce_review(review, restart.is_some(), &mut document, ui)?;
        // An undo that skips keys ends with an error, after it has written the others.
        let n_unreverted =
            if self.undo.is_some() && !self.dry_run { plan.skipped.len() } else { 0 };
        if plan.steps.is_empty() {
            finish_unchanged(ui, &document, "There is nothing to write.");
        } else if self.is_confirmed(ui, &document)? {
            let journal = Box::pin(self.save(&plan, context)).await?;
            drop((plan, source));
            let work = Work { journal, restart, document };
            self.execute(work, &client, &safeguards, context).await?;
        }
        match n_unreverted {
            0 => Ok(()),
            count => Err(BackupError::Incomplete {
                what: format!("{} of the restore could not be reverted", count_keys(count)),
                hint:
                    "The plan lists them, with the reason. `get KEY --live` shows a key's current value."
                        .into(),
            }),
        }
    }

    /// A pod's files are deleted with it, so a command in a pod keeps its undo file on the operator's computer.
    async fn save(&self, plan: &Plan, context: &Context) -> Result<Journal> {
        let name = undo_file_name(Timestamp::now());
        let progress = Progress::labelled("saving the undo file");
        let Some(plugin) = Plugin::of(context).filter(Plugin::is_remote) else {
            let path = self.undo_file.as_ref().unwrap_or(&name);
            return Ok(Journal::create(path, plan, &progress).await?);
        };
        // The spool is removed on return, and the open file then lasts until this process exits.
        let spool = self.source.spool()?;
        let mut journal = Journal::create(&spool.path().join(&name), plan, &progress).await?;
        let copy = plugin.create_undo_file(name).await.map_err(|cause| {
            BackupError::refused(
                format!("cannot save the undo file on your computer, so no key was written: {cause}"),
                "Name a new file with --undo-file. The plugin must be at least as recent as the agent's image.",
            )
        })?;
        journal.mirror_to(Box::new(copy))?;
        Ok(journal)
    }

    async fn resume(
        &self,
        path: &Path,
        client: &Client,
        safeguards: &Safeguards,
        context: &Context,
    ) -> Result<()> {
        let ui = &context.ui;
        let journal = Journal::open(path)?;
        let mut review = journal.review(client, safeguards).await?;
        let restart = Restart::take_from(&mut review, context);
        let mut document = json!({"remaining": journal.remaining()});
        if !ui.is_json() {
            let remaining = count_keys(journal.remaining());
            ui.print(format!("{remaining} of the plan in {} remain.", path.display()));
        }
        enforce_review(review, restart.is_some(), &mut document, ui)?;
        if !self.is_confirmed(ui, &document)? {
            return Ok(());
        }
        self.execute(Work { journal, restart, document }, client, safeguards, context).await
    }

    async fn plan(&self, client: &Client, context: &Context) -> Result<(Plan, Source)> {
        let (mut selection, point) = (self.selection()?, &self.source.point);
        self.check_point(point)?;
        let reach = Reach { query: None, until: self.deleted_until };
        let source = self.source.open_with(point, &selection, reach, context).await?;
        let progress = Progress::labelled("reading keys");
        if self.deleted_until.is_some() {
            selection =
                source.later.deleted_after(&selection, source.view.revision(), &progress).await?;
        }
        let options = Options {
            overwrite: self.overwrite,
            delete_extra: self.delete_extra,
            leases: self.leases.unwrap_or_default(),
            source_cluster: source.cluster_id,
        };
        let scratch = &self.source.spool_dir;
        let plan = Plan::new(&source.view, client, &selection, options, scratch, &progress).await?;
        drop(progress);
        if plan.steps.is_empty() && plan.skipped.is_empty() {
            source.reject_latest_after_changes()?;
        }
        reject_outdated_time(&plan, &source)?;
        let target = plan.target.cluster_id();
        // Keys are exported in order to take them elsewhere.
        let may_be_other = self.allow_other_cluster || source.view.is_key_file();
        if let Some(id) = source.cluster_id.filter(|id| *id != target && !may_be_other) {
            return Err(BackupError::refused(
                format!(
                    "the source is of cluster {id:x}, but {} belongs to cluster {target:x}",
                    client.current_endpoint()
                ),
                "Check --endpoints. If this is intended, or the cluster got a new ID in a restore or recovery, add --allow-other-cluster.",
            ));
        }
        Ok((plan, source))
    }

    fn check_point(&self, point: &Point) -> Result<()> {
        // Do not default to the newest state, because it usually contains the mistake that is being repaired.
        if !point.is_specified() {
            return Err(BackupError::configuration(
                "no earlier state was specified",
                "Add --time, --revision, --from-backup, --from-file or --from-data-dir. `history` shows when the keys changed. On a terminal and without --yes, this command lists the changes.",
            ));
        }
        match self.deleted_until <= point.revision && self.deleted_until.is_some() {
            true => Err(BackupError::configuration(
                "--deleted-until is not later than --revision",
                "Set --revision to the state before the deletions, and --deleted-until to the last of them.",
            )),
            false => Ok(()),
        }
    }

    async fn execute(
        &self,
        Work { mut journal, restart, mut document }: Work,
        client: &Client,
        safeguards: &Safeguards,
        context: &Context,
    ) -> Result<()> {
        let Context { ui, place, .. } = context;
        let path =
            std::path::absolute(journal.path()).map_err(BackupError::io("find", journal.path()))?;
        let resume = self.follow_up_command(Flag::Resume, &path);
        let undo = self.follow_up_command(Flag::Undo, &path);
        // Printed before the first write, because a killed process cannot print it.
        ui.note(format!(
            "\nThe undo file is {}. If this is interrupted, run:\n  {}",
            path.display(),
            resume.line(place)
        ));
        if let Some(restart) = restart {
            Box::pin(restart.run(ui, &journal, client, safeguards)).await?;
        }
        let progress = Progress::labelled("writing keys");
        let on_watch = |time: Duration| {
            ui.note(format!("Watching the restored keys for {} s.", time.as_secs()))
        };
        let outcome =
            Box::pin(restore::execute(&mut journal, client, safeguards, progress, on_watch)).await;
        let outcome = outcome.map_err(|error| match error {
            quorate_keyspace::Error::OtherCluster { .. }
            | quorate_keyspace::Error::RolledBack { .. } => error.into(),
            error if journal.remaining() == 0 => BackupError::Incomplete {
                what: format!(
                    "the keys were written, but could not be checked afterwards: {error}"
                ),
                hint: Hint::from("To check them, run ").code(resume).then("."),
            },
            error => BackupError::Incomplete {
                what: format!(
                    "the restore stopped with {} to go: {error}",
                    count_keys(journal.remaining())
                ),
                hint: Hint::from(error.hint().unwrap_or("Fix the cause first."))
                    .then("\nTo continue, run ")
                    .code(resume)
                    .then(".\nTo revert what was written, run ")
                    .code(undo.clone())
                    .then("."),
            },
        })?;
        let undo = undo.line(place);
        match ui.format() {
            Output::Json => {
                document["result"] = outcome_json(&outcome, &path, &undo);
                ui.json(&document);
            }
            Output::Table => {
                print_outcome(ui, &outcome, &journal, &undo, self.undo.is_some(), place)
            }
        }
        if let Some(setback) = outcome.setback() {
            return Err(BackupError::Incomplete { what: setback.what, hint: setback.hint.into() });
        }
        match outcome.skipped.len() {
            0 => Ok(()),
            count => Err(BackupError::Incomplete {
                what: format!("{} of the plan could not be written", count_keys(count)),
                hint: "All other keys were written. `get KEY --live` shows the current value of a skipped key.".into(),
            }),
        }
    }

    /// The `--resume` or `--undo` command for an undo file. It repeats the flags that are needed to pass the review.
    fn follow_up_command(&self, flag: Flag, undo_file: &Path) -> Call {
        Call::new(["restore-keys"])
            .with_value(flag, undo_file.display())
            .with_each(
                Flag::EncryptionConfig,
                self.source.encryption_config.as_deref().map(Path::display),
            )
            .with_if(self.controllers_restarted && flag == Flag::Resume, Flag::ControllersRestarted)
            .with_cluster_and_store()
    }

    /// Asks for confirmation unless `--yes` is set, and fails if it is not given. For a dry run, prints the closing
    /// output and returns false.
    fn is_confirmed(&self, ui: &Ui, document: &Value) -> Result<bool> {
        if self.dry_run {
            finish_unchanged(ui, document, "This was a dry run. Nothing was changed.");
        } else if !self.yes && (ui.is_json() || !ui.is_interactive()) {
            return Err(BackupError::refused(
                "the plan was not confirmed, so nothing was changed",
                "Review it with --dry-run, then add --yes.",
            ));
        } else if !self.yes && !ui.confirm("\nWrite these keys to the cluster?", "yes") {
            return Err(BackupError::Cancelled);
        }
        Ok(!self.dry_run)
    }
}

/// An older state than the requested one must not replace or delete what was written in between.
fn reject_outdated_time(plan: &Plan, source: &Source) -> Result<()> {
    let is_destructive = plan.steps.iter().any(|step| step.action() != Action::Create);
    if source.may_be_outdated
        && is_destructive
        && let Some(as_of) = source.facts.as_of
    {
        return Err(BackupError::refused(
            "the state at that time was not recorded, so this could revert earlier changes too",
            format!("To go back to the last recorded state before it, use --time {as_of}"),
        ));
    }
    Ok(())
}
