//! How the wizard of `recover` continues if the operator only wants some keys back.

use std::path::PathBuf;

use quorate_backup::error::Result;
use quorate_context::Context;

use super::argument::KeyArgument;
use super::history::HistoryCommand;
use super::restore::RestoreKeysCommand;
use super::source::{Point, SourceFlags};
use crate::cli::flags::OptionalStoreFlags;

pub struct BringBack {
    pub prefix: String,
    /// Whether changed keys count, and not only deleted ones.
    pub includes_changed: bool,
    pub point: Point,
    pub store: OptionalStoreFlags,
    pub spool_dir: PathBuf,
}

impl BringBack {
    /// For the live cluster, `history` finds the mistake, and prints the command that undoes it. For an earlier state,
    /// `restore-keys` runs.
    pub async fn run(self, context: &Context) -> Result<()> {
        let Self { prefix, includes_changed, point, store, spool_dir } = self;
        let keys = KeyArgument::of_prefix(prefix);
        let source = SourceFlags { encryption_config: None, point, spool_dir, store };
        if source.point.live {
            let history = HistoryCommand::new(keys, !includes_changed, source);
            Box::pin(history.run(context)).await
        } else {
            let restore = RestoreKeysCommand::new(keys, includes_changed, source);
            Box::pin(restore.run(context)).await
        }
    }
}
