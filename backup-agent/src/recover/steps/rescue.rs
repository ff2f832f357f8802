//! Step `rescue`: applies the survivor's WAL to a copy of its database and writes a snapshot. It starts no server and does not modify
//! the original.

use async_trait::async_trait;
use quorate_etcd_files::datadir::TailPolicy;
use quorate_storage::StoppedMember;

use super::Step;
use crate::error::{AgentError, Result};
use crate::recover::inventory::{Inventory, STOP_TIMEOUT, survivor_error};
use crate::recover::plan::PlannedStep;
use crate::recover::request::{RecoverRequest, SourceRequest, Tail};
use crate::recover::workspace::Workspace;
use crate::system::durable::free_bytes;
use crate::system::progress::Progress;

pub struct Rescue;

#[async_trait]
impl Step for Rescue {
    fn describe(&self, request: &RecoverRequest) -> PlannedStep {
        let SourceRequest::DataDir { path, tail, .. } = &request.source else {
            return PlannedStep::default();
        };
        let with_tail = if *tail == Tail::Keep { " --with-tail" } else { "" };
        PlannedStep {
            id: "rescue".into(),
            title: format!(
                "export {} as a snapshot, including its WAL; the directory is not modified",
                path.display()
            ),
            check: "the snapshot is intact and not older than the survivor's database".into(),
            equivalent: vec![format!(
                "quoratectl snapshot export{with_tail} {} WORK/snapshot.db",
                path.display()
            )],
            undo: "the snapshot is deleted".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        let SourceRequest::DataDir { path, wal_dir, tail, .. } = &workspace.request.source else {
            return Ok(());
        };
        let target = workspace.snapshot();
        if target.exists() {
            // Left by an earlier attempt that did not finish.
            std::fs::remove_file(&target).map_err(AgentError::io("remove", &target))?;
        }
        let policy = match tail {
            Tail::Keep => TailPolicy::KeepTail,
            Tail::CommittedOnly => TailPolicy::CommittedOnly,
        };
        let (path, directory) = (path.clone(), workspace.directory.clone());
        let member = StoppedMember::new(&path, wal_dir.as_deref(), Some(STOP_TIMEOUT))
            .with_scratch(&directory);
        check_free_space(workspace)?;
        let exported = tokio::task::spawn_blocking(move || {
            let _progress = Progress::work("reading database and log");
            member.export(policy, &target)
        });
        let exported = exported.await.map_err(|_| AgentError::Cancelled)?;
        let rescued = exported.map_err(|error| survivor_error(&path, error))?.rescued;
        tracing::info!(entries = rescued.entries, revision = rescued.revision, "applied the log");
        Ok(())
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let content = workspace.content().await?;
        if let Inventory::Survivor(survivor) = &workspace.inventory
            && let Some(revision) = survivor.database_revision
            && content.revision < revision
        {
            return Err(AgentError::damaged(format!(
                "the snapshot ends at revision {}, the survivor's database had {revision}",
                content.revision
            )));
        }
        Ok(format!("revision {}, {} keys", content.revision, content.total_keys))
    }

    /// Old members that restarted may have formed a quorum and acknowledged writes that the snapshot lacks.
    async fn still_holds(&self, workspace: &Workspace) -> Result<()> {
        let SourceRequest::DataDir { path, .. } = &workspace.request.source else { return Ok(()) };
        let (before, now) = (workspace.request.log_end, workspace.inventory.log_end());
        let has_grown = before.is_some() && now > before;
        if !has_grown || workspace.inventory.revision_max() <= workspace.content().await?.revision {
            return Ok(());
        }
        if workspace.request.is_later_lost {
            (workspace.print_line)("      discarding the survivor's later writes, as requested");
            return Ok(());
        }
        Err(AgentError::refused(
            format!(
                "{} has new writes since this recovery read it: a server ran on it with a quorum",
                path.display()
            ),
            "To recover them too, stop all members, roll back with --undo, and start over. To continue without them, add \
             --without-later-writes.",
        ))
    }

    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        super::fetch::remove_snapshot(workspace)
    }
}

/// Needs space for two copies: the replayed database and the snapshot.
fn check_free_space(workspace: &Workspace) -> Result<()> {
    let needed = 2 * workspace.inventory.size_bytes() + (16 << 20);
    let free = free_bytes(&workspace.directory)?;
    if free >= needed {
        return Ok(());
    }
    Err(AgentError::refused(
        format!(
            "{} has {free} bytes free, the rescue needs {needed}",
            workspace.directory.display()
        ),
        "Free space there, or choose another directory with --work-dir.",
    ))
}
