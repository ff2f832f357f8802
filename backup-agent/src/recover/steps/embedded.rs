//! Step `prepare-snapshot`, for k3s and RKE2. They manage their etcd's membership and keep their own state in it, so
//! their reset procedure has to do the restore. That procedure does not bump the revision, so this step bumps it in the
//! snapshot.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use quorate_etcd_files::datadir::DataDir;
use sha2::{Digest, Sha256};

use super::Step;
use super::restore::target;
use crate::error::{AgentError, Result};
use crate::recover::host::STATE_DIR;
use crate::recover::in_place::InPlace;
use crate::recover::k3s;
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;
use crate::restore::data_dir::restore;
use crate::snapshot::inspect;
use crate::system::durable::seal_file;
use crate::system::spool::Spool;

pub struct PrepareSnapshot<'a>(pub &'a InPlace);

fn snapshot_path(in_place: &InPlace) -> PathBuf {
    Path::new(STATE_DIR).join(format!("snapshot-{}", in_place.id))
}

#[async_trait]
impl Step for PrepareSnapshot<'_> {
    fn describe(&self, _request: &RecoverRequest) -> PlannedStep {
        PlannedStep {
            id: "prepare-snapshot".into(),
            title: format!(
                "write the snapshot {} for the cluster reset",
                snapshot_path(self.0).display()
            ),
            check: "it is intact, and has the bumped revision".into(),
            equivalent: Vec::new(),
            undo: "the file is kept; a cluster reset that you have run is not undone".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        let spool = Spool::open(Path::new(STATE_DIR))?;
        let data_dir = DataDir::new(&spool.path().join("data"), None);
        let target = target(&workspace.request, &data_dir);
        restore(&workspace.snapshot(), workspace.content().await?, &target).await?;
        let database = data_dir.database();
        let appended = tokio::task::spawn_blocking(move || append_digest(&database));
        let appended = appended.await.map_err(|_| AgentError::Cancelled)?;
        appended.map_err(AgentError::io("write", &data_dir.database()))?;
        seal_file(&data_dir.database(), &snapshot_path(self.0))
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        let (written, source) =
            (inspect(&snapshot_path(self.0)).await?, workspace.content().await?);
        let bump = workspace.request.bump_revision.unwrap_or(0);
        // An empty store reports revision 1, but its bump starts from 0. So allow a difference of one.
        if written.revision + 1 < source.revision.saturating_add_unsigned(bump) {
            return Err(AgentError::damaged(format!(
                "the snapshot has revision {}",
                written.revision
            )));
        }
        Ok(format!("revision {}, {} keys", written.revision, source.total_keys))
    }
}

/// A snapshot file is a database followed by its SHA-256.
fn append_digest(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).open(path)?;
    let mut hasher = Sha256::new();
    io::copy(&mut file, &mut hasher)?;
    file.write_all(&hasher.finalize())
}

/// The product's own procedure.
pub fn reset_procedure(in_place: &InPlace) -> Vec<String> {
    let (_, member) = in_place.member(0);
    let steps = k3s::reset_procedure(&member.installation, &snapshot_path(in_place), &in_place.id);
    let numbered = steps.iter().zip(1..).map(|(step, number)| format!("{number}. {step}"));
    let heading = "The cluster is not recovered until it is reset with the snapshot. As root:";
    std::iter::once(heading.to_owned()).chain(numbered).collect()
}
