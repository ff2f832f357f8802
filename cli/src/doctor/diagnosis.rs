//! The findings about a cluster, with the verdict.

use quorate_cluster::findings::{Report, Thresholds, evaluate};
use quorate_observe::ClusterSnapshot;
use serde::Serialize;

/// The output of `-w json`: the fields of `quorate --output json`, and the verdict.
#[derive(Serialize)]
pub(super) struct Diagnosis<'a> {
    /// `healthy`, `warning`, `critical` or `unknown`.
    pub verdict: &'static str,
    pub exit_code: u8,
    #[serde(flatten)]
    pub report: Report,
    #[serde(flatten)]
    pub cluster: &'a ClusterSnapshot,
}

impl<'a> Diagnosis<'a> {
    pub(super) fn of(cluster: &'a ClusterSnapshot, thresholds: &Thresholds) -> Self {
        let report = evaluate(cluster, thresholds);
        let exit_code = report.exit_code(cluster);
        let verdict = match exit_code {
            0 => "healthy",
            1 => "warning",
            2 => "critical",
            _ => "unknown",
        };
        Self { verdict, exit_code, report, cluster }
    }
}
