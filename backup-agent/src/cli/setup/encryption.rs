//! Decides which keys the backups are encrypted to. Whoever can write to the store can put a key there, so the policy's
//! keys are saved only if the operator vouches for each.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_advice::Flag;
use quorate_advice::text::printable;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::{KeyPair, Keys, NO_ENCRYPTION, PRIVATE_PREFIX, Recipient};
use quorate_backup::system::secret::read_text;
use quorate_context::Ui;

use super::dialogue::{Dialogue, ask_yes_or_no};
use crate::cli::flags::StoreFlags;
use crate::cli::private_key;

/// The answer that generates a key.
const NEW: &str = "new";

pub(super) fn configure(dialogue: &mut Dialogue) -> Result<()> {
    if dialogue.given.get(Flag::EncryptTo).is_some() {
        ask(dialogue, None)?;
    } else {
        let own = keys(dialogue)?;
        match dialogue.policy.recipients.clone() {
            Some(stored) => follow(dialogue, &own, stored)?,
            None => offer(dialogue, &own)?,
        }
    }
    let settings = dialogue.settings.policy()?;
    let chosen = settings.get(Flag::EncryptTo).unwrap_or(NO_ENCRYPTION);
    let current = dialogue.policy.value(Flag::EncryptTo);
    let is_resumed = dialogue.resumes_encryption && current.as_deref() == Some(NO_ENCRYPTION);
    if dialogue.has_copied_settings
        && !is_resumed
        && current.as_deref().is_some_and(|it| !it.is_empty() && it != chosen)
    {
        return Err(BackupError::refused(
            format!("{} differs from the cluster's policy", Flag::EncryptTo),
            "The host that these settings are from may have an old key. Run setup on this host, on a terminal.",
        ));
    }
    if dialogue.is_new_bucket() || chosen != current.as_deref().unwrap_or(NO_ENCRYPTION) {
        dialogue.given.set(Flag::EncryptTo, chosen);
    }
    Ok(())
}

pub(super) fn keys(dialogue: &Dialogue) -> Result<Keys> {
    dialogue.settings.parse::<StoreFlags>()?.keys()
}

/// A private key that the operator has named is tested by the first backup. So is one in a pod, which cannot be read here.
/// Another host's may be only for earlier backups.
pub(super) fn can_decrypt(dialogue: &Dialogue) -> bool {
    let has_file = dialogue.settings.get(Flag::IdentityFile).is_some();
    dialogue.settings.get(Flag::EncryptTo).is_none()
        || (dialogue.given.get(Flag::IdentityFile).is_some() && !dialogue.has_copied_settings)
        || (has_file && dialogue.place.workload().is_some())
        || keys(dialogue).is_ok_and(|keys| keys.decrypts_own())
}

/// For a store that is not encrypted.
fn offer(dialogue: &mut Dialogue, own: &Keys) -> Result<()> {
    let is_off = dialogue.policy.current.get(Flag::EncryptTo) == Some(NO_ENCRYPTION);
    // The store must not turn a host's encryption off, and a stale host must not turn it back on.
    if is_off && own.encrypts() && !dialogue.is_interactive {
        return Err(BackupError::refused(
            "this host encrypts its backups, but the cluster's policy has turned encryption off",
            "If you did that, pass --encrypt-to none. If not, somebody else can write to the store: pass your public key as --encrypt-to.",
        ));
    }
    if is_off && !own.encrypts() && dialogue.is_new_store() && !dialogue.is_new_bucket() {
        return Ok(());
    }
    if !dialogue.is_new_bucket() || own.encrypts() {
        return ask(dialogue, Some(NO_ENCRYPTION));
    }
    if !dialogue.is_interactive {
        return Err(BackupError::refused(
            "a backup has every key and secret of the cluster, and nothing says whether to encrypt it",
            "Pass an age public key as --encrypt-to, or run setup on a terminal without --yes to have one made. For plaintext, pass --encrypt-to none.",
        ));
    }
    let fallback = may_generate(dialogue).then_some(NEW);
    ask(dialogue, fallback)
}

/// For an encrypted store.
fn follow(dialogue: &mut Dialogue, own: &Keys, mut stored: Vec<String>) -> Result<()> {
    if !stored.iter().all(|key| key.starts_with("age1") && key.parse::<Recipient>().is_ok()) {
        stored.clear();
    }
    let saved = BTreeSet::from_iter(own.recipients());
    if own.encrypts() && (stored.is_empty() || saved == BTreeSet::from_iter(stored.clone())) {
        return ask(dialogue, None);
    }
    // A saved identity file also has the keys that were retired.
    let proven = if dialogue.given.get(Flag::IdentityFile).is_some() {
        own.identities()
    } else {
        Vec::new()
    };
    let wanted = if stored.is_empty() { proven.clone() } else { stored };
    let is_known = |key: &String| saved.contains(key) || proven.contains(key);
    if !wanted.is_empty() && (wanted.iter().all(is_known) || confirm(dialogue, &wanted)?) {
        dialogue.settings.set(Flag::EncryptTo, wanted.join(","));
        return Ok(());
    }
    if !dialogue.is_interactive {
        return Err(BackupError::refused(
            "the backups in this store are encrypted, and this host does not know that their public key is yours",
            "Pass the public keys from your own records as --encrypt-to, or their private keys as --identity-file FILE.",
        ));
    }
    dialogue.settings.set(Flag::EncryptTo, "");
    ask(dialogue, None)
}

fn confirm(dialogue: &Dialogue, keys: &[String]) -> Result<bool> {
    Ok(dialogue.is_interactive && confirm_keys(&dialogue.report.ui, keys)?)
}

pub(super) fn confirm_keys(ui: &Ui, keys: &[String]) -> Result<bool> {
    ui.note("The store says that the backups are encrypted to:");
    for key in keys {
        ui.note(format!("  {}", printable(key.as_bytes())));
    }
    ui.note("Whoever has the private key can read the backups. Compare it with your own records.");
    let question = if keys.len() == 1 { "Is that your key?" } else { "Are those your keys?" };
    ask_yes_or_no(ui, question, None)
}

/// Asks until the setting is valid. The default is its value, or else `fallback`.
fn ask(dialogue: &mut Dialogue, fallback: Option<&str>) -> Result<()> {
    loop {
        let previous =
            dialogue.settings.get(Flag::EncryptTo).filter(|keys| keys.starts_with("age1"));
        let previous = previous.unwrap_or_default().to_owned();
        let is_asked = dialogue.may_ask(Flag::EncryptTo);
        let choices =
            if may_generate(dialogue) { "age1…, new or none" } else { "age1… or none" };
        let question = format!("Encrypt backups to this age public key ({choices})");
        dialogue.ask(Flag::EncryptTo, &question, fallback)?;
        let answer = dialogue.settings.get(Flag::EncryptTo).unwrap_or_default();
        if is_asked && answer.eq_ignore_ascii_case(NEW) && may_generate(dialogue) {
            generate(dialogue)?;
        }
        let Err(error) = keys(dialogue) else { return Ok(()) };
        dialogue.retry(error, &[Flag::EncryptTo])?;
        // The wrong answer may be a private key, which must not be shown as the default.
        dialogue.settings.set(Flag::EncryptTo, previous);
    }
}

/// A new private key must not replace the one in a Secret, and a dry run's manifest would have a key that nobody has.
fn may_generate(dialogue: &Dialogue) -> bool {
    let has_identity = dialogue.saved.get(Flag::IdentityFile).is_some();
    dialogue.place.workload().is_none() || !(has_identity || dialogue.is_dry_run)
}

/// Nothing is encrypted to the key until the operator has given it back.
fn generate(dialogue: &mut Dialogue) -> Result<()> {
    let KeyPair { public, private } = KeyPair::generate();
    let ui = &dialogue.report.ui;
    if !dialogue.is_dry_run {
        ui.note("Without this private key, nobody can restore the backups. Save both lines outside the cluster,");
        ui.note(format!("such as in a password manager:\n\n# public key: {public}\n{private}\n"));
        ui.note("Each agent's host keeps a copy for the drills, which only root can read.");
        let question = "Paste the private key from where you saved it";
        loop {
            let pasted = ui.ask_secret(question).ok_or(BackupError::Cancelled)?;
            if pasted.split_whitespace().any(|word| word == private) {
                ui.note("✓ That is the key.");
                break;
            }
            // The second line follows if both were pasted.
            if !pasted.trim_start().starts_with('#') {
                ui.note(format!("✗ That is not the line that starts with {PRIVATE_PREFIX}."));
            }
        }
    }
    dialogue.settings.set(Flag::EncryptTo, public);
    add_private_key(dialogue, &private)
}

/// Returns false if the operator leaves the answer empty.
pub(super) fn ask_private_key(dialogue: &mut Dialogue) -> Result<bool> {
    let mut public = dialogue.settings.clone();
    public.set(Flag::IdentityFile, "");
    let own = public.parse::<StoreFlags>()?.keys()?;
    let Some(key) = private_key::ask_private_key(&dialogue.report.ui, &own)? else {
        return Ok(false);
    };
    add_private_key(dialogue, &key.text).map(|()| true)
}

/// Earlier backups still need the earlier keys.
fn add_private_key(dialogue: &mut Dialogue, key: &str) -> Result<()> {
    let earlier = dialogue.settings.get(Flag::IdentityFile).map(|file| read_text(Path::new(file)));
    let earlier = earlier.transpose()?.unwrap_or_default();
    dialogue.set_secret(Flag::IdentityFile, format!("{}\n{key}", earlier.trim_end()).trim())
}
