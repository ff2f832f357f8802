//! How the settings of hosts and the requests of people change the policy. No I/O.
//!
//! The policy remembers what each source last declared. A value that differs from that was edited, and is a request. One that
//! does not is stale, and changes nothing. Nothing is known about the age of a newcomer's values, so they can only add
//! protection, and only until somebody has chosen a setting.

use jiff::Timestamp;
use quorate_advice::{Flag, Place};
use quorate_host::installation::host_root;

use super::policy::{Declaration, Encryption, Origin, Policy};
use super::settings::{PolicySettings, is_keep_rule, is_store_rule};
use crate::format::encryption::NO_ENCRYPTION;
use crate::system::file_hash::Sha256;
use crate::system::host_name;

/// Containers without a fixed host name are a new source at each start. The oldest are forgotten.
const SOURCES_MAX: usize = 32;

/// Whose settings an agent has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// For people, and as manifests name a host.
    pub(super) name: String,
    /// Differs after the host was installed again, because its settings are then no edit of the old ones.
    pub(super) id: String,
}

impl Source {
    /// The chart's pod has a new name at each start, so its release stands for it. A DaemonSet's pod has its node's name.
    pub fn current(place: &Place) -> Self {
        if let Some(workload) = place.workload() {
            let name = format!("{}/{}", workload.namespace, workload.name);
            return Self { id: name.clone(), name };
        }
        // The machine ID is confidential, so only a part of its hash is stored.
        let machine = std::fs::read(host_root().join("etc/machine-id")).unwrap_or_default();
        let hash = hex::encode(Sha256::digest(machine));
        let name = host_name();
        Self { id: format!("{name} {}", &hash[..8]), name }
    }
}

impl Policy {
    /// Merges the settings that an agent starts with.
    pub fn declare(&mut self, source: &Source, declared: &PolicySettings) {
        let earlier = self.declarations.get(&source.id).cloned();
        // After a recovery, the source may be a new installation under the old name.
        let is_edit = earlier.as_ref().is_some_and(|it| it.cluster_id == self.cluster_id);
        let may_add = earlier.is_some() || !self.is_settled;
        let is_founder = !self.is_founded() && self.declarations.is_empty();
        let known = self.settings.clone();
        if is_founder && self.evidence.only_host.as_ref() == Some(&source.name) {
            self.keep_before = None;
        }
        for (name, value) in &declared.0 {
            if earlier.as_ref().is_some_and(|it| it.settings.0.get(name) == Some(value)) {
                continue;
            }
            let is_key = *name == Flag::EncryptTo.name();
            let is_unset = !known.0.contains_key(name);
            let is_open = is_unset && (is_founder || is_key);
            // A store of 0.4.0 does not show every setting, such as the lock.
            let is_addable = may_add || (self.was_derived && is_unset && !is_keep_rule(name));
            let is_wrong_key =
                is_key && (self.evidence.retired_keys.contains(value) || self.is_key_in_use());
            if is_edit {
                // A pod that merely catches up with the policy chooses nothing.
                if known.0.get(name) != Some(value) {
                    self.choose(source, name, value);
                }
            } else if !is_wrong_key && (is_open || (is_addable && known.is_no_loss(name, value))) {
                self.change(source, name, value);
            } else if is_unset && is_store_rule(name) {
                // The store may be this host's alone, with backups that only its URL keeps.
                self.change(source, name, &known.widened(name, value));
            }
        }
        // Otherwise a single `now --encrypt-to` would stop the agents' backups.
        if self.encryption() == Encryption::Undecided {
            self.change(source, &Flag::EncryptTo.name(), NO_ENCRYPTION);
        }
        self.remember(source, declared);
    }

    /// Applies what a person has asked for. `saved` is all that the source's settings have from now on.
    pub fn request(&mut self, source: &Source, requested: &PolicySettings, saved: &PolicySettings) {
        for (name, value) in &saved.0 {
            if self.settings.0.contains_key(name) {
                continue;
            }
            if !self.is_founded() {
                self.change(source, name, value);
            } else if is_store_rule(name) {
                // Without a rule in the policy, the one in this host's URL would prune for all.
                self.change(source, name, &self.settings.widened(name, value));
            }
        }
        for (name, value) in &requested.0 {
            self.choose(source, name, value);
        }
        // A derived policy may still lack what only the settings of an agent that is yet to be upgraded have.
        self.is_settled |= self.origin == Origin::New;
        self.remember(source, saved);
        self.remember(source, requested);
    }

    /// Takes in the policy of another store that was set up separately. Neither is a change of the other, so the stronger
    /// value of each setting counts.
    pub(super) fn absorb(&mut self, other: &Self) {
        let mut settings = other.settings.clone();
        if self.forbids_plaintext() {
            settings.remove(Flag::EncryptTo);
        } else if other.is_encrypted() {
            // If the other has no decision either, its backups show the keys.
            self.settings.remove(Flag::EncryptTo);
        }
        self.settings.strengthen(&settings);
        self.keep_before = self.keep_before.max(other.keep_before);
        if other.is_founded() && !other.settings.rules().is_ok_and(|it| !it.retention.is_empty()) {
            self.keep_before = self.keep_before.max(Some(Timestamp::now()));
        }
        self.was_derived |= other.was_derived;
        self.foundings.extend(&other.foundings);
        self.is_unsaved = true;
    }

    /// Takes back a request that has failed. `before` are the settings that it found. A value that somebody else has
    /// changed since then stays.
    pub fn withdraw(
        &mut self,
        source: &Source,
        requested: &PolicySettings,
        before: &PolicySettings,
    ) {
        for (name, value) in &requested.0 {
            if self.settings.0.get(name) != Some(value) {
                continue;
            }
            if let Some(old) = before.0.get(name) {
                self.change(source, name, old);
            } else {
                self.settings.0.remove(name);
                self.is_unsaved = true;
            }
        }
    }

    /// Whether the policy has this source's declaration. It is lost if two agents write at once to a store without
    /// conditional writes.
    pub fn knows(&self, source: &Source) -> bool {
        self.declarations.get(&source.id).is_some_and(|it| it.cluster_id == self.cluster_id)
    }

    /// The values of `declared` that the policy does not have, each as its name and the policy's value.
    pub fn overrides<'a>(
        &'a self,
        declared: &'a PolicySettings,
    ) -> impl Iterator<Item = (&'a str, Option<&'a str>)> {
        let differing =
            declared.0.iter().filter(|(name, own)| self.settings.0.get(*name) != Some(own));
        differing.map(|(name, _)| (name.as_str(), self.settings.0.get(name).map(String::as_str)))
    }

    /// Whether an agent of this cluster has the policy's keys. Other keys would replace its protection, and add none.
    fn is_key_in_use(&self) -> bool {
        let keys = self.settings.get(Flag::EncryptTo);
        let mut own = self.declarations.values().filter(|it| it.cluster_id == self.cluster_id);
        self.forbids_plaintext() && own.any(|it| it.settings.get(Flag::EncryptTo) == keys)
    }

    fn choose(&mut self, source: &Source, name: &str, value: &str) {
        if is_keep_rule(name) && self.keep_before.take().is_some() {
            self.is_unsaved = true;
        }
        self.is_settled |= self.change(source, name, value);
    }

    /// Returns whether the value is new.
    fn change(&mut self, source: &Source, name: &str, value: &str) -> bool {
        let previous = self.settings.0.insert(name.to_owned(), value.to_owned());
        let is_new = previous.as_deref() != Some(value);
        if is_new {
            self.changed_by.clone_from(&source.name);
            self.changed_at = Some(Timestamp::now());
            self.is_unsaved = true;
        }
        is_new
    }

    /// A value that is no longer declared is remembered too. Otherwise an agent that is started by hand would make the
    /// service's stale values look like an edit.
    fn remember(&mut self, source: &Source, declared: &PolicySettings) {
        let earlier = self.declarations.get(&source.id);
        let mut settings = earlier.map(|it| it.settings.clone()).unwrap_or_default();
        settings.extend(declared);
        if self.knows(source) && earlier.is_some_and(|it| it.settings == settings) {
            return;
        }
        self.declarations.remove(&source.id);
        let oldest = self.declarations.iter().min_by_key(|(_, it)| it.at).map(|(id, _)| id.clone());
        if let Some(oldest) = oldest
            && self.declarations.len() >= SOURCES_MAX
        {
            self.declarations.remove(&oldest);
        }
        let cluster_id = self.cluster_id.clone();
        let declaration = Declaration { cluster_id, at: Timestamp::now(), settings };
        self.declarations.insert(source.id.clone(), declaration);
        self.is_unsaved = true;
    }
}
