//! An anonymous network namespace, which leaves nothing behind if the process is killed. This needs root.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::output;

/// It has only `lo` at first, and lasts while this value, or a thread, process or socket in it, exists.
pub struct NetworkNamespace {
    /// Exits when its input is closed.
    holder: Child,
}

impl NetworkNamespace {
    pub fn create() -> Result<Self> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-ec", "ip link set lo up; echo ready; exec cat"]);
        let holder = unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut namespace = Self { holder: holder.context("cannot run unshare")? };
        let mut line = String::new();
        BufReader::new(namespace.holder.stdout.take().context("no pipe")?).read_line(&mut line)?;
        ensure!(
            line == "ready\n",
            "cannot create a network namespace; this needs root and iproute2"
        );
        Ok(namespace)
    }

    /// The file that `nsenter` and `ip` take.
    pub fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.holder.id())
    }

    /// Runs shell commands inside, and stops at the first that fails.
    pub fn run(&self, script: &str) -> Result<()> {
        let mut nsenter = Command::new("nsenter");
        output(nsenter.arg(format!("--net={}", self.path())).args(["sh", "-ec", script])).map(drop)
    }

    /// Moves this thread inside, with the threads and processes that it starts later.
    pub fn enter(&self) -> Result<()> {
        let file = File::open(self.path())?;
        Ok(move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?)
    }

    /// Runs `work` on a thread inside. The sockets that it returns stay in the namespace.
    pub fn within<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let joined =
            std::thread::scope(|scope| scope.spawn(|| self.enter().and_then(|()| work())).join());
        joined.map_err(|_| anyhow!("a thread in a network namespace panicked"))?
    }
}

impl Drop for NetworkNamespace {
    fn drop(&mut self) {
        // This closes its input first.
        self.holder.wait().ok();
    }
}
