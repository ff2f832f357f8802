//! Signals, stopping and editors of Linux and macOS; Windows has `windows.rs`.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::shutdown::Asked;

/// The variable that names the user's folder.
pub const HOME: &str = "HOME";

/// The editor of those who name none.
pub const EDITOR: &str = "vi";

/// How long a stop signal may take to reach all threads.
const STOP_GRACE: Duration = Duration::from_millis(50);

/// The signals that ask a program to end.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    /// From now on they end nothing by themselves.
    ///
    /// # Errors
    /// The system does not tell of signals.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// The next one.
    pub async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.terminate.recv() => Asked::End(SignalKind::terminate().as_raw_value()),
            _ = self.hang_up.recv() => Asked::End(SignalKind::hangup().as_raw_value()),
            _ = self.interrupt.recv() => Asked::Interrupt,
        }
    }
}

/// Stands still until the shell continues us.
///
/// # Errors
/// The system does not let us.
pub fn stop_ourselves() -> io::Result<()> {
    let ourselves = rustix::process::getpid();
    rustix::process::kill_process(ourselves, rustix::process::Signal::TSTP)?;
    // The signal may reach another thread first; until all stand still the terminal must not be touched.
    std::thread::sleep(STOP_GRACE);
    Ok(())
}

/// Gives a program a group of its own: Ctrl-C in another that has the terminal is not meant for it.
pub fn set_apart(command: &mut tokio::process::Command) {
    command.process_group(0);
}

/// What this machine is called.
pub fn machine_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Starts an editor as everywhere the shell reads its name: flags may follow, and quotes.
pub fn editor(name: &str, path: &Path) -> Command {
    let mut command = Command::new("sh");
    let line = format!("{name} \"$1\"");
    command.arg("-c").arg(line).arg("sh").arg(path);
    command
}
