//! The hidden commands that `kubectl quorate recover` runs in the chart's pods.

use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use clap::Subcommand;
use quorate_context::Ui;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::pods::{Findings, Sidecar, receive, survey, with_chart_hint};

use super::screen::warnings;

#[derive(Debug, Subcommand)]
pub enum PodOperation {
    /// Describe this pod's volume, as JSON
    Survey,
    /// Print the name of the pod that should run the recovery
    Choose { findings: String },
    /// Save standard input on the volume, and print its path
    Receive { name: PathBuf, size: u64, unix_time: u32 },
}

impl PodOperation {
    pub async fn run(self, ui: &Ui) -> Result<()> {
        let sidecar = Sidecar::current()?;

        self.perform(ui, &sidecar).await.map_err(with_chart_hint)
    }

    async fn perform(self, ui: &Ui, sidecar: &Sidecar) -> Result<()> {
        match self {
            Self::Survey => ui.json(&Box::pin(survey(sidecar)).await?),
            Self::Choose { findings } => {
                let findings: Findings = serde_json::from_str(&findings).map_err(|error| {
                    let hint = "Use the same version of kubectl-quorate as of the pods' image.";
                    RecoveryError::configuration(format!("invalid request: {error}"), hint)
                })?;
                let (chosen, notes) = findings.choose()?;
                warnings(&notes).iter().for_each(|line| ui.write_stderr(ui.wrap("", line)));
                ui.print(chosen);
            }
            Self::Receive { name, size, unix_time } => {
                let modified = UNIX_EPOCH + Duration::from_secs(unix_time.into());
                ui.print(receive(&name, size, modified)?.display());
            }
        }
        Ok(())
    }
}
