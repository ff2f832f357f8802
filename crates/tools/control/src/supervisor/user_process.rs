//! Stops a member that the caller runs as a plain process, and starts it again with the same arguments, environment,
//! working directory and log. If that is not possible, the operator is asked, as in `by_hand`.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_advice::shell::quote;
use quorate_files::OwnerOnly;
use quorate_files::durable::write_atomic;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use super::by_hand::ByHand;
use super::interface::{Commands, Observed, SETTLE_TIME, Supervisor};
use crate::config_file::remove;
use crate::error::{ControlError, Result};
use crate::member::{MemberSetup, is_in_use};
use crate::state::{self, LAUNCH};

pub struct UserProcess<'a>(pub &'a MemberSetup);

impl UserProcess<'_> {
    /// The journal's process ID is not used: after a restart, it may belong to another process.
    fn pid(&self) -> Option<Pid> {
        let mut found = quorate_host::installation::detect().installations.into_iter();
        let own =
            found.find(|it| it.is_user_process() && it.data_dir == self.0.installation.data_dir)?;
        Pid::from_raw(own.pid?.try_into().ok()?)
    }

    fn saved_launch(&self) -> Option<Launch> {
        let launch: Launch = serde_json::from_slice(&fs::read(state::path(LAUNCH)).ok()?).ok()?;
        (launch.data_dir == self.0.real_data_dir).then_some(launch)
    }
}

impl Supervisor for UserProcess<'_> {
    fn label(&self) -> String {
        format!("the process of {}", self.0.name())
    }

    fn commands(&self) -> Commands {
        let mut commands = ByHand(self.0).commands();
        if let Some(launch) = self.saved_launch() {
            commands.log = format!("tail {}", quote(launch.log.display().to_string()));
        }
        commands
    }

    fn observe(&self) -> Result<Observed> {
        ByHand(self.0).observe()
    }

    fn stop(&self, id: &str) -> Result<()> {
        let Some(pid) = self.pid() else { return ByHand(self.0).stop(id) };
        let launch = Launch::read(pid, &self.0.real_data_dir);
        let Some(json) = launch.and_then(|launch| serde_json::to_vec(&launch).ok()) else {
            remove(&state::path(LAUNCH))?;
            return ByHand(self.0).stop(id);
        };
        write_atomic(&state::path(LAUNCH), &json)?;
        kill_process(pid, Signal::TERM).or_else(|_| ByHand(self.0).stop(id))
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        if !should_start || is_in_use(&self.0.data_dir()) || self.pid().is_some() {
            return Ok(());
        }
        match self.saved_launch() {
            Some(launch) => launch.start().map_err(ControlError::io("start", &launch.program)),
            None => ByHand(self.0).unblock(true),
        }
    }

    fn settle_time(&self) -> Duration {
        SETTLE_TIME
    }

    fn has_restarted(&self) -> Result<bool> {
        ByHand(self.0).has_restarted()
    }
}

/// Kept out of the journal, because the environment may hold secrets.
#[derive(Serialize, Deserialize)]
struct Launch {
    data_dir: PathBuf,
    program: PathBuf,
    arguments: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    working_dir: PathBuf,
    log: PathBuf,
}

impl Launch {
    /// `None` if a child of this program could not take the place of the process.
    fn read(pid: Pid, data_dir: &Path) -> Option<Self> {
        let number = pid.as_raw_nonzero().to_string();
        let dir = Path::new("/proc").join(&number);
        let link = |name| fs::read_link(dir.join(name)).ok();
        let assignment = |entry: &OsString| {
            let mut parts = entry.as_bytes().splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
            Some((parts.next()?.to_owned(), parts.next()?.to_owned()))
        };
        let variables =
            Vec::from_iter(null_terminated(&dir.join("environ"))?.iter().filter_map(assignment));
        // Detection reads neither a user's systemd units nor the files of supervisord.
        let is_supervised = variables.iter().any(|(name, value)| {
            name == "SUPERVISOR_ENABLED" || (name == "SYSTEMD_EXEC_PID" && *value == *number)
        });
        if is_supervised
            || pid.is_init()
            || link("ns/net") != fs::read_link("/proc/self/ns/net").ok()
        {
            return None;
        }
        Some(Self {
            data_dir: data_dir.to_owned(),
            // An upgrade replaces the file while the server runs.
            program: Some(PathBuf::from(link("exe")?.to_str()?.trim_end_matches(" (deleted)")))
                .filter(|file| file.is_file())?,
            arguments: null_terminated(&dir.join("cmdline"))?.into_iter().skip(1).collect(),
            variables,
            working_dir: link("cwd").filter(|dir| dir.is_dir())?,
            log: link("fd/2")
                .filter(|log| log.is_file() && append_to(log).is_ok())
                .unwrap_or_else(|| state::path("member.log")),
        })
    }

    fn start(&self) -> io::Result<()> {
        let log = append_to(&self.log)?;
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).env_clear().envs(self.variables.iter().cloned());
        command
            .current_dir(&self.working_dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        // In a separate process group, it receives neither Ctrl-C nor the terminal's hangup.
        command.process_group(0).spawn().map(drop)
    }
}

fn append_to(log: &Path) -> io::Result<File> {
    // etcd logs the keys of slow requests.
    File::options().create(true).append(true).owner_only().open(log)
}

fn null_terminated(file: &Path) -> Option<Vec<OsString>> {
    let bytes = fs::read(file).ok()?;
    let entries = bytes.strip_suffix(b"\0").unwrap_or(&bytes).split(|byte| *byte == 0);
    Some(entries.map(|entry| OsStr::from_bytes(entry).to_owned()).collect())
}
