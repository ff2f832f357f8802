//! Asks once whether backups may lack the cluster's v2 keys.

use quorate_advice::Flag;
use quorate_backup::backup::v2_keys::is_accepted;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};

use super::dialogue::{Dialogue, ask_yes_or_no};
use crate::cli::flags::BackupFlags;

pub(super) async fn configure(dialogue: &mut Dialogue) -> Result<()> {
    if !dialogue.has_v2_keys || dialogue.settings.parse::<BackupFlags>()?.ignore_v2_keys {
        return Ok(());
    }
    let store = dialogue.open_store(&dialogue.settings).await?;
    // A directory store may not exist yet.
    let catalogue = Catalogue::read(store.as_ref()).await.unwrap_or_default();
    if is_accepted(&catalogue, &dialogue.report.cluster_id) {
        return Ok(());
    }
    let question = "This cluster has v2 keys, which etcd leaves out of its snapshots. A restore would lose them.\n\
        Back up the cluster without its v2 keys?";
    if dialogue.is_interactive && ask_yes_or_no(&dialogue.report.ui, question, None)? {
        dialogue.settings.set(Flag::IgnoreV2Keys, "true");
        return Ok(());
    }
    Err(BackupError::refused(
        "backups would lack the cluster's v2 keys, because etcd leaves them out of its snapshots",
        "To back up the cluster without them, pass --ignore-v2-keys.",
    ))
}
