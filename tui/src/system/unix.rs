//! Signals, job control and editors.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::shutdown::ShutdownSignal;

/// The environment variable that holds the home directory.
pub const HOME: &str = "HOME";

/// The default editor.
pub const EDITOR: &str = "vi";

/// How long a stop signal may take to reach all threads.
const STOP_GRACE: Duration = Duration::from_millis(50);

/// The signals that request an exit.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    /// Installs the handlers, so these signals no longer terminate the process.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    pub async fn next(&mut self) -> ShutdownSignal {
        tokio::select! {
            _ = self.terminate.recv() => ShutdownSignal::End(SignalKind::terminate().as_raw_value()),
            _ = self.hang_up.recv() => ShutdownSignal::End(SignalKind::hangup().as_raw_value()),
            _ = self.interrupt.recv() => ShutdownSignal::Interrupt,
        }
    }
}

/// Suspends the process until the shell resumes it.
pub fn suspend_self() -> io::Result<()> {
    let ourselves = rustix::process::getpid();
    rustix::process::kill_process(ourselves, rustix::process::Signal::TSTP)?;
    // The signal may reach another thread first. The terminal must not be touched until all threads have stopped.
    std::thread::sleep(STOP_GRACE);
    Ok(())
}

pub fn needs_sudo() -> bool {
    !rustix::process::geteuid().is_root()
}

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Runs the editor through the shell, so its name may include flags and quotes.
pub fn editor(name: &str, path: &Path) -> Command {
    let mut command = Command::new("sh");
    let line = format!("{name} \"$1\"");
    command.arg("-c").arg(line).arg("sh").arg(path);
    command
}
