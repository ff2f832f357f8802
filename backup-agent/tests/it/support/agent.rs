//! Runs `quorate` to completion.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use testbed::programs;
use testbed::wait::{Polling, require, until};

use super::s3::{BUCKET, S3Server, credentials};

/// Arguments and environment for the binary.
#[derive(Clone, Default)]
pub struct Agent {
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
}

/// The exit code and output of a run.
pub struct RunOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Agent {
    /// Flags and environment for a store in the S3 server.
    pub fn with_s3(server: &S3Server, prefix: &str) -> Self {
        Self::with_s3_at(&server.url, prefix)
    }

    /// The same for any S3 server, or a proxy in front of one.
    pub fn with_s3_at(url: &str, prefix: &str) -> Self {
        let mut agent = Self::default().with("--store", &format!("s3://{BUCKET}/{prefix}"));
        agent = agent.with("--s3-endpoint", url);
        agent.environment = credentials();
        agent
    }

    /// Keeps only the environment, for tests that pass their own stores.
    pub fn without_store(mut self) -> Self {
        self.arguments.clear();
        self
    }

    /// Adds a variable to the program's environment.
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Flags for a store in a directory.
    pub fn with_directory(path: &std::path::Path) -> Self {
        Self::default().with("--store", &format!("file://{}", path.display()))
    }

    pub fn with(mut self, flag: &str, value: &str) -> Self {
        self.arguments.extend([flag.to_owned(), value.to_owned()]);
        self
    }

    /// Waits until the store has `n` backups.
    pub async fn wait_for_backups(&self, n: usize) {
        until(&format!("{n} backups"), Polling::secs(40).every_ms(100), async || {
            let listed = self.backup(&["list", "--output", "json"]).await.ok().json();
            require(listed["backups"].as_array().expect("backups").len() >= n, listed)
        })
        .await;
    }

    /// The command, not started yet.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(programs::quorate());
        // The agent must not find the member or the backup service of the host that runs the tests.
        command.env("QUORATE_HOST_ROOT", "/nonexistent").env("PATH", programs::path());
        command.args(arguments).args(&self.arguments).envs(self.environment.clone());
        command
    }

    /// Runs the binary on a blocking thread, so that the test's runtime can keep serving the S3
    /// server.
    pub async fn run(&self, arguments: &[&str]) -> RunOutput {
        Self::finish(self.command(arguments)).await
    }

    /// Runs `quorate backup` with these arguments.
    pub async fn backup(&self, arguments: &[&str]) -> RunOutput {
        self.run(&[&["backup"], arguments].concat()).await
    }

    /// Runs a command that the agent printed, in a shell that has none of its settings.
    pub async fn shell(line: &str) -> RunOutput {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", line]).env_clear().env("PATH", programs::dir());
        Self::finish(command).await
    }

    async fn finish(mut command: Command) -> RunOutput {
        let output = tokio::task::spawn_blocking(move || command.output());
        let Output { status, stdout, stderr } =
            output.await.expect("a task").expect("the program starts");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        RunOutput { code: status.code().unwrap_or(-1), stdout: text(stdout), stderr: text(stderr) }
    }
}

/// The terminal's width. It is large enough that no line that a test checks is wrapped.
const COLUMNS: u32 = 200;

impl Agent {
    /// Runs the binary on a terminal and types these lines. The terminal's output is in `stdout`.
    pub async fn on_terminal(&self, arguments: &[&str], typed: &[&str]) -> RunOutput {
        let command = self.command(arguments);
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let quoted =
            words.map(|word| format!("'{}'", word.to_str().expect("text").replace('\'', r"'\''")));
        let line = format!("stty cols {COLUMNS}; {}", quoted.collect::<Vec<_>>().join(" "));
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        script.env("QUORATE_HOST_ROOT", "/nonexistent").env("PATH", programs::path());
        script.envs(self.environment.clone()).env("TERM", "xterm");
        script.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut running = script.spawn().expect("script runs");
        let typed = typed.iter().map(|line| format!("{line}\n")).collect::<String>();
        let mut keyboard = running.stdin.take().expect("an input");
        keyboard.write_all(typed.as_bytes()).expect("typed");
        // Keep standard input open until the process exits, or it would read EOF.
        let output = tokio::task::spawn_blocking(move || running.wait_with_output());
        let output = output.await.expect("a task").expect("script ends");
        drop(keyboard);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let code = output.status.code().unwrap_or(-1);
        RunOutput { code, stdout: text(output.stdout), stderr: text(output.stderr) }
    }
}

impl RunOutput {
    /// Asserts success.
    pub fn ok(self) -> Self {
        assert_eq!(self.code, 0, "{}\n{}", self.stdout, self.stderr);
        self
    }

    /// Asserts a failure with this exit code.
    pub fn fails(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{}\n{}", self.stdout, self.stderr);
        self
    }

    /// Standard output as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}\n{}", self.stdout, self.stderr))
    }
}
