//! Runs the dashboard in the foreground, and the tour beside it, until the user quits.

use std::io;
use std::process::Child;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpid, kill_process, waitid};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};

use quorate_advice::Flag;

use super::deadline::POLL_INTERVAL;
use super::environment::Environment;
use super::error::{DemoError, Result};
use super::process::spawn;
use super::tour::{Itinerary, Tour};

/// How long the dashboard may take to exit. While it waits for the wizard, it does not exit at once.
const STOP_MAX: Duration = Duration::from_secs(1);
/// The dashboard's exit codes after SIGHUP, Ctrl-C and SIGTERM.
const SIGNAL_EXIT_CODES: [u8; 3] = [129, 130, 143];

pub async fn run(env: &mut Environment, itinerary: &Itinerary) -> Result<()> {
    let notes = env.tools.dir.join("notes");
    let mut command = env.tools.dashboard();
    command.arg(Flag::Notes.to_string()).arg(&notes);
    let tour = Tour::new(notes, itinerary)?;
    let modes = tcgetattr(io::stdin()).ok();
    let mut dashboard = Dashboard { child: spawn(&mut command)?, modes };
    let narration = async {
        tour.run(env, itinerary).await;
        std::future::pending().await
    };
    tokio::select! {
        exited = dashboard.exited() => exited,
        never = narration => never,
    }
}

/// Dropping it stops the dashboard, and restores the terminal.
struct Dashboard {
    child: Child,
    modes: Option<Termios>,
}

impl Dashboard {
    async fn exited(&mut self) -> Result<()> {
        let status = loop {
            let status = self.child.try_wait();
            if let Some(status) = status.map_err(DemoError::system("wait for the dashboard"))? {
                break status;
            }
            self.follow_suspension();
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        match status.code().and_then(|code| u8::try_from(code).ok()) {
            Some(0) => Ok(()),
            Some(code) if SIGNAL_EXIT_CODES.contains(&code) => {
                Err(DemoError::Interrupted { signal: code - 128 })
            }
            _ => Err(DemoError::failed(format!("the dashboard failed ({status})"))),
        }
    }

    /// On Ctrl-Z the dashboard suspends only itself, but the shell waits for the demo. `fg` resumes both.
    fn follow_suspension(&self) {
        let dashboard = WaitId::Pid(Pid::from_child(&self.child));
        if let Ok(Some(_)) = waitid(dashboard, WaitIdOptions::STOPPED | WaitIdOptions::NOHANG) {
            kill_process(getpid(), Signal::TSTP).ok();
        }
    }

    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

impl Drop for Dashboard {
    // Each call fails only if the process or the terminal is already gone.
    fn drop(&mut self) {
        if self.is_running() {
            kill_process(Pid::from_child(&self.child), Signal::TERM).ok();
        }
        let start = Instant::now();
        while self.is_running() && start.elapsed() < STOP_MAX {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.child.kill().ok();
        self.child.wait().ok();
        if let Some(modes) = &self.modes {
            tcsetattr(io::stdin(), OptionalActions::Now, modes).ok();
        }
    }
}
