//! A child process with a log file. It is killed on drop.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::Usage;

/// The log line that marks a server as ready.
const READY: &str = "ready to serve client requests";
/// etcd 3.4 logs this instead. The source file must match too, because Quorate logs the same text before it is ready.
const READY_3_4: [&str; 2] = ["embed/serve.go", "serving client traffic"];
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for SIGSTOP to take effect.
const SIGSTOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A process that can be started repeatedly. Its output goes to a log file.
pub struct Process {
    pub name: String,
    pub log: PathBuf,
    pub(crate) command: Vec<OsString>,
    environment: Vec<(String, String)>,
    child: Option<Child>,
    /// The log's length at the latest start.
    log_start: u64,
}

impl Process {
    /// Does not start the process. The log is `dir/NAME.log`.
    pub fn new(name: &str, dir: &Path, program: &Path, arguments: &[String]) -> Self {
        let words = arguments.iter().map(OsString::from);
        Self {
            name: name.to_owned(),
            log: dir.join(format!("{name}.log")),
            command: std::iter::once(program.into()).chain(words).collect(),
            environment: Vec::new(),
            child: None,
            log_start: 0,
        }
    }

    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds an argument to the command line of the next start.
    pub fn add_argument(&mut self, argument: &str) {
        self.command.push(argument.into());
    }

    /// Changes the binary for the next start, and keeps the arguments.
    pub fn set_program(&mut self, program: &Path) {
        self.command[0] = program.into();
    }

    /// Starts the process, appending its output to the log.
    pub fn start(&mut self) -> Result<()> {
        let log = self.open_log()?;
        self.log_start = log.metadata()?.len();
        let errors = log.try_clone()?;
        let (program, arguments) = self.command.split_first().context("empty command")?;
        let mut command = Command::new(program);
        command.args(arguments).envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        let child = command.spawn().with_context(|| program.display().to_string())?;
        self.child = Some(child);
        Ok(())
    }

    fn open_log(&self) -> Result<File> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        log.with_context(|| self.log.display().to_string())
    }

    /// Waits until the process logs that it is ready, and returns how long that took. On failure, the error includes the end of the log.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<Duration> {
        let start = Instant::now();
        loop {
            if self.log_text().lines().any(is_ready) {
                return Ok(start.elapsed());
            }
            if let Some(status) = self.exit_status()? {
                bail!("{} exited before it was ready ({status})\n{}", self.name, self.log_end());
            }
            if start.elapsed() > limit {
                bail!("{} was not ready within {limit:?}\n{}", self.name, self.log_end());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Starts the process and waits until it is ready.
    pub fn start_and_wait(&mut self, limit: Duration) -> Result<Duration> {
        self.start()?;
        self.wait_ready(limit)
    }

    /// What the process has printed since its last start.
    pub fn log_text(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        let start = usize::try_from(self.log_start).unwrap_or(usize::MAX).min(bytes.len());
        String::from_utf8_lossy(&bytes[start..]).into_owned()
    }

    /// Succeeds if `text` has been logged since the last start. Otherwise returns the end of the log, for [`crate::wait`] to show.
    pub fn has_logged(&self, text: &str) -> Result<(), String> {
        if self.log_text().contains(text) { Ok(()) } else { Err(self.log_end()) }
    }

    /// The last lines of the log, for an error message.
    pub fn log_end(&self) -> String {
        let log = self.log_text();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(12)..].join("\n")
    }

    pub fn pid(&self) -> Result<u32> {
        self.child.as_ref().map(Child::id).with_context(|| format!("{} is not running", self.name))
    }

    pub fn is_running(&mut self) -> bool {
        self.child.is_some() && matches!(self.exit_status(), Ok(None))
    }

    fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        let child = self.child.as_mut().with_context(|| format!("{} is not running", self.name))?;
        Ok(child.try_wait()?)
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let mut child =
            self.child.take().with_context(|| format!("{} was not started", self.name))?;
        Ok(child.wait()?)
    }

    /// Fails if the process is not running.
    pub fn usage(&self) -> Result<Usage> {
        Usage::of(self.pid()?)
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and returns how long the exit took. If the process is still running after `limit`, kills it and fails.
    pub fn stop(&mut self, limit: Duration) -> Result<Duration> {
        self.signal(Signal::TERM)?;
        let start = Instant::now();
        while self.exit_status()?.is_none() {
            if start.elapsed() > limit {
                self.kill()?;
                bail!("{} did not stop within {limit:?} of SIGTERM and was killed", self.name);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.child = None;
        Ok(start.elapsed())
    }

    /// Sends a signal, and fails if the process is not running. For SIGSTOP, also waits until every thread has stopped:
    /// the kernel delivers the signal to one thread, and on a busy host the others keep serving until that thread is scheduled.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.pid()?)?).context("PID is zero")?;
        kill_process(pid, signal)?;
        let deadline = Instant::now() + SIGSTOP_TIMEOUT;
        while signal == Signal::STOP && has_active_thread(pid) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }
}

/// Whether any thread is running (`R`) or sleeping (`S`). A thread in disk wait does not count: it stops before it returns to user space.
fn has_active_thread(pid: Pid) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()));
    threads.into_iter().flatten().flatten().any(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'S']))
    })
}

fn is_ready(line: &str) -> bool {
    line.contains(READY) || READY_3_4.iter().all(|part| line.contains(part))
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill().ok();
    }
}
