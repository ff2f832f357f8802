//! The agent while it runs in the background, and how far it has recorded.

use std::process::{Child, Command};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use testbed::wait::{Polling, require, until};

use super::Agent;

/// Generous, because tests share the host.
const POLLING: Polling = Polling::secs(60).every_ms(100);

/// A process that is killed on drop.
pub struct Running(pub Child);

impl Running {
    /// For SIGSTOP, also waits until every thread has stopped, so the process must not be stopped already.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.0);
        kill_process(pid, signal).expect("signalled");
        if signal == Signal::STOP {
            waitpid(Some(pid), WaitOptions::UNTRACED).expect("stopped");
        }
    }

    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    pub fn start(agent: &Agent, arguments: &[&str]) -> Self {
        Self::spawn(&mut agent.command(&[&["backup", "run"], arguments].concat()))
    }

    /// An agent that takes only the first backup and records deltas.
    pub fn recorder(agent: &Agent, every: &str) -> Self {
        Self::start(agent, &["--schedule", "0 0 1 1 *", "--delta-every", every])
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn terminate(&mut self) {
        self.signal(Signal::TERM);
        assert!(self.0.wait().expect("ended").success());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Agent {
    /// Waits until a recorder that was just started has confirmed its position.
    pub async fn wait_recording(&self) {
        let since = jiff::Timestamp::now();
        until("the recording", POLLING, async || {
            let checked = self.backup(&["check", "--output", "json"]).await.json();
            let at =
                checked["recorded_at"].as_str().and_then(|at| at.parse::<jiff::Timestamp>().ok());
            require(at.is_some_and(|at| at >= since), checked)
        })
        .await;
    }

    /// Waits until the store can restore any revision up to `last`.
    pub async fn wait_recorded(&self, last: i64) {
        self.wait_recorded_of("", last).await;
    }

    /// The same, for the cluster whose ID ends with `id_end`.
    pub async fn wait_recorded_of(&self, id_end: &str, last: i64) {
        until(&format!("revision {last} of {id_end:?}"), POLLING, async || {
            let listed = self.list().await;
            let recorded = listed["recorded"].as_array().expect("stretches").iter();
            let mut own = recorded.filter(|stretch| {
                stretch["cluster_id"].as_str().is_some_and(|id| id.ends_with(id_end))
            });
            require(own.any(|window| window["to"].as_i64() >= Some(last)), listed.to_string())
        })
        .await;
    }
}
