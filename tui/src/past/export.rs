//! What the operator asks to export to a key file, and the message about the result.

use std::path::PathBuf;

use quorate_keyspace::json::{Exported, Verdict};
use quorate_kubernetes::EncryptionConfig;

use super::KeySelection;
use crate::style::{count, printable_path, several};

#[derive(Debug, Clone, PartialEq)]
pub struct Export {
    /// The ID of the query that opened the earlier state to read. `None` reads the live cluster.
    pub state: Option<u64>,
    pub selection: KeySelection,
    pub path: PathBuf,
    /// The command that started it, for advice on repeating it.
    pub command: String,
    /// What happens to Secrets and other hidden values.
    pub hidden_values: Verdict,
    /// The settings that say which values are hidden.
    pub hide: Vec<String>,
    pub encryption: EncryptionConfig,
}

impl Export {
    pub fn describe(&self, exported: Exported) -> String {
        let keys = several(exported.written, "key");
        let path = printable_path(&self.path);
        let revision = count(exported.revision.unsigned_abs());
        match exported.skipped {
            0 if exported.written == 0 => {
                format!("nothing was exported: no key matches {}", self.selection.describe())
            }
            0 => format!("saved {keys} to {path}, revision {revision}"),
            skipped => format!(
                "saved {keys}, without {} hidden, to {path}, revision {revision}",
                count(skipped)
            ),
        }
    }
}
