//! The ancestors and cgroups of a process, which show what supervises it.

use std::fs;
use std::path::PathBuf;

use super::command::is_launcher;
use super::process::{null_separated, program_name};
use crate::installation::host::{Host, file_name};

/// `/proc` is not read atomically, so a reused process ID could form a cycle.
const MAX_ANCESTORS: usize = 64;

fn dir(host: &Host, pid: u32) -> PathBuf {
    host.path(format!("/proc/{pid}"))
}

/// The process, its parent, and so on, without process 1.
pub(super) fn lineage(host: &Host, pid: u32) -> Vec<u32> {
    let parent = |pid: &u32| {
        let status = fs::read(dir(host, *pid).join("status")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok().filter(|parent| *parent > 1)
    };
    std::iter::successors(Some(pid), parent).take(MAX_ANCESTORS).collect()
}

/// The system service in the text of `/proc/PID/cgroup`, once per cgroup hierarchy.
pub(crate) fn services(cgroups: &str) -> impl Iterator<Item = &str> {
    let system = cgroups.lines().filter(|line| !line.contains("/user.slice/"));
    system.filter_map(|line| line.rsplit('/').find(|part| part.ends_with(".service")))
}

/// Whether `lineage[0]` is the unit's main process, or descends from it through scripts only.
///
/// A server that was started from cron, ssh or a CI job is in that service's cgroup too. It has
/// other programs among its ancestors, or beside it if it was detached with `nohup`.
pub(super) fn is_run_by(host: &Host, unit: &str, lineage: &[u32]) -> bool {
    let is_in_unit = |pid: &u32| {
        let cgroups = fs::read_to_string(dir(host, *pid).join("cgroup")).unwrap_or_default();
        services(&cgroups).any(|service| service == unit)
    };
    let runs_script = |pid: &u32| {
        let words = null_separated(&dir(host, *pid).join("cmdline")).unwrap_or_default();
        // An interactive shell has only options.
        let has_operand = words.iter().skip(1).any(|word| !word.starts_with('-'));
        has_operand && program_name(&dir(host, *pid)).is_some_and(|name| is_launcher(&name))
    };
    let Some(main) = lineage.last() else { return false };
    // Since version 248, systemd records which process it started.
    let variables = null_separated(&dir(host, lineage[0]).join("environ")).unwrap_or_default();
    let exec_pid = variables.iter().find_map(|entry| entry.strip_prefix("SYSTEMD_EXEC_PID="));
    let all_descend_from_main = || {
        let all = host.list(&host.path("/proc")).unwrap_or_default();
        let pids = all.iter().filter_map(|dir| file_name(dir).parse().ok());
        pids.filter(is_in_unit).all(|pid| self::lineage(host, pid).contains(main))
    };
    lineage.iter().all(is_in_unit)
        && lineage[1..].iter().all(runs_script)
        && exec_pid.is_none_or(|pid| pid.parse() == Ok(*main))
        && all_descend_from_main()
}
