//! The demo's directory, and the removal of everything that uses it.
//!
//! The demo cannot clean up after SIGKILL, so it starts a janitor: a process that cleans up when its pipe from the demo closes.
//! A parent-death signal would miss the directory, and the member that the recovery wizard starts.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use quorate_advice::QUORATE;
use rustix::process::{Pid, Signal, kill_process};

use super::deadline::POLL_INTERVAL;
use super::error::{DemoError, Result};
use super::variables;

pub const JANITOR_FLAG: &str = "clean-up-after";
/// Every tool of the demo has this variable, with a path in the directory.
pub const RECOVERY_DIR_VARIABLE: &str = "QUORATE_USER_RECOVERY_DIR";

const PREFIX: &str = "quorate-demo-";
const OWN_PROGRAM: &str = "/proc/self/exe";
/// Between SIGTERM and SIGKILL. A dashboard restores the terminal in this time.
const GRACE: Duration = Duration::from_secs(1);
const CLEAN_UP_MAX: Duration = Duration::from_secs(30);

/// Reports what a bare chroot or container may lack.
pub fn check_host() -> Result<()> {
    if !cfg!(target_os = "linux") {
        let hint = "run it in a Linux container or virtual machine";
        return Err(DemoError::unmet("the demo runs only on Linux", hint));
    }
    fs::read_link(OWN_PROGRAM).map_err(|_| {
        let hint = "mount it, as root: mount -t proc proc /proc";
        DemoError::unmet("the demo needs /proc, to find its own program and processes", hint)
    })?;
    File::options().write(true).open("/dev/null").map_err(|error| {
        let hint = "mount the host's /dev, or at least its /dev/null";
        DemoError::unmet(format!("the demo needs /dev/null: {error}"), hint)
    })?;
    Ok(())
}

/// If it is dropped without [`Scratch::remove`], as in a panic, the janitor cleans up.
pub struct Scratch {
    path: PathBuf,
    janitor: Child,
}

impl Scratch {
    pub fn create() -> Result<Self> {
        let parent = std::env::temp_dir();
        // Processes are recognised by this path, so it must have only one spelling.
        let dir = parent.canonicalize().and_then(|parent| {
            if parent.to_str().is_none() {
                return Err(io::Error::other("the path is not UTF-8"));
            }
            let private = Permissions::from_mode(0o700);
            tempfile::Builder::new().prefix(PREFIX).permissions(private).tempdir_in(parent)
        });
        let dir = dir.map_err(|error| {
            let message =
                format!("cannot create the demo's directory in {}: {error}", parent.display());
            DemoError::unmet(message, "set TMPDIR to a directory that you can write to")
        })?;
        let own = std::env::current_exe().map_err(DemoError::system("find this program"))?;
        let mut janitor = variables::command(&own);
        janitor.arg0(QUORATE).args(["demo", &format!("--{JANITOR_FLAG}")]).arg(dir.path());
        janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // In its own process group, it survives a signal to the demo's.
        let janitor = janitor.process_group(0).spawn().map_err(DemoError::file("start", &own))?;
        Ok(Self { path: dir.keep(), janitor })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn remove(mut self) -> Result<()> {
        let outcome = clean_up(&self.path);
        // These fail only if the janitor has already exited.
        self.janitor.kill().ok();
        self.janitor.wait().ok();
        outcome
    }
}

pub fn run_janitor(dir: &Path) -> Result<()> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    if !dir.is_absolute() || !name.starts_with(PREFIX) {
        return Err(DemoError::failed(format!("{} is not a directory of the demo", dir.display())));
    }
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(DemoError::system("wait for the demo"))?;
    clean_up(dir)
}

fn clean_up(dir: &Path) -> Result<()> {
    let start = Instant::now();
    loop {
        // A process that was being started has its command line after this pause.
        std::thread::sleep(POLL_INTERVAL);
        let processes = processes_of(dir);
        let signal = if start.elapsed() < GRACE { Signal::TERM } else { Signal::KILL };
        for pid in &processes {
            // This fails only if the process has just exited.
            kill_process(*pid, signal).ok();
        }
        let is_late = start.elapsed() > CLEAN_UP_MAX;
        if !processes.is_empty() && !is_late {
            continue;
        }
        match fs::remove_dir_all(dir) {
            // The last thread of a killed process may still have created a file.
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty && !is_late => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(DemoError::file("remove", dir)(error));
            }
            _ if processes.is_empty() => return Ok(()),
            _ => {
                return Err(DemoError::timeout("the demo's processes to exit", CLEAN_UP_MAX));
            }
        }
    }
}

/// The servers and tools that use `dir`, whoever started them. An editor that the dashboard has opened is left alone.
fn processes_of(dir: &Path) -> Vec<Pid> {
    let data_dir = format!("\0--data-dir={}/", dir.display());
    let recovery_dir = format!("{RECOVERY_DIR_VARIABLE}={}/", dir.display());
    let own = fs::read_link(OWN_PROGRAM).ok();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let found = processes.filter(|process| {
        let has = |file: &str, text: &str| {
            let bytes = fs::read(process.path().join(file)).unwrap_or_default();
            String::from_utf8_lossy(&bytes).contains(text)
        };
        let is_tool = fs::read_link(process.path().join("exe")).ok() == own;
        has("cmdline", &data_dir) || (is_tool && has("environ", &recovery_dir))
    });
    found.filter_map(|process| Pid::from_raw(process.file_name().to_str()?.parse().ok()?)).collect()
}
