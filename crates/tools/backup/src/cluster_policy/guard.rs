//! What every writer checks before it stores a cluster's data.

use quorate_advice::Flag;
use quorate_advice::text::printable;

use super::policy::{Encryption, Policy};
use super::settings::key_list;
use crate::catalogue::Catalogue;
use crate::error::{BackupError, Result};
use crate::format::encryption::{Keys, describe_recipients};
use crate::store::SnapshotStore;

/// Refuses plaintext in an encrypted store, and makes the store lock the backups as the policy says.
pub async fn admit(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    cluster_id: &str,
    keys: &Keys,
) -> Result<()> {
    let policy = Policy::read(store, catalogue, cluster_id).await?;
    if policy.is_founded() {
        store.require_lock(policy.settings.lock()?);
    }
    policy.refuse_plaintext(keys)
}

impl Policy {
    fn refuse_plaintext(&self, keys: &Keys) -> Result<()> {
        let Encryption::Keys(required) = self.encryption() else { return Ok(()) };
        let is_decided = self.forbids_plaintext();
        if keys.encrypts() || (keys.chooses_plaintext() && !is_decided) {
            return Ok(());
        }
        let way_out = if is_decided { "in setup, or in an agent's settings" } else { "instead" };
        Err(BackupError::refused(
            format!(
                "the backups in this store are encrypted, to {}, but no key is given",
                names(&required)
            ),
            format!(
                "If that is your key, set --encrypt-to to it, or run setup on this host. To stop encrypting, set --encrypt-to none {way_out}."
            ),
        ))
    }

    /// Whether an agent with these keys encrypts as the policy says. Its host never takes a key from the store, because
    /// whoever can write there could then read the next backup.
    pub fn require_same_keys(&self, keys: &Keys) -> Result<()> {
        self.refuse_plaintext(keys)?;
        let own = key_list(&keys.recipients());
        let required = match self.encryption() {
            _ if !keys.encrypts() || self.settings.get(Flag::EncryptTo).is_none() => return Ok(()),
            Encryption::Keys(required) if key_list(&required) == own => return Ok(()),
            Encryption::Keys(required) => names(&required),
            Encryption::Off | Encryption::Undecided => "none".to_owned(),
        };
        Err(BackupError::refused(
            format!(
                "this host encrypts to {}, but the cluster's policy has --encrypt-to {required}",
                names(&keys.recipients()),
            ),
            "If the policy's key is yours, set --encrypt-to to it on this host. If not, somebody else can write to the store. To change the cluster's key, run setup with --encrypt-to.",
        ))
    }
}

fn names(keys: &[String]) -> String {
    printable(describe_recipients(keys, ", ").as_bytes())
}
