//! Step `read-file`: copies the snapshot file of `--from-file` into the work directory.

use std::path::PathBuf;

use async_trait::async_trait;

use super::Step;
use crate::backup::import::ExternalSnapshot;
use crate::error::{AgentError, Result};
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;
use crate::system::durable::seal_file;
use crate::system::spool::Spool;

pub struct ReadFile {
    pub path: PathBuf,
    /// The database digest that the file had when the plan was made.
    pub sha256: String,
}

#[async_trait]
impl Step for ReadFile {
    fn describe(&self, _request: &RecoverRequest) -> PlannedStep {
        PlannedStep {
            id: "read-file".into(),
            title: format!("copy {} into the work directory", self.path.display()),
            check: "the copy is intact and is the file that this plan describes".into(),
            equivalent: vec!["etcdutl snapshot status WORK/snapshot.db".into()],
            undo: "the copy is deleted".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        let spool = Spool::open(&workspace.directory)?;
        let snapshot = ExternalSnapshot::open(&self.path, spool.path(), None).await?;
        seal_file(&snapshot.file, &workspace.snapshot())?;
        // Cache the content so that the check does not read the file again.
        let _ = workspace.cache.snapshot.set(snapshot.content);
        Ok(())
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let content = workspace.content().await?;
        if content.database_sha256 != self.sha256 {
            return Err(AgentError::refused(
                format!("{} has changed since the plan was made", self.path.display()),
                "Run this command again with --from-file to plan with the new content.",
            ));
        }
        Ok(format!("revision {}, {} keys", content.revision, content.total_keys))
    }

    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        super::fetch::remove_snapshot(workspace)
    }
}
