//! `keys` and `get`: the keys of a state, and the value of one.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use clap::Args;
use quorate_cluster::text::printable;
use serde_json::json;

use super::argument::{KeyArgument, exact_key, key_bytes};
use super::display::{self, JsonList, count_keys, entry_json, with_key};
use super::source::{Reach, SourceFlags};
use crate::cli::flags::Output;
use crate::cli::print;
use crate::error::{AgentError, Result};

#[derive(Args, Debug)]
pub struct KeysCommand {
    #[command(flatten)]
    keys: KeyArgument,
    #[command(flatten)]
    source: SourceFlags,
}

impl KeysCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let selection = self.keys.selection()?;
        let source = self.source.open(&self.source.point, &selection, Reach::default()).await?;
        let entries = source.view.entries(&selection, &display::progress("reading keys")).await?;
        if output == Output::Json {
            let mut list = JsonList::begin(&json!({"source": source.facts}), "keys");
            entries.iter().for_each(|entry| list.push(&with_key(&entry.key, entry_json(entry))));
            list.end();
            return Ok(());
        }
        if !entries.is_empty() {
            println!("{:>10}  {:>10}  {:<16}  KEY", "SIZE", "REVISION", "LEASE");
        }
        for entry in &entries {
            let (size, revision) = (print::bytes(entry.size), entry.mod_revision);
            let lease = display::lease(entry).unwrap_or_else(|| "-".to_owned());
            println!("{size:>10}  {revision:>10}  {lease:<16}  {}", printable(&entry.key));
        }
        eprintln!("{} at {}", count_keys(entries.len()), source.facts);
        Ok(())
    }
}

#[derive(Args, Debug)]
pub struct GetCommand {
    /// The key to read
    #[arg(id = "name", value_name = "KEY")]
    key: OsString,
    /// KEY is in hexadecimal, for a key that cannot be typed
    #[arg(long)]
    hex: bool,
    /// Write exactly the stored bytes, for a file or a pipe. Otherwise a value that is not text is escaped
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    source: SourceFlags,
}

impl GetCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let key = key_bytes(self.key, self.hex)?;
        let selection = exact_key(key.clone())?;
        let source = self.source.open(&self.source.point, &selection, Reach::default()).await?;
        let found =
            source.view.entries(&selection, &display::progress("reading keys")).await?.pop();
        let entry = found.ok_or_else(|| AgentError::NotFound {
            what: format!("key {} does not exist at {}", printable(&key), source.facts),
        })?;
        let value = source.view.value(&entry).await?;
        if self.raw {
            let mut stdout = std::io::stdout().lock();
            let written = stdout.write_all(&value).and_then(|()| stdout.flush());
            return written.map_err(AgentError::io("write to", Path::new("standard output")));
        }
        match output {
            Output::Json => {
                let mut document = with_key(&key, entry_json(&entry));
                document["value_base64"] = display::value_json(&value);
                document["source"] = json!(source.facts);
                print::json(&document);
            }
            Output::Table => {
                println!("{}", display::value_lines(&value).join("\n"));
                let (size, revision) = (print::bytes(entry.size), entry.mod_revision);
                eprintln!("{size}, written at revision {revision}, read at {}", source.facts);
            }
        }
        Ok(())
    }
}
