//! Restarts kube-controller-manager for `restore-keys`, through the operator's access to the Kubernetes API.

use std::time::{Duration, Instant};

use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::progress::Progress;
use quorate_client::Client;
use quorate_keyspace::restore::{Finding, INTERIM_LEADER, Journal, Review, Safeguards};

use crate::cli::plugin::Plugin;

const POLL_PAUSE: Duration = Duration::from_secs(2);
/// The kubelet delays a container's restart by up to five minutes.
const LEADER_WAIT: Duration = Duration::from_secs(330);

pub const PLAN: &str = "kube-controller-manager is restarted first, because it would delete the restored objects again.\nWorkloads keep running, but no controller acts until it has a new leader, usually within 30 s.";

pub struct Restart {
    plugin: Plugin,
    holder: String,
    /// Says how to do it by hand.
    blocker: Finding,
}

impl Restart {
    /// Takes over the review's demand for a restart, if this command can meet it.
    pub fn take_from(review: &mut Review) -> Option<Self> {
        let plugin = Plugin::find()?;
        let (holder, blocker) = review.take_restart()?;
        Some(Self { plugin, holder, blocker })
    }

    /// Returns once the cluster itself shows a new leader, and nothing else blocks the restore.
    pub async fn run(
        self,
        journal: &Journal,
        client: &Client,
        safeguards: &Safeguards,
    ) -> Result<()> {
        let requested = self.plugin.replace_leader(&self.holder, INTERIM_LEADER).await;
        let progress = Progress::work("waiting for a new leader of kube-controller-manager");
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            let mut review = Box::pin(journal.review(client, safeguards)).await?;
            let Some((_, blocker)) = review.take_restart() else {
                // If the request has failed, the leader has changed by itself.
                let Some(other) = review.blockers.pop() else { break };
                return Err(BackupError::refused(other.what, other.hint));
            };
            if let Err(cause) = &requested {
                let what = format!(
                    "cannot restart kube-controller-manager, so no key was written: {cause}"
                );
                return Err(BackupError::refused(what, self.blocker.hint));
            }
            if Instant::now() >= deadline {
                return Err(BackupError::refused(blocker.what, blocker.hint));
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
        drop(progress);
        eprintln!("  ✓ kube-controller-manager has a new leader");
        Ok(())
    }
}
