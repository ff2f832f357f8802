//! The hosts that a recovery would leave without an agent, although the cluster had backups, and the policy for their backups.

use quorate_advice::{Call, Flag, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::cluster_policy::{Encryption, Policy};
use quorate_backup::format::encryption::Keys;
use quorate_control::ssh::Destination;

use crate::error::Result;
use crate::request::{Mode, SourceRequest, Succession};
use crate::workspace::Workspace;

#[derive(Clone, Debug)]
pub struct MemberHost {
    /// The member's, if it is known.
    pub name: String,
    /// `None` for this host.
    pub ssh: Option<Destination>,
}

/// The caller sets up their backups, because it has the store's keys.
#[derive(Clone, Debug)]
pub struct Unprotected {
    /// The new cluster's.
    pub cluster_id: String,
    pub hosts: Vec<MemberHost>,
}

impl Unprotected {
    /// `None` if the recovery does not write to a store, and after a rollback, which loses no host.
    pub(crate) fn of(workspace: &Workspace) -> Result<Option<Self>> {
        let request = &workspace.request;
        let (Mode::InPlace(plan), Succession::Replaces(replaced)) =
            (request.mode(), &request.succession)
        else {
            return Ok(None);
        };
        let had_agents =
            replaced.had_agents || plan.hosts.iter().any(|host| host.has_backup_service);
        // A job such as cron's lives on with a survivor, but not with blank hosts.
        let has_lost_job = matches!(request.source, SourceRequest::Backup { .. })
            && plan.members().all(|(host, _)| host.log_end.is_none());
        if workspace.store.is_none() || request.rollback.is_some() || !(had_agents || has_lost_job)
        {
            return Ok(None);
        }
        let lacking = plan.members().filter(|(host, _)| !host.has_backup_service);
        let hosts =
            lacking.map(|(host, _)| MemberHost { name: host.label(), ssh: host.ssh.clone() });
        Ok(Some(Self { cluster_id: request.cluster_id()?.to_string(), hosts: hosts.collect() }))
    }
}

/// Adjusts the policy for the backups that follow a recovery, and returns whether it had to. Anybody who can write to the
/// store can turn off encryption there. So if the store has encrypted backups, a command that has a private key keeps
/// encrypting, unless its own settings say `none`.
pub fn keep_encrypting(policy: &mut Policy, catalogue: &Catalogue, keys: &Keys) -> Result<bool> {
    let is_suspect = policy.encryption() == Encryption::Off
        && keys.decrypts()
        && !keys.chooses_plaintext()
        && catalogue.backups.iter().any(|backup| backup.snapshot.recipients().is_some());
    if is_suspect {
        let own = if keys.encrypts() { keys.recipients() } else { keys.identities() };
        policy.settings.set(Flag::EncryptTo, &own.join(","))?;
    }
    Ok(is_suspect)
}

/// The next step for hosts without an agent. Unlike `setup` on each of them, it cannot make a second store.
pub fn setup_everywhere(names: &str, place: &Place) -> String {
    let setup = Call::new(["backup", "setup"]).with(Flag::Ssh).as_root().line(place);
    format!(
        "Schedule backups on {names}. On a host that has the agent, or else here, run:\n{setup}"
    )
}
