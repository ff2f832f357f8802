//! Job control, editors, and facts about this process.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The default editor.
pub const EDITOR: &str = "vi";

/// How long a stop signal may take to reach all threads.
const STOP_GRACE: Duration = Duration::from_millis(50);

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

/// The user and group IDs of the account that has become root with `sudo`.
pub fn sudo_user() -> Option<(u32, u32)> {
    let id = |name: &str| std::env::var(name).ok()?.parse::<u32>().ok();
    id("SUDO_UID").zip(id("SUDO_GID")).filter(|_| rustix::process::geteuid().is_root())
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
