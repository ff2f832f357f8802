//! How the wizard of `recover` continues if the operator only wants some keys back.

use quorate_backup::error::Result;
use quorate_context::Context;

use super::argument::KeyArgument;
use super::history::HistoryCommand;
use super::restore::RestoreKeysCommand;
use super::source::SourceFlags;

/// For the live cluster, `history` finds the mistake, and prints the command that undoes it. For an earlier state,
/// `restore-keys` runs. With `includes_changed`, changed keys count, and not only deleted ones.
pub async fn bring_back(
    prefix: String,
    includes_changed: bool,
    source: SourceFlags,
    context: &Context,
) -> Result<()> {
    let keys = KeyArgument::of_prefix(prefix);
    if source.point.live {
        Box::pin(HistoryCommand::new(keys, !includes_changed, source).run(context)).await
    } else {
        Box::pin(RestoreKeysCommand::new(keys, includes_changed, source).run(context)).await
    }
}
