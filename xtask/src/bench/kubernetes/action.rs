//! What the load generator can be asked to do. It answers each action with a sample.

use serde::Serialize;

use super::sample::Sample;
use crate::bench::generator::Request;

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
    ApiList { count: u32 },
    PrepareCrash { count: u32 },
    AwaitRead { member: usize },
    StartWrites { rate: u32 },
    StopWrites,
    ReAdd { member: usize },
    AwaitCatchUp { member: usize },
    FindFollower,
}

impl Request for Action {
    type Response = Sample;
}
