//! Running servers, from `/proc`.
//!
//! A process chooses its own name, arguments and environment, so these prove nothing. Its user IDs and its executable come from
//! the kernel. `/proc` shows the IDs as the reader's user namespace sees them, so root in a user's own namespace is not root.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, fs};

use super::command::is_member;
use super::mount_table::MountTable;
use crate::candidate::{Candidate, server_named};
use crate::endpoints::Network;
use crate::host::{Host, file_name, ownership};
use crate::installation::{Control, Kind, Mount, Owner, Server, Setting, SettingSource};
use crate::launch::Launch;

pub(crate) struct Process {
    pub pid: u32,
    pub parent: u32,
    /// `None` for k3s, which runs etcd inside its own process.
    pub server: Option<Server>,
    pub launch: Launch,
    /// Whether the environment and the executable could be read. If not, the settings are unknown.
    pub is_readable: bool,
    /// It has its own root file system.
    pub is_contained: bool,
    /// It has its own network namespace.
    pub is_isolated: bool,
    /// Real, effective, saved and file system IDs. A setuid program that a user started keeps that user's real ID.
    uids: Vec<u32>,
    cgroups: String,
}

pub(crate) fn processes(host: &Host) -> Vec<Process> {
    // If the host's root is mounted into a container, this process's own namespaces are the container's.
    let reference = host.path(if host.is_own_root() { "/proc/self" } else { "/proc/1" });
    let mounts = MountTable::read(&reference);
    let dirs = host.list(&host.path("/proc")).unwrap_or_default();
    dirs.iter().filter_map(|dir| Process::read(host, dir, &reference, &mounts)).collect()
}

impl Process {
    fn read(host: &Host, dir: &Path, reference: &Path, of_host: &MountTable) -> Option<Process> {
        let pid = file_name(dir).parse().ok()?;
        let program = program_name(dir)?;
        let server = server_named(&program);
        if server.is_none() && !matches!(program.as_str(), "k3s" | "k3s-server") {
            return None;
        }
        // An exited process that its parent has not collected has no command line.
        let words = null_separated(&dir.join("cmdline")).filter(|words| !words.is_empty())?;
        let is_k3s_server = || words.iter().flat_map(|it| it.split(' ')).nth(1) == Some("server");
        if !is_member(&words[1..]) || (server.is_none() && !is_k3s_server()) {
            return None;
        }
        let status = String::from_utf8_lossy(&fs::read(dir.join("status")).ok()?).into_owned();
        let numbers = |key: &str| -> Vec<u32> {
            let line = status.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
            line.split_whitespace().filter_map(|number| number.parse().ok()).collect()
        };
        let uids = numbers("Uid:");
        let variables = null_separated(&dir.join("environ"));
        let mounts = MountTable::read(dir);
        let is_contained = mounts.is_container(of_host);
        let mut mounts = mounts.translate(of_host, host);
        if is_contained && mounts.iter().all(|mount| mount.container != Path::new("/")) {
            mounts.push(Mount { host: dir.join("root"), container: "/".into() });
        }
        let network = |dir: &Path| dir.join("ns/net").read_link().ok();
        Some(Process {
            pid,
            parent: *numbers("PPid:").first()?,
            server,
            is_readable: variables.is_some() && dir.join("exe").read_link().is_ok(),
            is_contained,
            is_isolated: network(dir).zip(network(reference)).is_some_and(|(it, ours)| it != ours),
            launch: Launch {
                args: words[1..].to_vec(),
                file: None,
                environment: environment(&variables.unwrap_or_default()),
                working_dir: dir.join("cwd").read_link().unwrap_or_default(),
                mounts,
                owner: Some(Owner { uid: *uids.get(1)?, gid: *numbers("Gid:").get(1)? }),
            },
            uids,
            cgroups: fs::read_to_string(dir.join("cgroup")).unwrap_or_default(),
        })
    }

    pub fn is_trusted(&self, host: &Host, service: Option<Owner>) -> bool {
        self.uids.iter().all(|uid| host.trusts(*uid, service))
    }

    /// The system service that contains the process, once per cgroup hierarchy.
    fn units(&self) -> impl Iterator<Item = &str> {
        let system = self.cgroups.lines().filter(|line| !line.contains("/user.slice/"));
        system.filter_map(|line| line.rsplit('/').find(|part| part.ends_with(".service")))
    }

    pub fn is_in(&self, unit: &str) -> bool {
        self.units().any(|it| it == unit)
    }

    /// Whether the process runs in a pod. Pods are not trusted, because any Kubernetes user may be able to start one as root.
    pub fn is_in_pod(&self) -> bool {
        self.is_contained && self.cgroups.contains("kubepods")
    }

    /// The member as it is running. `None` if its settings are unknown.
    pub fn candidate(&self, host: &Host) -> Option<Candidate> {
        let server = self.server.filter(|_| self.is_readable)?;
        // Match the unit by name, because it may start the server through a script. Other units do not count: a server
        // started from cron or ssh also belongs to the unit of cron or sshd.
        let unit =
            self.units().find(|unit| unit.contains("etcd") || unit.contains("quorate-server"));
        let (kind, control) = match unit {
            Some(unit) => (Kind::Systemd, Control::Systemd { unit: unit.to_owned() }),
            None => (Kind::Process, Control::Unmanaged),
        };
        let separate = Network::Separate { published: Vec::new(), address: None };
        Some(Candidate {
            server,
            pid: Some(self.pid),
            network: if self.is_isolated { separate } else { Network::Host },
            ..Candidate::new(host, kind, control, self.to_string(), self.launch.clone())?
        })
    }
}

impl fmt::Display for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "process {}", self.pid)
    }
}

/// The file name of the executable. If that is unreadable, the name that the process gave itself.
fn program_name(dir: &Path) -> Option<String> {
    let link = dir.join("exe");
    let Ok(executable) = link.read_link() else {
        return Some(fs::read_to_string(dir.join("comm")).ok()?.trim_end().to_owned());
    };
    // An upgrade replaces the file while the server runs.
    let name = file_name(&executable).trim_end_matches(" (deleted)");
    // Ignore setuid programs: a user could hard-link `sudo` under a server's name and run it with any arguments.
    let is_setuid = || fs::metadata(&link).is_ok_and(|it| ownership(&it).1 & 0o4000 != 0);
    (server_named(name).is_none() || !is_setuid()).then(|| name.to_owned())
}

fn null_separated(file: &Path) -> Option<Vec<String>> {
    let bytes = fs::read(file).ok()?;
    Some(String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect())
}

/// Parses `NAME=value` entries that come from no file.
pub(super) fn environment(entries: &[String]) -> BTreeMap<String, Setting> {
    let entry = |(name, value): (&str, &str)| {
        let source = SettingSource::Variable { file: None };
        (name.to_owned(), Setting { value: value.to_owned(), source })
    };
    entries.iter().filter_map(|entry| entry.split_once('=')).map(entry).collect()
}
