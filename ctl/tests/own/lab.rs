//! A cluster on loopback, and the commands that the tests run.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testbed::wait::{Polling, block_until, require};
use testbed::{Cluster, Pki, Plan, Printed, Version, programs, reference};

/// The members are `m1`, `m2` and so on. Commands go to `m1`.
pub struct Lab {
    pub cluster: Cluster,
    pub url: String,
    // Last, so that it is deleted once nothing writes to it.
    dir: TempDir,
}

impl Lab {
    pub fn start(program: &Path, members: usize, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::launch(program, dir.path(), members, flags);
        Self { url: cluster.client_urls().remove(0), cluster, dir }
    }

    pub fn quorate(members: usize) -> Self {
        Self::start(programs::server(), members, &[])
    }

    pub fn etcd(version: Version, members: usize) -> Self {
        Self::start(&reference(version, "etcd"), members, &[])
    }

    /// Three members that keep their leader even if a loaded host stalls it for longer than the default election timeout.
    pub fn with_stable_leader(program: &Path) -> Self {
        Self::start(program, 3, &["--election-timeout=3000"])
    }

    /// Three members with mutual TLS.
    pub fn with_tls(program: &Path) -> (Self, Pki) {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(&dir.path().join("pki")).unwrap();
        let plan = Plan { program, members: 3, dir: dir.path(), extra: &[] };
        let cluster = Cluster::start_tls(&plan, &pki).unwrap();
        (Self { url: cluster.client_urls().remove(0), cluster, dir }, pki)
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn path(&self, name: &str) -> String {
        self.dir().join(name).display().to_string()
    }

    /// The flag that names `m1`.
    pub fn endpoint(&self) -> String {
        format!("--endpoints={}", self.url)
    }

    /// The flag that names every member.
    pub fn all_endpoints(&self) -> String {
        format!("--endpoints={}", self.cluster.client_urls().join(","))
    }

    pub fn ctl(&self, arguments: &[&str]) -> Printed {
        ctl(&[&["--endpoints", &self.url], arguments].concat())
    }

    #[track_caller]
    pub fn ok(&self, arguments: &[&str]) -> String {
        self.ctl(arguments).ok()
    }

    /// Runs commands whose arguments have no spaces.
    pub fn run_all(&self, lines: &[&str]) {
        for line in lines {
            self.ok(&Vec::from_iter(line.split(' ')));
        }
    }

    pub fn json(&self, arguments: &[&str]) -> Value {
        json(&[&["--endpoints", &self.url], arguments].concat())
    }
}

/// `quorate`, without the caller's variables.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(programs::quorate());
    command.env_clear().env("PATH", programs::path()).args(arguments);
    command
}

pub fn quorate(arguments: &[&str]) -> Printed {
    Printed::of(&mut command(arguments))
}

pub fn ctl(arguments: &[&str]) -> Printed {
    quorate(&[&["ctl"], arguments].concat())
}

/// Runs `quorate ctl`, asserts success and returns stdout.
#[track_caller]
pub fn ctl_ok(arguments: &[&str]) -> String {
    ctl(arguments).ok()
}

/// Like [`ctl_ok`], with the output parsed as JSON.
pub fn json(arguments: &[&str]) -> Value {
    let text = ctl_ok(&[&["--output", "json"], arguments].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
}

/// A cluster rejects membership changes until its members have been connected for five seconds.
pub fn when_connected(arguments: &[&str]) -> String {
    let attempt = || Some(ctl(arguments)).filter(|run| !run.stderr.contains("unhealthy cluster"));
    block_until(&format!("{arguments:?}"), Polling::secs(90).every_ms(500), attempt).ok()
}

/// Waits until each member serves a linearizable read, so it has a leader and has applied all earlier writes.
pub fn wait_until_caught_up(urls: &[String]) {
    for url in urls {
        block_until(&format!("{url} to catch up"), Polling::secs(60).every_ms(100), || {
            let read = ctl(&["--endpoints", url, "get", "any"]);
            require(read.code == Some(0), read.stderr)
        });
    }
}
