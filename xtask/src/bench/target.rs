//! Quorate's performance targets.

use serde::Serialize;

use super::metric::Metric;
use super::phase::Phase;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// An upper limit on Quorate's value divided by etcd's.
    #[strum(to_string = "ratio ≤ {0}")]
    RatioAtMost(f64),
    /// A lower limit on the same ratio.
    #[strum(to_string = "ratio ≥ {0}")]
    RatioAtLeast(f64),
    /// An upper limit on Quorate's value.
    #[strum(to_string = "Quorate ≤ {0}")]
    AtMost(f64),
    /// An upper limit on Quorate's value minus etcd's.
    #[strum(to_string = "Quorate ≤ etcd + {0}")]
    ExcessAtMost(f64),
}

impl Target {
    pub fn of(phase: Phase, metric: Metric) -> Option<Self> {
        use Phase::*;
        if phase.is_server_case() {
            let is_time = matches!(metric, Metric::Seconds | Metric::P50 | Metric::Light(_));
            return is_time.then_some(Self::RatioAtMost(1.5));
        }
        Some(match (metric, phase) {
            (Metric::Written, Create | Update | Steady) => Self::RatioAtMost(1.0),
            (Metric::Cpu, Create | Update | Steady | List | Scattered) => Self::RatioAtMost(0.33),
            (Metric::Cpu, KeysOnly) => Self::RatioAtMost(0.25),
            (Metric::Cpu, Compact | Idle) | (Metric::PeakRss, _) => Self::RatioAtMost(0.5),
            (Metric::Throughput, SlowDisk) => Self::RatioAtLeast(2.0),
            (Metric::Seconds, Snapshot) => Self::RatioAtMost(0.8),
            (Metric::Seconds, Restart | Replace) | (Metric::LongestGap, RollingRestart) => {
                Self::RatioAtMost(1.0)
            }
            (Metric::Snapshots, Replace) => Self::AtMost(1.0),
            (Metric::SlowestGet | Metric::SlowestPut, Compact) => Self::AtMost(100.0),
            (Metric::CommandCpu, BackupSmallKeys) => Self::RatioAtMost(1.3),
            (
                Metric::Seconds | Metric::CommandCpu | Metric::Stored | Metric::SlowestPut,
                Backup | BackupSmallKeys,
            ) => Self::RatioAtMost(1.0),
            (Metric::Seconds | Metric::CommandCpu, Restore | RestoreSmallKeys) => {
                Self::RatioAtMost(0.8)
            }
            (Metric::Seconds | Metric::CommandCpu, RestoreDeltas | RestoreDeltasSmallKeys) => {
                Self::RatioAtMost(1.2)
            }
            (Metric::CommandRss, Backup | Restore | RestoreDeltas) => Self::AtMost(100.0),
            (Metric::Delay(scenario), _) => {
                Self::ExcessAtMost(scenario.election_timeout.as_secs_f64())
            }
            _ => return None,
        })
    }

    /// Returns `None` if the run lacks the value that the target limits.
    pub fn is_met(
        self,
        quorate: Option<f64>,
        etcd: Option<f64>,
        ratio: Option<f64>,
    ) -> Option<bool> {
        match self {
            Self::RatioAtMost(limit) => Some(ratio? <= limit),
            Self::RatioAtLeast(limit) => Some(ratio? >= limit),
            Self::AtMost(limit) => Some(quorate? <= limit),
            Self::ExcessAtMost(limit) => Some(quorate? <= etcd? + limit),
        }
    }
}
