//! Restarts kube-controller-manager for `restore-keys`, through the operator's access to the Kubernetes API.

use std::time::{Duration, Instant};

use quorate_backup::error::{BackupError, Result};
use quorate_client::Client;
use quorate_context::{Context, Ui};
use quorate_keyspace::restore::{Finding, INTERIM_LEADER, Journal, Leader, Review, Safeguards};

use crate::cli::plugin::Plugin;

const POLL_PAUSE: Duration = Duration::from_secs(2);
/// The kubelet delays a container's restart by up to five minutes.
const LEADER_WAIT: Duration = Duration::from_secs(330);

pub struct Restart {
    plugin: Plugin,
    leader: Leader,
    /// Says how to do it by hand.
    blocker: Finding,
}

impl Restart {
    /// Takes over the review's demand for a restart, if this command can meet it.
    pub fn take_from(review: &mut Review, context: &Context) -> Option<Self> {
        let plugin = Plugin::of(context)?;
        let (leader, blocker) = review.take_restart()?;
        Some(Self { plugin, leader, blocker })
    }

    /// Returns once the leader lease has a new holder, and nothing else blocks the restore.
    pub async fn run(
        self,
        ui: &Ui,
        journal: &Journal,
        client: &Client,
        safeguards: &Safeguards,
    ) -> Result<()> {
        let requested = self.plugin.replace_leader(&self.leader.holder, INTERIM_LEADER).await;
        let progress = ui.spinner("waiting for a new leader of kube-controller-manager");
        let deadline = Instant::now() + LEADER_WAIT;
        // The request also fails if the leader has already changed.
        while !self.leader.has_successor(client, &safeguards.encryption).await? {
            if let Err(cause) = &requested {
                let what = format!(
                    "cannot restart kube-controller-manager, so no key was written: {cause}"
                );
                return Err(BackupError::refused(what, self.blocker.hint));
            }
            if Instant::now() >= deadline {
                return Err(BackupError::refused(
                    "kube-controller-manager has no new leader, so no key was written",
                    "Try again once it runs. If you have stopped it on every host, add --controllers-restarted.",
                ));
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
        drop(progress);
        ui.note("  ✓ kube-controller-manager has a new leader");
        let restarted = Safeguards { controllers_restarted: true, ..safeguards.clone() };
        let review = Box::pin(journal.review(client, &restarted)).await?;
        match review.blockers.into_iter().next() {
            Some(blocker) => Err(blocker.into()),
            None => Ok(()),
        }
    }
}
