//! A static pod's last attempt. The kubelet keeps one log file for each start of a container.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde_json::Value;

use super::file::{is_running, tail, unreadable};
use super::journal;
use super::last::{Attempt, Ending, LogLine, Restarts, Writer};
use crate::installation::host::{Host, ReadError, inode_time};
use crate::installation::installed::Installation;

pub(super) fn of_kubelet(
    host: &Host,
    member: &Installation,
    manifest: &Path,
    since: Timestamp,
) -> Attempt {
    let mut attempt = attempt(host, member, &pod_name(host, member, manifest), since);
    if attempt.ending == Ending::Running {
        return attempt;
    }
    if member.parked_manifest.is_some() {
        attempt.ending = Ending::Stopped;
    } else if let Ok(lines) = &mut attempt.log
        && journal::is_down(host, "kubelet.service")
    {
        let at = lines.last().map_or(since, |line| line.at);
        lines.push(LogLine::of_supervisor(at, "the kubelet is not running"));
    }
    attempt
}

/// A log file is named for the number of restarts before it. An edit of the manifest begins a new directory.
pub(super) fn restarts(host: &Host, member: &Installation, manifest: &Path) -> Option<Restarts> {
    let newest = newest_log(host, &pod_name(host, member, manifest)).ok()?;
    restarts_before(host, &newest, manifest)
}

fn restarts_before(host: &Host, newest: &Path, manifest: &Path) -> Option<Restarts> {
    let count: usize = newest.file_stem()?.to_str()?.parse().ok()?;
    let log = read(host, &newest.with_file_name(format!("{}.log", count.checked_sub(1)?))).ok()?;
    // A pod is stopped and started by moving its manifest away and back, and the kubelet counts that as a restart.
    let started = read(host, newest).ok().and_then(|lines| Some(lines.first()?.at));
    let moved = host.resolve(manifest).symlink_metadata().ok().and_then(inode_time);
    let is_started_by_hand = moved.is_some_and(|moved| {
        log.last().is_some_and(|last| last.at < moved) && started.is_none_or(|at| moved < at)
    });
    if is_started_by_hand {
        return None;
    }
    let source = "the log of its pod".to_owned();
    let previous = Attempt { ending: Ending::Unknown, started: None, source, log: Ok(log) };
    Some(Restarts { count, previous })
}

fn pod_name(host: &Host, member: &Installation, manifest: &Path) -> String {
    let text = host.read(member.parked_manifest.as_deref().unwrap_or(manifest), None);
    let pod: serde_yaml_ng::Value =
        serde_yaml_ng::from_str(&text.unwrap_or_default()).unwrap_or_default();
    let field = |name: &str, default| pod["metadata"][name].as_str().unwrap_or(default);
    format!("{}_{}", field("namespace", "default"), field("name", "etcd"))
}

fn newest_log(host: &Host, pod: &str) -> Result<PathBuf, ReadError> {
    let files = host.glob(&host.path(format!("/var/log/pods/{pod}-*/*/*.log")))?;
    let modified = |file: &Path| host.resolve(file).metadata().and_then(|at| at.modified()).ok();
    files.into_iter().max_by_key(|file| modified(file)).ok_or(ReadError::Missing)
}

fn read(host: &Host, file: &Path) -> Result<Vec<LogLine>, ReadError> {
    Ok(tail(&host.resolve(file))?.iter().filter_map(|text| line(text)).collect())
}

/// `pod` is the namespace, `_` and the name in the manifest. The kubelet appends the node's name and a hash.
pub(super) fn attempt(host: &Host, member: &Installation, pod: &str, since: Timestamp) -> Attempt {
    let log = match newest_log(host, pod).and_then(|file| read(host, &file)) {
        Err(ReadError::Missing) => Ok(Vec::new()),
        lines => lines,
    };
    let started = log.as_ref().ok().and_then(|lines| Some(lines.first()?.at));
    let is_running = is_running(host, member) || started > Some(since);
    let ending = if is_running { Ending::Running } else { Ending::Unknown };
    Attempt {
        ending,
        started,
        source: "the log of its pod".to_owned(),
        log: log.map_err(unreadable),
    }
}

/// Parses `TIME STREAM TAG TEXT`, or Docker's JSON.
fn line(printed: &str) -> Option<LogLine> {
    let line = |at: &str, text: &str| {
        Some(LogLine { at: at.parse().ok()?, writer: Writer::Process, text: text.to_owned() })
    };
    if let Ok(entry) = serde_json::from_str::<Value>(printed) {
        return line(entry["time"].as_str()?, entry["log"].as_str()?.trim_end());
    }
    let mut fields = printed.splitn(4, ' ');
    line(fields.next()?, fields.nth(2)?)
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn a_manifest_that_returns_between_two_runs_is_no_restart() {
        let root = tempfile::tempdir().unwrap();
        let host = Host::new(root.path());
        let manifest = host.path("/etcd.yaml");
        std::fs::write(&manifest, "").unwrap();
        // In minutes since the manifest was put in place.
        for (ended, started, count) in [(-1, 1, None), (1, 2, Some(2)), (-2, -1, Some(2))] {
            for (name, minutes) in [("/1.log", ended), ("/2.log", started)] {
                let at = Timestamp::now() + SignedDuration::from_mins(minutes);
                std::fs::write(host.path(name), format!("{at} stderr F text\n")).unwrap();
            }
            let found = restarts_before(&host, &host.path("/2.log"), &manifest);
            assert_eq!(found.map(|restarts| restarts.count), count, "{ended}, {started}");
        }
    }
}
