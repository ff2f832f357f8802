//! The step of a rollback that saves the cluster's present state, once no member can accept writes.

use quorate_backup::error::BackupError;
use quorate_backup::snapshot::inspect;
use quorate_backup::system::spool::Spool;
use quorate_control::Host;
use quorate_etcd_files::datadir::DataDir;
use quorate_files::durable::seal_file;

use super::Step;
use super::hosts::saved_log_ends;
use crate::error::{RecoveryError, Result};
use crate::host::Operation;
use crate::journal::StepId;
use crate::request::Rollback;
use crate::survivor::{Exported, Tail};
use crate::workspace::Workspace;

pub fn save(workspace: &Workspace) -> Option<Step<'_>> {
    let rollback = workspace.request.rollback.as_ref()?;
    let title = format!("save the present state in {}", rollback.saved_state.display());
    let step = Step::new(StepId::SaveState, title, "the snapshot is intact", async {
        // Damage may be the very reason for the rollback. The data directories are kept anyway.
        let mut damage = String::new();
        for member in newest_first(workspace) {
            match export(workspace, rollback, member).await {
                Err(RecoveryError::Backup(BackupError::Integrity { what, .. })) => damage = what,
                saved => return saved,
            }
        }
        Ok(format!("kept only the data directories, because they are damaged: {damage}"))
    });
    Some(step.brief("{}").leaves("the file is kept"))
}

async fn export(
    workspace: &Workspace,
    rollback: &Rollback,
    (host, data): (Host, DataDir),
) -> Result<String> {
    let spool = Spool::open(rollback.saved_state.parent().unwrap_or(&workspace.directory))?;
    let file = spool.path().join("snapshot.db");
    let operation =
        Operation::export(data.root(), Some(data.wal()), Tail::Keep, rollback.size_bytes);
    let Exported { revision, missing, damage, .. } =
        host.run_with_output(operation, Some(&file)).await?;
    if !missing.is_empty() {
        return Err(RecoveryError::damaged(damage.join("; ")));
    }
    let n_keys = inspect(&file).await?.total_keys;
    seal_file(&file, &rollback.saved_state)?;
    Ok(format!("saved the present state: revision {revision}, {n_keys} keys"))
}

/// The most up-to-date log has every acknowledged write. A pod can read only its own, and stops last.
fn newest_first(workspace: &Workspace) -> Vec<(Host, DataDir)> {
    let (request, ends) = (&workspace.request, saved_log_ends(workspace));
    let Some(in_place) = &request.in_place else {
        return vec![(Host::Local, DataDir::new(&request.data_dir, None))];
    };
    let mut members = Vec::from_iter(
        in_place.members().filter(|(host, _)| host.ssh.is_none() || host.log_end.is_some()),
    );
    members.sort_by_key(|(_, member)| std::cmp::Reverse(ends.get(member.name())));
    members.iter().map(|(host, member)| (workspace.host(host), member.data_dir())).collect()
}
