//! Runs one command of the agent beside a session, which `backup-agent/src/cli/plugin.rs` describes.

use std::collections::BTreeMap;
use std::process::{ExitCode, Stdio};

use quorate_advice::{QUORATE, SESSION_DIR_PREFIX};
use quorate_context::{Error, Result};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::leader;
use super::undo_file::UndoFile;
use crate::arguments::Arguments;
use crate::discovery::Cluster;
use crate::kubectl::{Kubectl, cannot_run, message, text};
use crate::pod::Pod;
use crate::recover::sidecar::{self, Failure};
use crate::session::Session;

/// Keeps a container of our image running, although that has no `sleep`: a session waits for its input. The container needs
/// `stdin: true`.
pub fn idle_command() -> Value {
    json!([QUORATE, "backup", "pod", "session", format!("{SESSION_DIR_PREFIX}idle")])
}

pub struct Agent<'a> {
    arguments: &'a Arguments,
    cluster: &'a Cluster,
    kubectl: Kubectl,
    place: Place<'a>,
}

enum Place<'a> {
    Pod(&'a Pod),
    /// On this computer, through tunnels.
    Here(&'a Session),
}

/// The plugin's end of a session, which ends when this is dropped.
struct Channel {
    process: Child,
    responses: ChildStdin,
    requests: Lines<BufReader<ChildStdout>>,
}

impl<'a> Agent<'a> {
    pub fn in_pod(arguments: &'a Arguments, cluster: &'a Cluster, pod: &'a Pod) -> Self {
        Self::new(arguments, cluster, Place::Pod(pod))
    }

    pub fn here(arguments: &'a Arguments, cluster: &'a Cluster, tunnels: &'a Session) -> Self {
        Self::new(arguments, cluster, Place::Here(tunnels))
    }

    fn new(arguments: &'a Arguments, cluster: &'a Cluster, place: Place<'a>) -> Self {
        let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
        Self { arguments, cluster, kubectl, place }
    }

    pub async fn run(&self, mut words: Vec<String>) -> Result<ExitCode> {
        let request = &self.arguments.request.agent;
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let id = format!("{:x}{:x}", now.subsec_nanos(), std::process::id());
        let (directory, files) = match self.place {
            Place::Pod(_) => {
                let directory = format!("{SESSION_DIR_PREFIX}{id}");
                let files = take_files(&mut words, request.copied_files, &directory)?;
                (directory, files)
            }
            Place::Here(_) => {
                let directory = std::env::temp_dir().join(format!("quorate-{id}"));
                (directory.display().to_string(), BTreeMap::new())
            }
        };
        let mut channel = self.open(&directory, &files).await?;
        let mut wrapped = ["backup", "pod", "in-session", &directory].map(str::to_owned).to_vec();
        wrapped.push(format!("--workload={}", self.cluster.command(&self.arguments.kubectl)));
        wrapped.extend(self.cluster.is_chart().then(|| "--chart".to_owned()));
        if let Place::Pod(pod) = self.place {
            wrapped.push(format!("--pod={}", pod.name));
        }
        wrapped.push("--".to_owned());
        wrapped.extend(words);
        let undo_file = UndoFile::new(request.new_undo_file.clone());
        let outcome = tokio::select! {
            outcome = self.run_command(&wrapped) => outcome,
            never = channel.serve(&self.kubectl, undo_file) => never,
        };
        channel.close().await;
        outcome
    }

    /// `flags` are for `kubectl exec`.
    fn command(&self, flags: &[&str]) -> Command {
        match self.place {
            Place::Pod(pod) => {
                let container = format!("--container={}", text(&pod.container()["name"]));
                let agent = ["--", QUORATE];
                self.kubectl.command(&[&["exec", &pod.name, &container], flags, &agent].concat())
            }
            Place::Here(tunnels) => tunnels.agent(),
        }
    }

    async fn run_command(&self, words: &[String]) -> Result<ExitCode> {
        let ui = self.arguments.ui();
        // A terminal in the pod merges standard output and standard error.
        let has_terminal = ui.is_interactive() && ui.is_stdout_terminal();
        let mut command = self.command(has_terminal.then_some("-it").as_slice());
        command.args(words).stdin(if has_terminal { Stdio::inherit() } else { Stdio::null() });
        let Place::Pod(pod) = self.place else {
            let status = command.status().await;
            let status = status.map_err(|error| crate::process::cannot_run(&command, &error))?;
            return Ok(crate::process::exit_code(status));
        };
        match sidecar::run(ui, &mut command, &pod.name).await {
            Ok(_) => Ok(ExitCode::SUCCESS),
            Err(Failure::Agent(code)) => Ok(code),
            Err(Failure::Plugin(error)) => Err(Error::failed(error.message)),
        }
    }

    async fn open(&self, directory: &str, files: &BTreeMap<String, String>) -> Result<Channel> {
        let mut command = self.command(&["--stdin"]);
        command.args(["backup", "pod", "session", directory]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // It must outlive an interruption, to remove the files once its input is closed.
        let mut process =
            command.kill_on_drop(false).process_group(0).spawn().map_err(cannot_run)?;
        let mut responses = process.stdin.take().expect("it is piped");
        let mut requests = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        // If kubectl has failed already, its message says why.
        _ = responses.write_all(format!("{}\n", json!(files)).as_bytes()).await;
        if let Ok(Some(_ready)) = requests.next_line().await {
            return Ok(Channel { process, responses, requests });
        }
        drop(responses);
        let output = process.wait_with_output().await.map_err(cannot_run)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(Error::failed(message(&errors)).context("cannot run the backup agent"))
    }
}

impl Channel {
    /// Never returns. If the session is lost, the command reports that when it needs it.
    async fn serve<T>(&mut self, kubectl: &Kubectl, mut undo_file: UndoFile) -> T {
        while let Ok(Some(request)) = self.requests.next_line().await {
            let response =
                respond(&request, kubectl, &mut undo_file).await.map_err(|error| error.message);
            _ = self.responses.write_all(format!("{}\n", json!(response)).as_bytes()).await;
        }
        std::future::pending().await
    }

    async fn close(mut self) {
        drop(self.responses);
        _ = tokio::time::timeout(std::time::Duration::from_secs(3), self.process.wait()).await;
        _ = self.process.start_kill();
    }
}

async fn respond(request: &str, kubectl: &Kubectl, undo_file: &mut UndoFile) -> Result<Value> {
    let request: Value =
        serde_json::from_str(request).map_err(|error| Error::failed(error.to_string()))?;
    if let Some(name) = request["create_undo_file"].as_str() {
        undo_file.create(name).map(Value::from)
    } else if let Some(bytes) = request["append_to_undo_file"].as_str() {
        undo_file.append(bytes).map(Value::from)
    } else {
        leader::replace(kubectl, &request).await.map(Value::from)
    }
}

/// Reads the operator's files, by their full paths, and points `flags` to the copies in `directory`.
fn take_files(
    words: &mut [String],
    flags: &[&str],
    directory: &str,
) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let mut is_value = false;
    for word in words.iter_mut().take_while(|word| *word != "--") {
        let attached = word.split_once('=').filter(|(flag, _)| flags.contains(flag));
        let (start, name) = match attached {
            Some((flag, name)) => (format!("{flag}="), name),
            None if std::mem::take(&mut is_value) => (String::new(), word.as_str()),
            None => {
                is_value = flags.contains(&word.as_str());
                continue;
            }
        };
        let unreadable = |error| Error::failed(format!("cannot read {name}: {error}"));
        let content = std::fs::read(name).map_err(unreadable)?;
        let content = quorate_input::decode(&content)
            .map_err(|error| Error::failed(format!("cannot read {name}: {error}")))?;
        // A pipe, as from a password manager, has no canonical path.
        let path = std::fs::canonicalize(name)
            .or_else(|_| std::path::absolute(name))
            .map_err(unreadable)?;
        *word = format!("{start}{directory}{}", path.display());
        files.insert(path.display().to_string(), content);
    }
    Ok(files)
}
