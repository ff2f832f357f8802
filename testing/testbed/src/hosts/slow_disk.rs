//! Slows down the disk of a host's etcd, from outside that host.

use std::path::Path;

use anyhow::{Context, Result};

use super::Lab;
use crate::Process;

impl Lab {
    /// Delays each `fdatasync` of the host's etcd until the returned process is dropped. Needs `strace`.
    pub fn delay_syncs(&self, host: usize, milliseconds: u32) -> Result<Process> {
        let pid = member_pid(&self.hosts[host].run("readlink /proc/1/ns/pid")?)?;
        let line = format!(
            "-f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter={milliseconds}ms -p {pid}"
        );
        let arguments = Vec::from_iter(line.split(' ').map(String::from));
        let mut tracer = Process::new("strace", self.dir(), Path::new("strace"), &arguments);
        tracer.start()?;
        Ok(tracer)
    }
}

/// The ID, as this process sees it, of the etcd in a PID namespace.
fn member_pid(namespace: &str) -> Result<String> {
    let is_member = |process: &std::fs::DirEntry| {
        std::fs::read_to_string(process.path().join("comm")).is_ok_and(|name| name == "etcd\n")
            && process
                .path()
                .join("ns/pid")
                .read_link()
                .is_ok_and(|own| own == Path::new(namespace.trim()))
    };
    let process =
        std::fs::read_dir("/proc")?.flatten().find(is_member).context("etcd is not running")?;
    Ok(process.file_name().to_string_lossy().into_owned())
}
