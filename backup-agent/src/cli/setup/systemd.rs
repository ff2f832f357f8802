//! What `setup` needs from systemd: an account, and a running service.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_backup::error::{BackupError, Result};
use quorate_control::program;
use quorate_host::installation::host_root;

use super::directory_store::backups_in;
use crate::cli::service::{self, UNIT, on_host};
use crate::daemon::{Role, Status};

/// The system account that owns directory stores, and that runs the service under an old systemd.
pub const ACCOUNT: &str = "quorate-backup";
pub(super) const RENEWAL_UNIT: &str = "quorate-backup-agent-renewal";

/// Longer than the agents' lease, which a restarted agent may have to wait for.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// False if the host's file system is only mounted here, because `systemctl` would then reach the wrong systemd.
pub(super) fn is_this_host() -> bool {
    host_root() == Path::new("/")
}

/// Whether systemd is running on the host.
pub(super) fn is_running() -> bool {
    is_this_host() && Path::new("/run/systemd/system").exists()
}

/// The account's user and group IDs.
pub(super) fn account_ids() -> Result<(u32, u32)> {
    let passwd = fs::read_to_string(on_host("/etc/passwd")).unwrap_or_default();
    let line = passwd.lines().find(|line| line.split(':').next() == Some(ACCOUNT));
    let mut ids = line.unwrap_or_default().split(':').skip(2).map(|id| id.parse().ok());
    ids.next().flatten().zip(ids.next().flatten()).ok_or_else(|| {
        let hint = format!("Create it with `useradd --system {ACCOUNT}`, then run setup again.");
        BackupError::refused(format!("the account {ACCOUNT} is not in /etc/passwd"), hint)
    })
}

/// The user ID that another host's service has left on a shared store, if this host's account can still be given that ID.
pub(super) fn adoptable_id(store: &Path) -> Option<u32> {
    let uid = fs::metadata(store).ok()?.uid();
    let passwd = fs::read_to_string(on_host("/etc/passwd")).ok()?;
    let is_taken = passwd.lines().any(|line| line.split(':').nth(2) == Some(&uid.to_string()));
    let has_backups = !backups_in(store).is_empty();
    (has_backups && !is_taken && account_ids().is_err()).then_some(uid)
}

/// Creates the account unless it exists. It will write to `directories`. CentOS 7 has no `systemd-sysusers`.
pub(super) fn create_account(directories: &[PathBuf]) -> Result<()> {
    if account_ids().is_ok() {
        return Ok(());
    }
    let root = host_root().display().to_string();
    let options = ["--system", "--user-group", "--home-dir=/", "--shell=/usr/sbin/nologin"];
    let uid = directories.iter().find_map(|store| adoptable_id(store));
    let uid = uid.map(|uid| format!("--uid={uid}"));
    let mut arguments = vec!["--root", &root];
    arguments.extend(options.into_iter().chain(uid.as_deref()).chain([ACCOUNT]));
    program::run("useradd", &arguments)
        .map(drop)
        .map_err(|error| BackupError::system(error.to_string(), program::HINT))
}

pub(super) fn is_service_directory(directory: &Path) -> bool {
    let owner = fs::metadata(directory).ok().map(|metadata| metadata.uid());
    owner.is_some() && owner == account_ids().ok().map(|(uid, _)| uid)
}

/// Creates the directory as needed.
pub(super) fn give_to_service(directory: &Path) -> Result<()> {
    if is_service_directory(directory) {
        return Ok(());
    }
    let (uid, gid) = account_ids()?;
    let missing: Vec<_> = directory.ancestors().take_while(|path| !path.exists()).collect();
    for dir in missing.into_iter().rev() {
        // The service must be able to pass through the parents, whatever the caller's umask is.
        let mode = fs::Permissions::from_mode(if dir == directory { 0o700 } else { 0o755 });
        let created = fs::DirBuilder::new().mode(0o700).create(dir);
        created
            .and_then(|()| fs::set_permissions(dir, mode))
            .map_err(BackupError::io("create", dir))?;
    }
    chown(directory, Some(uid), Some(gid)).map_err(BackupError::io("chown", directory))
}

/// Whether the unit ran and was enabled before `setup` changed it.
pub(super) struct PreviousState {
    was_active: bool,
    was_enabled: bool,
}

impl PreviousState {
    pub fn read() -> Self {
        // `is-active` fails for a unit that is waiting to be restarted.
        let state = property("ActiveState").unwrap_or_default();
        Self {
            was_active: matches!(&*state, "active" | "activating" | "reloading"),
            was_enabled: systemctl(&["is-enabled", UNIT]).is_ok(),
        }
    }

    /// Stops the service while `revert_files` runs.
    pub fn restore(&self, revert_files: impl FnOnce() -> Result<()>) -> Result<()> {
        // These fail if systemd has never loaded the unit.
        _ = systemctl(&["stop", UNIT]);
        if !self.was_enabled {
            _ = systemctl(&["disable", "--quiet", UNIT]);
        }
        revert_files()?;
        systemctl(&["daemon-reload"])?;
        if self.was_active {
            restart()?;
        }
        Ok(())
    }
}

/// Keeps new credentials from restarting the service during its first backup. Its start resumes the watch.
pub(super) fn pause_renewals() {
    // This fails for a unit that is not installed yet.
    for unit in [&format!("{RENEWAL_UNIT}.path"), RENEWAL_UNIT] {
        _ = systemctl(&["stop", unit]);
    }
}

/// Enables the service, and starts it afresh.
pub(super) fn enable() -> Result<()> {
    systemctl(&["daemon-reload"])?;
    systemctl(&["enable", "--quiet", UNIT])?;
    restart()
}

fn restart() -> Result<()> {
    // Otherwise a few runs of `setup` in a row exceed systemd's limit on starts.
    _ = systemctl(&["reset-failed", UNIT]);
    systemctl(&["restart", UNIT]).map(drop)
}

pub(super) fn is_enabled_and_healthy() -> bool {
    let is_healthy = |pid: &str| status_of(pid).is_some_and(|status| status.healthy);
    PreviousState::read().was_enabled
        && main_pid().is_ok_and(|pid| problem(&pid).is_none() && is_healthy(&pid))
}

/// Returns the problem of a service that keeps running, but does not become healthy.
pub(super) async fn wait_until_healthy() -> Result<Option<String>> {
    let (pid, deadline) = (main_pid()?, Instant::now() + START_TIMEOUT);
    while problem(&pid).is_some() && Instant::now() < deadline {
        require_running(&pid)?;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(problem(&pid))
}

pub(super) fn require_running(pid: &str) -> Result<()> {
    match pid != "0" && main_pid()? == pid {
        true => Ok(()),
        false => Err(failed("the service exits with the new settings".into())),
    }
}

pub(super) fn main_pid() -> Result<String> {
    property("MainPID")
}

fn property(name: &str) -> Result<String> {
    let printed = systemctl(&["show", &format!("--property={name}"), UNIT])?;
    Ok(printed.split_once('=').map_or("", |(_, value)| value.trim()).to_owned())
}

/// The status file, once this process has written it.
pub(super) fn status_of(pid: &str) -> Option<Status> {
    service::status(&service::read().ok()?).filter(|status| pid.parse() == Ok(status.pid))
}

/// Why the service does not work yet, according to its status file. An agent that has taken part in the election of the
/// active agent has reached both the cluster and the store.
fn problem(pid: &str) -> Option<String> {
    let Some(status) = status_of(pid) else {
        return Some("it has not written its status file".to_owned());
    };
    let is_elected = matches!(status.role, Role::Active | Role::Standby);
    if is_elected && status.ready && status.last_success_at.is_some() {
        return None;
    }
    let reason = status.problem.or(status.lease_error).or(status.last_error);
    Some(reason.unwrap_or_else(|| "it cannot reach the cluster".to_owned()))
}

/// Returns the standard output.
fn systemctl(arguments: &[&str]) -> Result<String> {
    program::run("systemctl", arguments).map_err(|error| failed(error.to_string()))
}

pub(super) fn failed(what: String) -> BackupError {
    let hint = format!("Read the log with `journalctl -u {UNIT}`, then run setup again.");
    BackupError::configuration(what, hint)
}
