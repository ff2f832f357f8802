//! A rollback returns a working cluster to an earlier state. It is a recovery from a backup that
//! may stop a quorum, and that saves the state which it replaces.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_control::config_file::remove;

use crate::error::{RecoveryError, Result};
use crate::host::check_scratch_space;
use crate::inventory::SurvivorFacts;
use crate::journal::{Journal, Phase};
use crate::options::{Goal, HostOptions, Options, StoreChoice, Wanted};
use crate::request::{Mode, Rollback, SourceRequest};

const PREFIX: &str = "state-";

impl Rollback {
    /// `present` is a member's data, and `id` the recovery's ID.
    pub fn plan(
        options: &Options,
        present: &SurvivorFacts,
        directory: &Path,
        id: &str,
    ) -> Result<Self> {
        check_scratch_space(directory, present.size_bytes)?;
        Ok(Self {
            cluster_id: present.cluster_id.clone(),
            saved_state: directory.join(format!("{PREFIX}{id}.db")),
            size_bytes: present.size_bytes,
            is_undo: options.goal == Goal::UndoRollback,
        })
    }
}

/// Deletes all but the last two saved states, where the operator has no shell to do it.
pub fn prune_saved_states(directory: &Path) -> Result<()> {
    let entries = directory.read_dir().map_err(RecoveryError::io("list", directory))?.flatten();
    let saved = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX));
    let by_age = BTreeSet::from_iter(saved.map(|entry| entry.path()));
    Ok(by_age.iter().rev().skip(2).try_for_each(|old| remove(old))?)
}

/// What `--undo` means for a journal.
pub enum Undoing {
    /// Its steps are reversed.
    Reverse,
    /// Once it serves, a rollback is undone by another, with these options. Moving the old data back
    /// would lower the revision, and clients that have seen the raised one would miss events.
    RollBack(Box<Options>),
    Done,
}

impl Undoing {
    pub const DONE: &str = "The rollback has been undone already.";

    pub fn of(options: &Options, journal: Option<&Journal>) -> Self {
        let Some(journal) = journal.filter(|_| options.is_undo() && !options.abandon) else {
            return Self::Reverse;
        };
        let (request, is_finished) = (journal.request(), journal.phase() == Phase::Finished);
        let has_served = match request.mode() {
            Mode::InPlace(_) => is_finished || journal.phase() == Phase::Serving,
            Mode::Pods(_) => is_finished,
            // The operator starts the new cluster, and may not have done so.
            Mode::Embedded(_) | Mode::Manual => false,
        };
        let abandon = !is_finished && !request.undoes_rollback();
        let file = match (&request.rollback, &request.source) {
            (Some(Rollback { is_undo: true, .. }), _) if is_finished => return Self::Done,
            (Some(Rollback { is_undo: true, .. }), SourceRequest::File { path, .. }) => path,
            (Some(Rollback { saved_state, .. }), _) if has_served && saved_state.exists() => {
                saved_state
            }
            _ => return Self::Reverse,
        };
        let mut options = Options {
            goal: Goal::UndoRollback,
            source: Wanted::File(file.clone()),
            abandon,
            ..options.clone()
        };
        if let (StoreChoice::Configured, Some(url)) = (&options.store, &request.typed_store) {
            options.store = StoreChoice::Typed(url.clone());
        }
        if let Some(in_place) = &request.in_place {
            options.hosts.member = Some(in_place.first().name().to_owned());
            options.hosts.ssh_config = options.hosts.ssh_config.or(in_place.ssh_config.clone());
            if options.hosts.ssh.is_empty() {
                options.hosts.ssh =
                    in_place.hosts.iter().filter_map(|host| host.ssh.clone()).collect();
                let HostOptions { ssh, leave_out, .. } = &mut options.hosts;
                ssh.retain(|ssh| leave_out.iter().all(|left| left.host() != ssh.host()));
            }
        }
        Self::RollBack(Box::new(options))
    }
}
