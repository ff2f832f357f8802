//! The interface of a step, and the sequence of steps for a request.

use async_trait::async_trait;

use super::{backup, confirm, fence, fetch, join, read_file, rescue, restore, start};
use crate::error::Result;
use crate::recover::plan::PlannedStep;
use crate::recover::request::{RecoverRequest, SourceRequest};
use crate::recover::workspace::Workspace;

/// One step: an action, its check and its rollback. The action must be safe to repeat after a crash.
#[async_trait]
pub trait Step: Send + Sync {
    /// The step's ID and its description in the plan.
    fn describe(&self, request: &RecoverRequest) -> PlannedStep;
    async fn apply(&self, workspace: &Workspace) -> Result<()>;
    /// Verifies the action and returns what it found.
    async fn check(&self, workspace: &Workspace) -> Result<String>;
    /// Checks that the result of an earlier run is still valid.
    async fn still_holds(&self, _workspace: &Workspace) -> Result<()> {
        Ok(())
    }
    /// Rolls the step back and returns what it did.
    async fn undo(&self, _workspace: &Workspace) -> Result<String> {
        Ok("nothing to undo".to_owned())
    }
}

/// The steps a request needs, in order.
pub fn build(request: &RecoverRequest, has_store: bool) -> Vec<Box<dyn Step>> {
    let mut steps: Vec<Box<dyn Step>> = vec![Box::new(fence::Fence)];
    match &request.source {
        SourceRequest::DataDir { .. } => {
            steps.push(Box::new(rescue::Rescue));
            if has_store {
                steps.push(Box::new(backup::KeepRescued));
            }
        }
        SourceRequest::Backup { .. } => steps.push(Box::new(fetch::FetchBackup)),
        SourceRequest::File { path, manifest } => {
            let sha256 = manifest.snapshot.database_sha256.clone();
            steps.push(Box::new(read_file::ReadFile { path: path.clone(), sha256 }));
        }
    }
    steps.push(Box::new(restore::RestoreFirst));
    if request.is_online() {
        steps.push(Box::new(start::StartFirst));
        for index in 1..request.members.len() {
            steps.push(Box::new(join::Join { index }));
        }
        steps.push(Box::new(confirm::Confirm));
        if has_store {
            steps.push(Box::new(backup::FreshBackup));
        }
    }
    steps
}
