//! The agent while it runs in the background, and how far it has recorded.

use std::process::Child;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use testbed::wait::{Polling, require, until};

use super::Agent;

/// Generous, because tests share the host.
const POLLING: Polling = Polling::secs(60).every_ms(100);

/// Sends a signal. For SIGSTOP, also waits until every thread has stopped, so the process must not be stopped already.
pub(super) fn send_signal(process: &Child, signal: Signal) {
    let pid = Pid::from_child(process);
    kill_process(pid, signal).expect("signalled");
    if signal == Signal::STOP {
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("stopped");
    }
}

/// Killed on drop.
pub struct Running(Child);

impl Running {
    pub fn signal(&self, signal: Signal) {
        send_signal(&self.0, signal);
    }

    pub fn start(agent: &Agent, arguments: &[&str]) -> Self {
        Self(
            agent
                .command(&[&["backup", "run"], arguments].concat())
                .spawn()
                .expect("the agent starts"),
        )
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
        self.0.kill().expect("killed");
        self.0.wait().expect("ended");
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
            let listed = self.backup(&["list", "--output", "json"]).await.ok().json();
            let recorded = listed["recorded"].as_array().expect("stretches").iter();
            let mut own = recorded.filter(|stretch| {
                stretch["cluster_id"].as_str().is_some_and(|id| id.ends_with(id_end))
            });
            require(own.any(|window| window["to"].as_i64() >= Some(last)), listed.to_string())
        })
        .await;
    }
}
