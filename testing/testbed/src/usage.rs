//! A process's CPU time and memory, from `/proc`.

use std::fs;
use std::ops::{Add, Sub};
use std::time::Duration;

use anyhow::{Context, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User and system time of all threads.
    pub cpu: Duration,
    /// Largest resident memory so far, in bytes.
    pub peak_rss_bytes: u64,
    /// Resident memory now, in bytes.
    pub rss_bytes: u64,
    /// Resident memory without mapped files, such as the program's code.
    pub anonymous_bytes: u64,
}

impl Usage {
    /// The CPU time includes threads that have exited.
    pub fn of(pid: u32) -> Result<Self> {
        let read = |name: &str| {
            let path = format!("/proc/{pid}/{name}");
            fs::read_to_string(&path).with_context(|| format!("{path}: has the process exited?"))
        };
        let cpu = cpu_time(&read("stat")?, rustix::param::clock_ticks_per_second());
        let status = read("status")?;
        let memory = |name| resident_bytes(&status, name);
        Ok(Self {
            cpu: cpu.context("/proc/PID/stat has no CPU times")?,
            peak_rss_bytes: memory("VmHWM:").context("/proc/PID/status has no VmHWM")?,
            rss_bytes: memory("VmRSS:").context("/proc/PID/status has no VmRSS")?,
            anonymous_bytes: memory("RssAnon:").context("/proc/PID/status has no RssAnon")?,
        })
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            cpu: self.cpu + other.cpu,
            peak_rss_bytes: self.peak_rss_bytes + other.peak_rss_bytes,
            rss_bytes: self.rss_bytes + other.rss_bytes,
            anonymous_bytes: self.anonymous_bytes + other.anonymous_bytes,
        }
    }
}

impl Sub for Usage {
    type Output = Duration;

    /// The CPU time used since `earlier`.
    fn sub(self, earlier: Self) -> Duration {
        self.cpu.saturating_sub(earlier.cpu)
    }
}

fn cpu_time(stat: &str, ticks_per_second: u64) -> Option<Duration> {
    // `utime` and `stime` are the 12th and 13th fields after the name, which may contain spaces.
    let after_name = &stat[stat.rfind(')')? + 1..];
    let mut fields = after_name.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(Duration::from_secs(user + system) / u32::try_from(ticks_per_second).ok()?)
}

fn resident_bytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The process name contains spaces and parentheses.
    #[test]
    fn proc_is_read() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4 1 0 0 0 150 50 0 0 20 0 9 0 100 200 300";
        assert_eq!(cpu_time(stat, 100), Some(Duration::from_secs(2)));
        assert_eq!(resident_bytes("Name:\tx\nVmHWM:\t    2048 kB\n", "VmHWM:"), Some(2 << 20));
        assert!(Usage::of(std::process::id()).unwrap().peak_rss_bytes > 0);
    }
}
