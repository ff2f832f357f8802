//! What stands on Windows for signals, stopping and editors; all others have `unix.rs`.

use std::io;
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::Command;

use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use super::shutdown::Asked;

/// The variable that names the user's folder.
pub const HOME: &str = "USERPROFILE";

/// The editor of those who name none.
pub const EDITOR: &str = "notepad";

/// What `SIGHUP` and `SIGTERM` are elsewhere.
const HANG_UP: i32 = 1;
const TERMINATE: i32 = 15;

/// What asks a program to end.
pub struct Signals {
    c: CtrlC,
    stop: CtrlBreak,
    close: CtrlClose,
}

impl Signals {
    /// From now on they end nothing by themselves.
    ///
    /// # Errors
    /// The system does not tell of them.
    pub fn new() -> io::Result<Self> {
        Ok(Self { c: ctrl_c()?, stop: ctrl_break()?, close: ctrl_close()? })
    }

    /// The next one.
    pub async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.stop.recv() => Asked::End(TERMINATE),
            _ = self.close.recv() => Asked::End(HANG_UP),
            _ = self.c.recv() => Asked::Interrupt,
        }
    }
}

/// Shells of Windows continue nobody, so the program goes on at once.
///
/// # Errors
/// None; elsewhere there are some.
pub fn stop_ourselves() -> io::Result<()> {
    Ok(())
}

/// `CREATE_NEW_PROCESS_GROUP`.
const NEW_GROUP: u32 = 0x200;

/// Gives a program a group of its own: Ctrl-C in another that has the terminal is not meant for it.
pub fn set_apart(command: &mut tokio::process::Command) {
    command.creation_flags(NEW_GROUP);
}

/// What this machine is called.
pub fn machine_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_else(|_| "unknown".to_owned())
}

/// Starts an editor as the command prompt reads its name: flags may follow, and quotes.
pub fn editor(name: &str, path: &Path) -> Command {
    let mut command = Command::new("cmd");
    // The prompt takes the outer quotes away and has rules of its own for the rest. A file's name holds none.
    command.arg("/C").raw_arg(format!("\"{name} \"{}\"\"", path.display()));
    command
}
