//! Runs the user's `kubectl`, so that every kubeconfig and login method works as it does there.

use std::io::{self, IsTerminal, Write};
use std::process::{Output, Stdio};
use std::time::Duration;

use quorate_context::{Error, Result, Ui};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

/// kubectl's stderr is shown after this time, because kubectl may be waiting for the user to log
/// in.
const LOGIN_AFTER: Duration = Duration::from_secs(2);

/// Marks a denied request, as `EX_NOPERM` of `sysexits.h` does. The plugin exits with its usual code all the same.
pub const FORBIDDEN: u8 = 77;

#[derive(Clone, Debug, Default)]
pub struct Kubectl {
    /// Shows the prompts of a credential plugin.
    pub ui: Ui,
    /// kubectl's connection flags, each as `--name=value`.
    pub flags: Vec<String>,
    /// `None` is the context's namespace.
    pub namespace: Option<String>,
}

impl Kubectl {
    pub fn in_namespace(&self, namespace: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), ..self.clone() }
    }

    /// The process is killed when dropped. It gets no stdin, which belongs to the user's command.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.args(self.arguments(args)).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// `args` after the connection flags and the namespace.
    pub fn arguments(&self, args: &[&str]) -> Vec<String> {
        let namespace = self.namespace.iter().map(|name| format!("--namespace={name}"));
        let args = args.iter().map(|arg| (*arg).to_owned());
        self.flags.iter().cloned().chain(namespace).chain(args).collect()
    }

    /// Returns the standard output, or kubectl's error message.
    pub async fn output(&self, args: &[&str]) -> Result<Vec<u8>> {
        stdout(self.command(args).output().await.map_err(cannot_run)?)
    }

    /// `kubectl get ARGS` as JSON. With `--ignore-not-found`, a missing object is `null`.
    pub async fn get(&self, args: &[&str]) -> Result<Value> {
        parse(&self.output(&[&["get", "--output=json"], args].concat()).await?)
    }

    /// Runs `kubectl create` or `replace` with an object, and returns it as stored. It goes through a pipe, because it may be a Secret.
    pub async fn send(&self, verb: &str, object: &Value) -> Result<Value> {
        let mut command =
            self.command(&[verb, "--filename=-", "--validate=false", "--output=json"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(cannot_run)?;
        let mut input = child.stdin.take().expect("it is piped");
        // If kubectl has failed already, its message says why.
        _ = input.write_all(object.to_string().as_bytes()).await;
        drop(input);
        let stored = stdout(child.wait_with_output().await.map_err(cannot_run)?);
        let name = format!(
            "{}/{}",
            text(&object["kind"]).to_lowercase(),
            text(&object["metadata"]["name"])
        );
        parse(&stored.map_err(|error| error.context(format!("cannot {verb} {name}")))?)
    }

    /// Deletes the objects that exist, and waits until they are gone. Each name is `KIND/NAME`.
    pub async fn delete(&self, names: &[String]) -> Result<()> {
        let mut command = self.delete_command(names).map_err(cannot_run)?;
        stdout(command.output().await.map_err(cannot_run)?).map(drop)
    }

    /// A kuberc can make `kubectl delete` ask first, so the command gets the answer. Older releases of kubectl reject
    /// `--interactive=false`, and `KUBERC=off` would also lift the user's restrictions on credential plugins.
    fn delete_command(&self, names: &[String]) -> io::Result<Command> {
        let (answer, mut writer) = io::pipe()?;
        writer.write_all(b"y\n")?;
        let mut command = self.command(&["delete", "--ignore-not-found"]);
        command.args(names).stdin(answer);
        Ok(command)
    }

    /// Like [`Kubectl::get`], but a credential plugin can show a prompt and read the terminal.
    pub async fn get_with_login(&self, args: &[&str]) -> Result<Value> {
        if !self.ui.is_stderr_terminal() {
            return self.get(args).await;
        }
        let mut command = self.command(&[&["get", "--output=json"], args].concat());
        if io::stdin().is_terminal() {
            command.stdin(Stdio::inherit());
        }
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(cannot_run)?;
        let (mut pipe, mut stderr) = (child.stderr.take().expect("it is piped"), Vec::new());
        // If kubectl is slow, pass its stderr through so that the user sees the login prompt. The
        // text is also kept for the error message.
        let echo = async {
            tokio::time::sleep(LOGIN_AFTER).await;
            while let Ok(count @ 1..) = pipe.read_buf(&mut stderr).await {
                self.ui.write_stderr(&stderr[stderr.len() - count..]);
            }
            std::future::pending().await
        };
        let output = tokio::select! {
            output = child.wait_with_output() => output.map_err(cannot_run)?,
            never = echo => never,
        };
        if !output.status.success() {
            pipe.read_to_end(&mut stderr).await.map_err(cannot_run)?;
        }
        parse(&stdout(Output { stderr, ..output })?)
    }
}

/// Objects that are deleted on drop, which includes an interruption.
pub struct Temporary<'a> {
    pub kubectl: &'a Kubectl,
    /// As `KIND/NAME`.
    pub names: Vec<String>,
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        let options = ["--wait=false", "--request-timeout=10s"];
        let deleted = self
            .kubectl
            .delete_command(&self.names)
            .and_then(|command| command.into_std().args(options).stdout(Stdio::null()).status());
        // Once it has started, kubectl reports a failure itself.
        if let Err(error) = deleted {
            self.kubectl.ui.warn(format!("cannot delete {}: {error}", self.names.join(" and ")));
        }
    }
}

fn stdout(output: Output) -> Result<Vec<u8>> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    let text = message(&String::from_utf8_lossy(&output.stderr));
    // kubectl reports a denial only as text, and `exec` may omit the status in parentheses.
    let is_forbidden = text.contains("(Forbidden)") || text.contains(" is forbidden: ");
    Err(if is_forbidden { Error::new(FORBIDDEN, text) } else { Error::failed(text) })
}

/// Whether Kubernetes denied the request.
pub fn is_forbidden(error: &Error) -> bool {
    error.code == FORBIDDEN
}

fn parse(output: &[u8]) -> Result<Value> {
    if output.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(output)
        .map_err(|error| Error::failed(format!("kubectl printed invalid JSON: {error}")))
}

pub fn cannot_run(error: io::Error) -> Error {
    Error::failed(format!("cannot run kubectl: {error}")).hint("kubectl must be in PATH")
}

/// Extracts the error message from kubectl's stderr, which may start with warnings and log lines:
/// the last line that starts with "error", or else the last line.
pub fn message(stderr: &str) -> String {
    let mut lines = stderr.lines().map(str::trim).filter(|line| !line.is_empty());
    let error = lines.clone().rfind(|line| line.to_lowercase().starts_with("error"));
    let line = error.or(lines.next_back()).unwrap_or("kubectl exited without a message");
    line.trim_start_matches("error: ").to_owned()
}

/// The elements of a JSON array. A missing array counts as empty, because Kubernetes omits empty
/// arrays.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> + Clone {
    list.as_array().into_iter().flatten()
}

/// A JSON string. A missing string counts as empty, because Kubernetes omits empty strings.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
