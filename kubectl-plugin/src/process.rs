//! Runs a command of `quorate` as if the user had started it, and leaves no process behind.

use std::io::{self, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};

use quorate_advice::{WORKLOAD_VARIABLE, Workload, own_command};
use quorate_context::{Error, Result};
use rustix::process::{Pid, Signal, getpgrp, kill_process};
use tokio::process::Command;
use tokio::signal::unix::{self, SignalKind};

pub fn quorate() -> Command {
    let mut command = Command::from(own_command());
    command.kill_on_drop(true);
    command
}

/// A command whose advice is for these pods.
pub fn quorate_for(workload: &Workload) -> Command {
    let mut command = quorate();
    command.env(WORKLOAD_VARIABLE, serde_json::json!(workload).to_string());
    command
}

pub fn cannot_run(tool: &Command, error: &io::Error) -> Error {
    Error::failed(format!("cannot run {}: {error}", tool.as_std().get_program().display()))
}

pub struct Signals([unix::Signal; 3]);

impl Signals {
    pub fn catch() -> Result<Self> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let failed = |error| Error::failed(format!("cannot handle signals: {error}"));
        let [interrupt, terminate, hangup] = kinds.map(|kind| unix::signal(kind).map_err(failed));
        Ok(Self([interrupt?, terminate?, hangup?]))
    }

    async fn next(&mut self) -> Signal {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
            _ = hangup.recv() => Signal::HUP,
        }
    }

    /// Drops `work` at a signal, so that it cleans up.
    pub async fn interruptible<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            _ = self.next() => Err(Error::failed("interrupted")),
            result = work => result,
        }
    }

    /// Passes signals on and waits, because the tool may need the tunnels to release a lock.
    pub async fn run(&mut self, tool: &mut Command, group: Option<&Group>) -> Result<()> {
        let mut child = tool.spawn().map_err(|error| cannot_run(tool, &error))?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        group.inspect(|group| group.set_tool(child.id()));
        let status = loop {
            let signal = tokio::select! {
                status = child.wait() => break status.map_err(|error| cannot_run(tool, &error))?,
                signal = self.next() => signal,
            };
            // The terminal has already sent Ctrl-C to the tool.
            if let Some(pid) = pid.filter(|_| signal != Signal::INT || !is_in_foreground()) {
                let _has_exited = kill_process(pid, signal);
            }
        };
        group.inspect(|group| group.set_tool(None));
        outcome(status)
    }
}

/// A tool that fails has printed the cause, so the error has only its exit code, as a shell reports it.
pub fn outcome(status: ExitStatus) -> Result<()> {
    if status.success() {
        return Ok(());
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Err(Error::silent(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
}

fn is_in_foreground() -> bool {
    let terminal = std::fs::File::open("/dev/tty");
    terminal.is_ok_and(|terminal| rustix::termios::tcgetpgrp(terminal) == Ok(getpgrp()))
}

/// The process group of the `kubectl port-forward` tunnels. It ends with the plugin, even after
/// SIGKILL: its leader is a shell that waits for a pipe from the plugin to close, because macOS has
/// no parent-death signal. Ctrl-C does not reach the group.
pub struct Group(Child);

impl Group {
    /// The leader also removes `socket` and its directory.
    pub fn start(socket: &Path) -> io::Result<Self> {
        let script = r#"trap '' HUP TTIN TTOU
            while read line; do tool=$line; done
            [ -z "$tool" ] || kill "$tool"
            rm -f "$0"; rmdir "${0%/*}"; kill -9 0"#;
        let mut leader = std::process::Command::new("/bin/sh");
        leader.args(["-c", script]).arg(socket).process_group(0);
        leader.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }

    /// Names the tool that the leader terminates when the plugin exits. The tool is not in this
    /// group: it stays in the plugin's, where it has the terminal.
    fn set_tool(&self, pid: Option<u32>) {
        if let Some(mut pipe) = self.0.stdin.as_ref() {
            drop(writeln!(pipe, "{}", pid.map(|pid| pid.to_string()).unwrap_or_default()));
        }
    }

    pub fn id(&self) -> i32 {
        self.0.id().cast_signed()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // `wait` first closes the leader's stdin, which makes the leader end the group.
        drop(self.0.wait());
    }
}
