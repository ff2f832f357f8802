//! How a plain process was started, so that it can start again with the same arguments, environment, working directory and log.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_files::OwnerOnly;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use crate::program::{null_terminated, variables_of};
use crate::state;

/// Kept out of the journal, because the environment may hold secrets.
#[derive(Serialize, Deserialize)]
pub struct Launch {
    pub data_dir: PathBuf,
    pub program: PathBuf,
    arguments: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    working_dir: PathBuf,
    pub log: PathBuf,
}

impl Launch {
    /// `None` if a child of this program could not take the place of the process.
    pub fn read(pid: Pid, data_dir: &Path) -> Option<Self> {
        let number = pid.as_raw_nonzero().to_string();
        let dir = Path::new("/proc").join(&number);
        let link = |name| fs::read_link(dir.join(name)).ok();
        let variables = variables_of(&dir)?;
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

    pub fn start(&self) -> io::Result<()> {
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
