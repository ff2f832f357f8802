//! A program on a terminal, in a private tmux server.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testbed::Usage;

use super::shell::Shell;
use crate::bench::command_cost::Cost;

/// The dashboard keeps running after these.
const FAILURES: [&str; 3] = ["search failed", "nothing was exported", "│ failed"];

/// Dropping it ends the program.
pub struct Terminal<'a> {
    shell: &'a Shell,
    pid: u32,
    peak_rss_bytes: Option<u64>,
    /// The latest screen, without commas, so that a number matches with or without separators.
    screen: String,
    /// The exit code, once the program has ended.
    status: Option<String>,
    dir: TempDir,
}

impl<'a> Terminal<'a> {
    pub fn open(shell: &'a Shell, command: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let screen = String::new();
        let mut terminal = Self { shell, pid: 0, peak_rss_bytes: None, screen, status: None, dir };
        let start = "set -g remain-on-exit on ; new-session -d -x 170 -y 50 -P -F #{pane_pid} sh";
        let arguments = Shell::arguments(command);
        let words = start.split(' ').chain(arguments.iter().map(String::as_str));
        terminal.pid = terminal.tmux(words)?.trim().parse()?;
        Ok(terminal)
    }

    /// Opens the dashboard, and waits until it has finished its first checks.
    pub fn dashboard(shell: &'a Shell) -> Result<Self> {
        let mut terminal = Self::open(shell, "quorate $CLUSTER --write")?;
        terminal.wait_for(&["1 of 1 alive", "passed"])?;
        Ok(terminal)
    }

    /// Types a line, and returns the screen once it has all the texts.
    pub fn enter(&mut self, line: &str, texts: &[&str]) -> Result<&str> {
        self.tmux(["send-keys", "-l", &format!("{line}\r")])?;
        self.wait_for(texts)
    }

    pub fn wait_for(&mut self, texts: &[&str]) -> Result<&str> {
        self.wait_for_screen(|screen| texts.iter().all(|text| screen.contains(text)))
            .with_context(|| format!("waiting for {texts:?}"))
    }

    pub fn wait_for_screen(&mut self, is_awaited: impl Fn(&str) -> bool) -> Result<&str> {
        self.wait_until(|terminal| is_awaited(&terminal.screen))?;
        Ok(&self.screen)
    }

    pub fn wait_for_success(&mut self) -> Result<()> {
        self.wait_until(|terminal| {
            // tmux can miss the signal of a pane's exit. It then collects the status when its next child exits.
            let _ = terminal.tmux(["run-shell", "true"]);
            terminal.status.as_deref() == Some("0")
        })
    }

    /// The time since `start`, and the program's peak memory so far.
    pub fn cost(&self, start: Instant) -> Cost {
        Cost { elapsed: start.elapsed(), peak_rss_bytes: self.peak_rss_bytes }
    }

    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let start = Instant::now();
        loop {
            self.refresh()?;
            if is_done(self) {
                return Ok(());
            }
            let screen = self.screen.trim_end();
            ensure!(self.status.is_none(), "the program has exited\n{screen}");
            ensure!(!FAILURES.iter().any(|text| screen.contains(text)), "it failed\n{screen}");
            let limit = self.shell.limit;
            ensure!(start.elapsed() < limit, "timed out after {limit:?}\n{screen}");
            // Each look starts a process, which competes with the task.
            std::thread::sleep(Duration::from_millis(10) + start.elapsed() / 50);
        }
    }

    fn refresh(&mut self) -> Result<()> {
        let usage = Usage::of(self.pid).ok().filter(|_| self.status.is_none());
        self.peak_rss_bytes = usage.map(|usage| usage.peak_rss_bytes).or(self.peak_rss_bytes);
        // tmux scrolls the screen to report an exit.
        let look = "display -p #{pane_dead_status}#{pane_dead_signal} ; capture-pane -p -S -5";
        let output = self.tmux(look.split(' '))?;
        let (status, screen) = output.split_once('\n').context("tmux printed nothing")?;
        self.status = (!status.is_empty()).then(|| status.to_owned());
        self.screen = screen.replace(',', "");
        Ok(())
    }

    fn tmux<'w>(&self, words: impl IntoIterator<Item = &'w str>) -> Result<String> {
        let mut command = Command::new("tmux");
        command.arg("-S").arg(self.dir.path().join("socket")).args(["-f", "/dev/null", "-u"]);
        testbed::output(command.args(words).envs(self.shell.variables.iter().cloned()))
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        // A program that hangs could outlive the hangup.
        let kill = "#{?pane_dead,true,kill -KILL #{pane_pid}}";
        self.tmux(["run-shell", kill]).ok();
        self.tmux(["kill-server"]).ok();
    }
}
