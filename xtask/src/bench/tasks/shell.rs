//! Runs command lines as a user types them, in a private home directory, against one cluster and one store.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;
use testbed::Process;

use super::store::Store;
use crate::bench::command_cost::{Cost, run_until};
use crate::bench::contenders::Programs;

/// A command line can use the store's variables, and:
///
/// - `$CLUSTER`, the `--endpoints` flag with all members;
/// - `$FOLLOWER`, the URL of one that does not lead, unless there is only one.
pub struct Shell {
    pub variables: Vec<(&'static str, String)>,
    /// How long a command may take.
    pub limit: Duration,
    home: TempDir,
}

impl Shell {
    pub fn new(
        programs: &Programs,
        leader_first: &[String],
        store: &Store,
        limit: Duration,
    ) -> Result<Self> {
        let home = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        fs::create_dir(home.path().join("bin"))?;
        std::os::unix::fs::symlink(&programs.quorate, home.path().join("bin/quorate"))?;
        let dir = home.path().display().to_string();
        let path =
            format!("{dir}/bin:{}:{}", programs.etcd_tools.display(), std::env::var("PATH")?);
        let mut variables = store.variables();
        let private = ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"];
        variables.extend(private.map(|name| (name, dir.clone())));
        variables.extend([
            ("PATH", path),
            ("LC_ALL", "C.UTF-8".to_owned()),
            ("CLUSTER", format!("--endpoints {}", leader_first.join(","))),
            ("FOLLOWER", leader_first.last().context("the cluster has no member")?.clone()),
        ]);
        Ok(Self { variables, limit, home })
    }

    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.home.path().join(name)
    }

    /// The arguments of `sh`. A single command replaces the shell, so that its memory can be read.
    pub fn arguments(commands: &str) -> [String; 2] {
        let exec = if is_script(commands) { "" } else { "exec " };
        ["-ec".to_owned(), format!("cd; {exec}{commands}")]
    }

    /// It has not been started. Its log replaces that of the previous process.
    pub fn process(&self, commands: &str) -> Result<Process> {
        let arguments = Self::arguments(commands);
        let process = Process::new("command", self.home.path(), Path::new("sh"), &arguments);
        fs::write(&process.log, "")?;
        Ok(self.variables.iter().fold(process, |p, (name, value)| p.with_variable(name, value)))
    }

    /// Fails unless the commands succeed.
    pub fn run(&self, commands: &str) -> Result<Cost> {
        let mut cost = run_until(&mut self.process(commands)?, self.limit, |_| Ok(false))?;
        cost.peak_rss_bytes = cost.peak_rss_bytes.filter(|_| !is_script(commands));
        Ok(cost)
    }

    /// What the last process has printed, on stdout and stderr.
    pub fn printed(&self) -> Result<String> {
        Ok(fs::read_to_string(self.path("command.log"))?)
    }

    pub fn output(&self, commands: &str) -> Result<String> {
        self.run(commands)?;
        self.printed()
    }

    /// How often `text` occurs in a file. grep is much faster than a debug build.
    pub fn occurrences(&self, text: &str, file: &str) -> Result<u64> {
        Ok(self.output(&format!("grep -oF '{text}' {file} | wc -l"))?.trim().parse()?)
    }
}

fn is_script(commands: &str) -> bool {
    commands.contains([';', '|', '\n'])
}
