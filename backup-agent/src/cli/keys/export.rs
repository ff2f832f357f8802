//! `export`: the objects of a Kubernetes namespace, as manifests for `kubectl apply`.

use std::collections::BTreeMap;

use clap::Args;
use quorate_advice::text::printable;
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, Output, Ui};
use quorate_keyspace::restore::Finding;
use quorate_keyspace::{Namespace, Selection};
use quorate_kubernetes::Object;
use quorate_kubernetes::export::{Export, Manifest};
use serde_json::json;

use super::namespace::NamespaceFlags;
use super::source::{Source, SourceFlags};

/// How many problems an error lists.
const PROBLEMS_SHOWN: usize = 10;

#[derive(Args, Debug)]
#[command(mut_arg("namespace", |namespace| namespace.required(true)))]
pub struct ExportCommand {
    #[command(flatten)]
    namespace: NamespaceFlags,
    /// Include Secrets, with their data unencrypted
    #[arg(long)]
    reveal: bool,
    /// Leave out Secrets
    #[arg(long, conflicts_with = "reveal")]
    skip_secrets: bool,
    /// Leave out the objects and fields that cannot be decrypted or decoded, and list them, instead of failing
    #[arg(long)]
    allow_incomplete: bool,
    #[command(flatten)]
    source: SourceFlags,
}

impl ExportCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let Some(namespace) = self.namespace.namespace() else { return Ok(()) };
        let selection = Selection::namespace(namespace.clone());
        let source = self.source.open(&self.source.point, &selection, context).await?;
        let (objects, mut problems) = self.read(ui, &source, &namespace).await?;
        let export = Export::new(objects);
        let secrets =
            export.manifests.iter().filter(|manifest| manifest.object.kind() == "Secret").count();
        if secrets > 0 && !self.reveal && !self.skip_secrets {
            return Err(BackupError::refused(
                format!("namespace {} has Secrets, so nothing was exported", namespace.name()),
                "Add --reveal to export them with their data unencrypted, or --skip-secrets.",
            ));
        }
        let is_written = |manifest: &&Manifest| self.reveal || manifest.object.kind() != "Secret";
        let manifests = Vec::from_iter(export.manifests.iter().filter(is_written));
        for manifest in manifests.iter().filter(|manifest| !manifest.lost_fields.is_empty()) {
            let (name, fields) = (name(&manifest.object), manifest.lost_fields.join(", "));
            problems.push(format!("{name} has fields that this version does not know: {fields}"));
        }
        self.require_complete(&problems)?;
        quorate_files::protect_stdout().map_err(|error| {
            BackupError::refused(
                format!("cannot make the output file private: {error}"),
                "Run `umask 077` and redirect to a new file, or use a pipe.",
            )
        })?;
        match ui.format() {
            Output::Json => {
                let items = Vec::from_iter(manifests.iter().map(|manifest| manifest.object.json()));
                ui.json(&json!({"apiVersion": "v1", "kind": "List", "items": items}));
            }
            Output::Table => manifests.iter().copied().for_each(|it| print_manifest(ui, it)),
        }
        let count = count_objects(manifests.len());
        ui.note(format!("Exported {count} of namespace {} at {}.", namespace.name(), source.facts));
        print_summary(ui, &export, &manifests);
        Ok(())
    }

    /// The namespace's objects, and a description of each value that is not readable.
    async fn read(
        &self,
        ui: &Ui,
        source: &Source,
        namespace: &Namespace,
    ) -> Result<(Vec<Object>, Vec<String>)> {
        let selection = Selection::namespace(namespace.clone());
        let entries = source.entries(&selection).await?;
        let (name, namespace_key) = (namespace.name(), namespace.key());
        if !entries.iter().any(|entry| entry.key == namespace_key) {
            return Err(BackupError::NotFound {
                what: format!(
                    "namespace {name} does not exist at {} (no key {}). `history --namespace {name}` shows when it was deleted",
                    source.facts,
                    printable(&namespace_key)
                ),
            });
        }
        let (mut objects, mut problems, mut skipped) = (Vec::new(), Vec::new(), 0);
        for entry in &entries {
            // Secrets are skipped by key, because they may be encrypted.
            if self.skip_secrets && matches!(namespace.split(&entry.key), Some((b"secrets/", _))) {
                skipped += 1;
                continue;
            }
            let (key, value) = (printable(&entry.key), source.view.value(entry).await?);
            match source.encryption.decrypt(&entry.key, &value).map(|plain| Object::decode(&plain))
            {
                Ok(Some(object)) => match object.deletion_time() {
                    Some(since) if entry.key == namespace_key => {
                        return Err(Finding::partly_deleted(name, since).into());
                    }
                    _ => objects.push(object),
                },
                Ok(None) => {
                    problems.push(format!("{key} is not a Kubernetes object, or is damaged"))
                }
                Err(error) => problems.push(format!("{key} is {error}")),
            }
        }
        if skipped > 0 {
            ui.note(format!("Skipped Secrets: {skipped}."));
        }
        Ok((objects, problems))
    }

    /// Fails if there are problems. With `--allow-incomplete`, logs them as warnings instead.
    fn require_complete(&self, problems: &[String]) -> Result<()> {
        if self.allow_incomplete || problems.is_empty() {
            for problem in problems {
                tracing::warn!("the export is incomplete: {problem}");
            }
            return Ok(());
        }
        let mut lines = Vec::from_iter(problems.iter().take(PROBLEMS_SHOWN).cloned());
        if problems.len() > PROBLEMS_SHOWN {
            lines.push(format!("and {} more", problems.len() - PROBLEMS_SHOWN));
        }
        Err(BackupError::refused(
            format!(
                "the export would be incomplete, so nothing was exported:\n  {}",
                lines.join("\n  ")
            ),
            "For encrypted objects, pass the file from the time of this state as --encryption-config: after a key rotation, the OLD one. With kms, use `restore-keys --namespace` instead. To export only the rest, add --allow-incomplete.",
        ))
    }
}

fn name(object: &Object) -> String {
    printable(format!("{}/{}", object.kind(), object.name()).as_bytes())
}

fn count_objects(count: usize) -> String {
    format!("{count} object{}", if count == 1 { "" } else { "s" })
}

fn print_manifest(ui: &Ui, manifest: &Manifest) {
    ui.print("---");
    for field in &manifest.lost_fields {
        ui.print(format!("# INCOMPLETE: {field} is missing"));
    }
    ui.print(manifest.object.full_yaml().join("\n"));
}

fn print_summary(ui: &Ui, export: &Export, written: &[&Manifest]) {
    let mut omitted: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for (object, reason) in &export.omitted {
        *omitted.entry(reason).or_default().entry(object.kind()).or_default() += 1;
    }
    for (reason, kinds) in omitted {
        let total = count_objects(kinds.values().sum());
        let kinds =
            kinds.iter().map(|(kind, count)| format!("{} ({count})", printable(kind.as_bytes())));
        ui.note(format!("Left out {total} {reason}: {}.", Vec::from_iter(kinds).join(", ")));
    }
    for manifest in written {
        for note in &manifest.notes {
            ui.note(format!("{}: {note}.", name(&manifest.object)));
        }
    }
}
