//! Runs the load generator, which answers each line of JSON with one sample.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Serialize;

use super::sample::Sample;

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
    ApiList { count: u32 },
    PrepareCrash { count: u32 },
    AwaitRead { member: usize },
    StartWrites { rate: u32 },
    StopWrites,
    ReAdd { member: usize },
    AwaitCatchUp { member: usize },
    FindFollower,
}

/// The process is killed on drop.
pub struct Generator {
    child: Child,
    actions: ChildStdin,
    samples: BufReader<ChildStdout>,
}

impl Generator {
    pub fn start(command: &mut Command) -> Result<Self> {
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = spawned.context("cannot start the load generator")?;
        let (actions, samples) =
            child.stdin.take().zip(child.stdout.take()).context("the generator has no pipes")?;
        Ok(Self { child, actions, samples: BufReader::new(samples) })
    }

    pub fn perform(&mut self, action: &Action) -> Result<Sample> {
        let sent = writeln!(self.actions, "{}", serde_json::to_string(action)?);
        let mut line = String::new();
        if sent.is_err() || self.samples.read_line(&mut line)? == 0 {
            // The generator has printed the cause on stderr.
            bail!("the load generator failed ({})", self.child.wait()?);
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        // A failure cannot be handled here.
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}
