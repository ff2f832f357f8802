//! Runs `quorate` to completion.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use testbed::wait::{Polling, require, until};
use testbed::{Member, programs};

use super::{BUCKET, Cluster, Hook, S3Server, credentials, server_binary, text};

/// Arguments and environment for the binary.
#[derive(Clone, Default)]
pub struct Agent {
    /// `None` is today's.
    program: Option<PathBuf>,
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
    pub fn without_store(&self) -> Self {
        Self { arguments: Vec::new(), ..self.clone() }
    }

    /// Runs the latest release's program.
    pub fn released(&self) -> Self {
        Self { program: Some(testbed::released_dir("quorate").join("quorate")), ..self.clone() }
    }

    /// Adds a variable to the program's environment.
    pub fn with_variable(&self, name: &str, value: &str) -> Self {
        let mut agent = self.clone();
        agent.environment.push((name.to_owned(), value.to_owned()));
        agent
    }

    /// Flags for a store in a directory.
    pub fn with_directory(path: &Path) -> Self {
        Self::default().with("--store", &format!("file://{}", path.display()))
    }

    pub fn with(&self, flag: &str, value: &str) -> Self {
        let mut agent = self.clone();
        agent.arguments.extend([flag.to_owned(), value.to_owned()]);
        agent
    }

    /// Adds the cluster's endpoints.
    pub fn at(&self, cluster: &Cluster) -> Self {
        self.with("--endpoints", &cluster.endpoints())
    }

    /// Logs in with the password in this file.
    pub fn with_login(&self, user: &str, password_file: impl AsRef<Path>) -> Self {
        self.with("--user", user).with("--password-file", text(password_file.as_ref()))
    }

    /// Takes the S3 keys from these files.
    pub fn with_key_files(&self, id: impl AsRef<Path>, secret: impl AsRef<Path>) -> Self {
        self.with("--s3-access-key-id-file", text(id.as_ref()))
            .with("--s3-secret-access-key-file", text(secret.as_ref()))
    }

    pub fn with_server(&self, version: &str) -> Self {
        self.with("--server-binary", text(&server_binary(version)))
    }

    pub fn with_hook(&self, hook: &Hook) -> Self {
        self.with("--start-hook", &hook.command())
    }

    /// Flags for a manual recovery into `dir/new`, with its journal in `dir/work`.
    pub fn recovering_into(&self, dir: &Path) -> Self {
        self.with("--data-dir", text(&dir.join("new"))).with("--work-dir", text(&dir.join("work")))
    }

    /// The same, with a hook that starts the members, and a minute to wait for them.
    pub fn manual_recovery(&self, dir: &Path, hook: &Hook) -> Self {
        self.recovering_into(dir).with_hook(hook).with("--wait", "60")
    }

    pub fn with_survivor(&self, member: &Member) -> Self {
        self.with("--from-data-dir", text(&member.data_dir))
    }

    /// Waits until the store has `n` backups.
    pub async fn wait_for_backups(&self, n: usize) {
        until(&format!("{n} backups"), Polling::secs(40).every_ms(100), async || {
            let listed = self.list().await;
            require(listed["backups"].as_array().expect("backups").len() >= n, listed)
        })
        .await;
    }

    /// The command, not started yet.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.program.as_deref().unwrap_or(programs::quorate()));
        // The agent must not find the member or the backup service of the host that runs the tests.
        command.env("QUORATE_HOST_ROOT", "/nonexistent").env("PATH", programs::path());
        command.args(arguments).args(&self.arguments).envs(self.environment.clone());
        command
    }

    /// The same, as the last arguments of `wrapper`, a program such as `unshare` with its own arguments.
    pub fn command_under(&self, wrapper: &[&str], arguments: &[&str]) -> Command {
        let inner = self.command(arguments);
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).arg(inner.get_program()).args(inner.get_args());
        command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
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

    /// Runs `quorate backup` to a successful end, and returns its JSON.
    pub async fn report(&self, arguments: &[&str]) -> Value {
        self.backup(&[arguments, &["--output", "json"]].concat()).await.ok().json()
    }

    /// Takes a backup, and returns its manifest.
    pub async fn back_up(&self) -> Value {
        self.report(&["now"]).await
    }

    pub async fn list(&self) -> Value {
        self.report(&["list"]).await
    }

    pub async fn n_backups(&self) -> usize {
        self.list().await["backups"].as_array().expect("backups").len()
    }

    /// Runs a command that the agent printed, in a shell that has none of its settings.
    pub async fn shell(line: &str) -> RunOutput {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", line]).env_clear().env("PATH", programs::dir());
        Self::finish(command).await
    }

    /// Runs any command on a blocking thread.
    pub async fn finish(mut command: Command) -> RunOutput {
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
    /// The command on a terminal of this size, which is given as to `stty`.
    pub fn terminal(&self, size: &str, arguments: &[&str]) -> Command {
        let inner = self.command(arguments);
        let words = Vec::from_iter(std::iter::once(inner.get_program()).chain(inner.get_args()));
        let line = format!("stty {size}; {}", quorate_advice::shell::join(&words));
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]).env("TERM", "xterm");
        script.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
        script
    }

    /// Runs the binary on a terminal and types these lines. The terminal's output is in `stdout`.
    pub async fn on_terminal(&self, arguments: &[&str], typed: &[&str]) -> RunOutput {
        let mut script = self.terminal(&format!("cols {COLUMNS}"), arguments);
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
    #[track_caller]
    pub fn ok(self) -> Self {
        assert_eq!(self.code, 0, "{}\n{}", self.stdout, self.stderr);
        self
    }

    /// Asserts a failure with this exit code.
    #[track_caller]
    pub fn fails(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{}\n{}", self.stdout, self.stderr);
        self
    }

    /// Asserts a failure with this exit code, and a part of standard error.
    #[track_caller]
    pub fn fails_with(self, code: i32, part: &str) {
        assert_shows(&self.fails(code).stderr, &[part]);
    }

    /// Asserts a part of standard output.
    #[track_caller]
    pub fn prints(&self, part: &str) {
        assert_shows(&self.stdout, &[part]);
    }

    /// Standard output as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}\n{}", self.stdout, self.stderr))
    }
}

#[track_caller]
pub fn assert_shows(screen: &str, parts: &[&str]) {
    for part in parts {
        assert!(screen.contains(part), "no {part:?} in:\n{screen}");
    }
}
