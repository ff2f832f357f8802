//! Exports keys to a file, without revealing hidden values unless the operator has asked for that.

use quorate_keyspace::json::{self, Verdict};
use quorate_keyspace::{Error, Progress, View};

use crate::app::Settings;
use crate::files::give_to_sudo_user;
use crate::past::Export;
use crate::style::printable;

/// A page is sized by the values before it. If large values follow small ones, this limit makes the scan shrink the
/// page instead of loading it.
pub const PAGE_BYTES_MAX: usize = 32 << 20;

/// Returns the message for the operator.
pub async fn run(export: &Export, view: &View, progress: &Progress) -> Result<String, String> {
    let settings = Settings {
        hide: export.hide.clone(),
        encryption: export.encryption.clone(),
        ..Settings::new(Vec::new())
    };
    let judge = |key: &[u8], value: &[u8]| match export.hidden_values {
        Verdict::Write => Verdict::Write,
        verdict if settings.is_value_hidden(key, value) => verdict,
        _ => Verdict::Write,
    };
    let selection = export.selection.to_selection();
    match json::export(view, &selection, &export.path, judge, progress).await {
        Ok(exported) => {
            // No file is written if no key matches.
            if exported.written + exported.skipped > 0 {
                give_to_sudo_user(&export.path);
            }
            Ok(export.describe(exported))
        }
        Err(Error::Hidden(key)) => Err(format!(
            "nothing was exported, because the value of {} is hidden. Repeat `{}` with --reveal to write such values unencrypted, or with --skip-secrets.",
            printable(&key),
            export.command
        )),
        Err(Error::Compacted(_)) => {
            Err("nothing was exported, because the cluster was compacted meanwhile. Try again."
                .into())
        }
        Err(error) => Err(format!("nothing was exported: {}", error.with_hint())),
    }
}
