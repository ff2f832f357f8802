//! Step `rescue`: applies the survivor's WAL to a copy of its database and writes a snapshot. It starts no server and does not modify
//! the original.

use async_trait::async_trait;
use quorate_etcd_files::datadir::DataDir;

use super::Step;
use crate::error::{AgentError, Result};
use crate::recover::host::Operation;
use crate::recover::inventory::Inventory;
use crate::recover::plan::PlannedStep;
use crate::recover::preflight::check_scratch_space;
use crate::recover::request::{RecoverRequest, SourceRequest, Tail};
use crate::recover::survivor::export_survivor;
use crate::recover::workspace::Workspace;
use crate::system::durable::free_bytes;

pub struct Rescue;

#[async_trait]
impl Step for Rescue {
    fn describe(&self, request: &RecoverRequest) -> PlannedStep {
        let SourceRequest::DataDir { path, tail, .. } = &request.source else {
            return PlannedStep::default();
        };
        let with_tail = if *tail == Tail::Keep { " --with-tail" } else { "" };
        let owner = request.in_place.as_ref().and_then(|it| it.source_member.as_ref());
        let owner = owner.map(|name| format!(" of {name}")).unwrap_or_default();
        PlannedStep {
            id: "rescue".into(),
            title: format!(
                "export {}{owner} as a snapshot, including its WAL; the directory is not modified",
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
        check_scratch_space(
            workspace.directory.display(),
            free_bytes(&workspace.directory)?,
            workspace.inventory.size_bytes(),
        )?;
        if let Some((host, member)) = workspace.request.in_place.as_ref().and_then(|it| it.source())
        {
            let export = Operation::Export { member: member.clone(), tail: *tail };
            return workspace
                .host(host)
                .run_with_output::<i64>(export, Some(&target))
                .await
                .map(drop);
        }
        let (data_dir, tail) = (DataDir::new(path, wal_dir.as_deref()), *tail);
        let exported =
            tokio::task::spawn_blocking(move || export_survivor(&data_dir, tail, None, &target));
        exported.await.map_err(|_| AgentError::Cancelled)?.map(drop)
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
