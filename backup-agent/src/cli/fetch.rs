//! `fetch`: a backup as a plain snapshot file, for every tool that reads one.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;

use super::flags::{Output, StoreFlags};
use super::print;
use super::selection::StateFlags;
use crate::backup_id::BackupId;
use crate::catalogue::Catalogue;
use crate::durable::seal_file;
use crate::error::{AgentError, Result};
use crate::spool::Spool;
use crate::timeline::selector;

#[derive(Args, Debug)]
#[command(allow_missing_positional = true)]
pub struct FetchCommand {
    #[command(flatten)]
    state: StateFlags,
    /// File to create
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct Fetched<'a> {
    id: &'a BackupId,
    file: &'a Path,
    size_bytes: u64,
    revision: i64,
    timeline: String,
    as_of: Timestamp,
    warnings: &'a [String],
}

impl FetchCommand {
    /// Runs the command.
    pub async fn run(self, output: Output) -> Result<()> {
        if self.file.exists() {
            return Err(AgentError::refused(
                format!("{} exists", self.file.display()),
                "Name a new file: nothing is overwritten.",
            ));
        }
        let store = self.store.open().await?;
        let catalogue = Catalogue::read(store.as_ref()).await?;
        // Next to the target, so that the result can be renamed into place.
        let parent = self.file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let spool = Spool::open(parent.unwrap_or(Path::new(".")))?;
        let keys = self.store.keys()?;
        let state = self.state.materialize(store.as_ref(), &catalogue, &keys, spool.path()).await?;
        seal_file(&state.file, &self.file)?;
        let size = std::fs::metadata(&self.file).map_err(AgentError::io("read", &self.file))?;
        let fetched = Fetched {
            id: &state.base.id,
            file: &self.file,
            size_bytes: size.len(),
            revision: state.content.revision,
            timeline: selector(&state.base.cluster_id),
            as_of: state.as_of,
            warnings: &state.warnings,
        };
        match output {
            Output::Json => print::json(&fetched),
            Output::Table => println!(
                "backup {} is in {}: {}, revision {} of timeline {}, as of {}",
                fetched.id,
                self.file.display(),
                print::bytes(fetched.size_bytes),
                fetched.revision,
                fetched.timeline,
                print::time(fetched.as_of)
            ),
        }
        Ok(())
    }
}
