//! What the load generator can be asked to do. It answers each action with a sample.

use std::path::PathBuf;

use serde::Serialize;

/// Mirrors `request` in `xtask/load/actions.go`.
#[derive(Serialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum Action {
    Watch,
    Create { count: u32 },
    Update { count: u32 },
    Steady { rate: u32, seconds: f64 },
    List { count: u32 },
    ListKeys { count: u32 },
    Compact { probe_interval_ms: u32 },
    Churn { rounds: u32, count: u32 },
    Idle { seconds: f64 },
    Run { command: Vec<String> },
    Scatter { count: u32 },
    ReadRanges { count: u32 },
    ApiConnect { kubeconfig: serde_json::Value },
    ApiCreate { count: u32 },
    ApiList { count: u32, paged: bool },
    PrepareCrash { count: u32 },
    AwaitRead { member: usize },
    StartWrites { rate: u32 },
    StopWrites,
    ReAdd { member: usize },
    AwaitCatchUp { member: usize },
    FindFollower,
    FindLeader,
    FillLarge { corpus: PathBuf, count: u64, value_bytes: u64 },
    FillSmall { corpus: PathBuf, count: u32, value_bytes: u64, batch: u32 },
    StartPuts { member: usize, rate: u32 },
    StopPuts,
    Renew { count: u32 },
    PrepareBursts { kind: Burst, count: u32, size: u32 },
    SendBursts,
    StartLightClient,
    StopLightClient,
    AwaitWrite { member: usize },
}

/// Mirrors `burstKinds` in `xtask/load/bursts.go`.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Burst {
    LargeWrites,
    Deletions,
    Lists,
    Renewals,
    Logins,
    Connections,
    SlowWatcher,
}
