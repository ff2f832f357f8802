//! Objects when the store's newest state is not what the operator expects of it: it has lost most keys, or the store
//! had a newer one that is damaged.

use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::timeline::has_lost_most_keys;

use super::choose::Choice;
use super::source::Origin;
use crate::error::RecoveryError;
use crate::inventory::Inventory;
use crate::options::Options;

impl Choice {
    /// Does nothing if the options name a backup or a time, because that is how a script accepts the state.
    pub fn question_newest(&mut self, options: &Options, catalogue: Option<&Catalogue>) {
        let is_named =
            options.time().is_some() || matches!(options.backup(), Some(BackupSelector::Id(_)));
        let (Inventory::Backup(backup), Some(catalogue)) = (&self.inventory, catalogue) else {
            return;
        };
        let (base, revision) = (&backup.manifest, backup.revision());
        if is_named || base.import.is_some() || matches!(self.source.origin, Origin::File { .. }) {
            return;
        }
        let flag = match backup.recorded {
            Some(recorded) => format!("--time {}", recorded.until),
            None => format!("--from-backup {}", base.id),
        };
        let loss = catalogue.key_loss(&base.cluster_id).filter(|loss| {
            !loss.ended_timeline && has_lost_most_keys(loss.keys_before, base.snapshot.total_keys)
        });
        let tip = catalogue.tip(&base.cluster_id);
        let (what, other) = if let Some(loss) = loss
            && let Some(before) = loss.pinned.last()
        {
            let other = format!(
                "For a state before the loss, use --from-backup {before}, or a --time from `history`. "
            );
            (loss.to_string(), other)
        } else if tip > revision {
            let what = format!(
                "the cluster reached revision {tip}, but the store can restore only revision {revision}"
            );
            (what, String::new())
        } else {
            return;
        };
        self.warnings.push(what.clone());
        let hint = format!("{other}To recover revision {revision} anyway, use {flag}.");
        self.objection.get_or_insert(RecoveryError::refused(what, hint));
    }
}
