//! `keys` lists the keys in a backup, file, data directory or live cluster. `get` prints the value of one key.

use std::ffi::OsString;

use clap::Args;
use quorate_advice::text::printable;
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, Ui};
use quorate_keyspace::{Entry, Namespace, Selection};
use quorate_kubernetes::Encrypted;
use serde_json::json;

use super::argument::{KeyArgument, exact_key, key_bytes};
use super::display::{self, JsonList, count_keys, entry_json, with_key};
use super::namespace::{NamespaceFlags, is_named};
use super::source::{Source, SourceFlags};
use super::value::{Content, Shown, ValueFlags};
use crate::cli::print;

#[derive(Args, Debug)]
pub struct KeysCommand {
    #[command(flatten)]
    keys: KeyArgument,
    #[command(flatten)]
    source: SourceFlags,
}

impl KeysCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let selection = self.keys.selection()?;
        let source = self.source.open(&self.source.point, &selection, context).await?;
        let entries = source.entries(&selection).await?;
        if ui.is_json() {
            let mut list = JsonList::begin(ui, &json!({"source": source.facts}), "keys");
            entries.iter().for_each(|entry| list.push(&with_key(&entry.key, entry_json(entry))));
            list.end();
            return Ok(());
        }
        if !entries.is_empty() {
            ui.print(format!("{:>10}  {:>10}  {:<16}  KEY", "SIZE", "REVISION", "LEASE"));
        }
        for entry in &entries {
            let (size, revision) = (print::bytes(entry.size), entry.mod_revision);
            let lease = display::lease(entry).unwrap_or_else(|| "-".to_owned());
            ui.print(format!("{size:>10}  {revision:>10}  {lease:<16}  {}", printable(&entry.key)));
        }
        ui.note(format!("{} at {}", count_keys(entries.len()), source.facts));
        Ok(())
    }
}

#[derive(Args, Debug)]
pub struct GetCommand {
    /// The key to read. With --namespace also RESOURCE/NAME, such as deployment/web [default: the namespace itself]
    #[arg(id = "name", value_name = "KEY", required_unless_present = "namespace")]
    key: Option<OsString>,
    /// KEY is in hexadecimal, for a key that cannot be typed
    #[arg(long)]
    hex: bool,
    /// Write exactly the stored bytes, for a file or a pipe. Otherwise they are decoded or escaped
    #[arg(long, conflicts_with = "encryption_config")]
    raw: bool,
    #[command(flatten)]
    namespace: NamespaceFlags,
    #[command(flatten)]
    value_flags: ValueFlags,
    #[command(flatten)]
    source: SourceFlags,
}

impl GetCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let (source, entry) = self.find(context).await?;
        let stored = source.view.value(&entry).await?;
        let mut value = Shown::new(&entry.key, stored, self.value_flags, &source.encryption);
        if self.raw {
            return write_raw(ui, &value.stored, value.is_masked);
        }
        match &mut value.content {
            Content::Undecrypted(error) if self.source.encryption_config.is_some() => {
                return Err(BackupError::refused(
                    format!("{} is {error}", printable(&entry.key)),
                    "Pass the encryption configuration that the API server had at that time.",
                ));
            }
            Content::Object(object) => {
                object.set_resource_version(entry.mod_revision);
                let fields = object.unknown_fields().join(", ");
                if !fields.is_empty() {
                    ui.note(format!(
                        "The object has fields that this version does not know: {fields}."
                    ));
                }
            }
            _ => {}
        }
        if ui.is_json() {
            let mut document = with_key(&entry.key, entry_json(&entry));
            value.add_json(None, &mut document);
            document["source"] = json!(source.facts);
            ui.json(&document);
            return Ok(());
        }
        ui.print(value.lines(None).join("\n"));
        let (size, revision) = (print::bytes(entry.size), entry.mod_revision);
        let encrypted =
            Encrypted::of(&value.stored).map(|cipher| format!("{cipher}, ")).unwrap_or_default();
        ui.note(format!(
            "{size}, {encrypted}written at revision {revision}, read at {}",
            source.facts
        ));
        if value.is_masked {
            ui.note("This Secret is masked. Add --reveal to show its data.");
        }
        Ok(())
    }

    /// Opens the source, and finds the one key that the arguments name.
    async fn find(&self, context: &Context) -> Result<(Source, Entry)> {
        let namespace = self.namespace.namespace();
        let key = match (&self.key, &namespace) {
            (None, Some(namespace)) => namespace.key(),
            (key, _) => key_bytes(key.clone().unwrap_or_default(), self.hex)?,
        };
        let selection = match &namespace {
            Some(namespace) => Selection::namespace(namespace.clone()),
            None => exact_key(key.clone())?,
        };
        let source = self.source.open(&self.source.point, &selection, context).await?;
        let mut found = source.entries(&selection).await?;
        found.retain(|entry| {
            namespace.as_ref().is_none_or(|namespace| is_named(namespace, &entry.key, &key))
        });
        let (key, facts) = (printable(&key), &source.facts);
        if found.len() > 1 {
            let keys = Vec::from_iter(found.iter().map(|entry| printable(&entry.key)));
            return Err(BackupError::configuration(
                format!("{key} matches several keys: {}", keys.join(", ")),
                "Name one of these keys.",
            ));
        }
        let what = match (found.pop(), namespace.as_ref().map(Namespace::name)) {
            (Some(entry), _) => return Ok((source, entry)),
            (None, None) => format!("key {key} does not exist at {facts}"),
            (None, Some(name)) => format!(
                "no key of namespace {name} matches {key} at {facts}. `keys --namespace {name}` lists them"
            ),
        };
        Err(BackupError::NotFound { what })
    }
}

fn write_raw(ui: &Ui, value: &[u8], is_masked: bool) -> Result<()> {
    if is_masked {
        return Err(BackupError::refused(
            "the value is a Kubernetes Secret, which --raw cannot mask",
            "Add --reveal.",
        ));
    }
    ui.write(value);
    Ok(())
}
