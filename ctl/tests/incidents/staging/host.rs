//! Incidents of a member's host: its disk, its network, its clock and its limits.

use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use testbed::{Process, programs};

use super::load::ordinary_traffic;
use crate::lab::{Lab, address, eventually};
use crate::network::Condition;

/// Delays the WAL syncs of `m3` with strace, which unlike a preloaded library also works on Go programs. The backend is
/// spared: if one of its commits stalls, etcd stops responding, which is another incident.
fn delay_syncs(lab: &mut Lab, leader: usize, delay: &str) {
    lab.cluster(3, &[]);
    lab.elect(leader);
    let wal = lab.dir().join("m3/member/wal/0000000000000000-0000000000000000.wal");
    assert!(wal.exists(), "{}", wal.display());
    let pid = lab.member("m3").process.pid().unwrap().to_string();
    let inject = format!("inject=fsync,fdatasync:delay_enter={delay}");
    let arguments =
        ["-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", &inject, "-p", &pid];
    let arguments = [&arguments[..], &["-P", wal.to_str().unwrap()]].concat();
    let strace = lab.spawn("strace", Path::new("strace"), &arguments);
    eventually("strace", || strace.has_logged("attached"));
    lab.culprit = Some(strace);
    ordinary_traffic(lab, Duration::from_millis(100));
}

pub fn slow_disk(lab: &mut Lab) {
    delay_syncs(lab, 0, "600ms");
}

pub fn stalled_disk(lab: &mut Lab) {
    delay_syncs(lab, 0, "600s");
}

pub fn stalled_leader(lab: &mut Lab) {
    delay_syncs(lab, 2, "600s");
}

/// Moving to another disk takes a restart.
pub fn replace_disk(lab: &mut Lab) {
    lab.culprit = None;
    lab.member("m3").restart();
}

const SLOW: Condition = Condition::Delay(Duration::from_millis(70));

/// The link was healthy at first, so averages since the start do not show the problem.
pub fn slow_peer(lab: &mut Lab) {
    lab.cluster_with_link();
    lab.set_link(SLOW);
}

pub fn distant_leader(lab: &mut Lab) {
    lab.cluster_with_link();
    lab.elect(2);
    lab.set_link(SLOW);
}

/// Shifts the tools' clock. Go reads the clock without libc, so the clock of an etcd member cannot be shifted.
pub fn skewed_clock(lab: &mut Lab) {
    lab.cluster(3, &[]);
    lab.tool_variables = shifted_clock("-90s");
}

/// The variables that shift a process's wall clock.
fn shifted_clock(offset: &str) -> Vec<(String, String)> {
    // The loader ignores a library that it cannot find.
    std::process::Command::new("faketime")
        .arg("--version")
        .output()
        .expect("faketime is installed");
    let variables = [
        ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
        ("FAKETIME", offset),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
}

/// The backup agent took a backup three days ago, and was then killed.
pub fn stale_backup(lab: &mut Lab) {
    lab.cluster(1, &[]);
    let status = lab.dir().join("status.json");
    lab.tool_variables = vec![("QUORATE_BACKUP_STATUS_FILE".into(), status.display().to_string())];
    backup_agent(lab, &shifted_clock("-75h"));
}

pub fn start_backup_agent(lab: &mut Lab) {
    lab.bystanders.push(backup_agent(lab, &[]));
}

fn last_backup(lab: &Lab) -> Option<String> {
    let status = std::fs::read(lab.dir().join("status.json")).ok()?;
    let status: serde_json::Value = serde_json::from_slice(&status).ok()?;
    status["last_success_at"].as_str().map(String::from)
}

/// Returns once the agent has reported a new backup.
fn backup_agent(lab: &Lab, variables: &[(String, String)]) -> Process {
    let (dir, url) = (lab.dir().display(), &lab.members[0].client_url);
    let arguments = [
        "backup".to_owned(),
        "run".to_owned(),
        format!("--endpoints={url}"),
        format!("--store=file://{dir}/backups"),
        format!("--status-file={dir}/status.json"),
    ];
    let agent = Process::new("agent", lab.dir(), programs::quorate(), &arguments);
    let mut agent =
        variables.iter().fold(agent, |agent, (name, value)| agent.with_variable(name, value));
    let earlier = last_backup(lab);
    agent.start().unwrap();
    eventually("a backup", || {
        let is_new = |at: &String| Some(at) != earlier.as_ref();
        last_backup(lab).filter(is_new).ok_or_else(|| agent.log_end())
    });
    agent
}

/// Idle connections take most of the descriptors that `m3` may open.
pub fn few_descriptors(lab: &mut Lab) {
    lab.cluster(3, &[]);
    let target = address(&lab.member("m3").client_url).to_owned();
    let connections: Vec<_> =
        (0..400).map(|_| std::net::TcpStream::connect(&target).unwrap()).collect();
    let hold = async move {
        let _open = connections;
        std::future::pending::<()>().await;
    };
    lab.clients.spawn_on(hold, lab.runtime.handle());
    limit_descriptors(lab, 500);
}

pub fn limit_descriptors(lab: &mut Lab, limit: u64) {
    let pid = Pid::from_raw(lab.member("m3").process.pid().unwrap().try_into().unwrap());
    // Only the soft limit, so that it can be raised again without privileges.
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    prlimit(pid, Resource::Nofile, Rlimit { current: Some(limit), maximum }).unwrap();
}
