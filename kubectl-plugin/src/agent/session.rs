//! Runs one command of the agent beside a session, which `backup-agent/src/cli/plugin.rs` describes.

use std::collections::BTreeMap;
use std::process::Stdio;

use quorate_advice::{Flag, QUORATE, SESSION_DIR_PREFIX};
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
use crate::process;
use crate::recover::sidecar;
use crate::session::Session;

/// The flags whose files are copied into the pod's memory. Both name keys that are best kept outside the cluster.
const COPIED_FILES: [Flag; 2] = [Flag::IdentityFile, Flag::EncryptionConfig];

pub struct Agent<'a> {
    arguments: &'a Arguments,
    cluster: &'a Cluster,
    kubectl: Kubectl,
    site: Site<'a>,
}

/// Where the command runs.
pub enum Site<'a> {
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
    pub fn new(arguments: &'a Arguments, cluster: &'a Cluster, site: Site<'a>) -> Self {
        let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
        Self { arguments, cluster, kubectl, site }
    }

    pub async fn run(&self) -> Result<()> {
        let words = self.arguments.words();
        let mut words =
            Vec::from_iter(words.iter().map(|word| word.to_string_lossy().into_owned()));
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let id = format!("{:x}{:x}", now.subsec_nanos(), std::process::id());
        let (directory, files) = match self.site {
            Site::Pod(_) => {
                let directory = format!("{SESSION_DIR_PREFIX}{id}");
                let files = take_files(&mut words, &directory)?;
                (directory, files)
            }
            Site::Here(_) => {
                let directory = std::env::temp_dir().join(format!("quorate-{id}"));
                (directory.display().to_string(), BTreeMap::new())
            }
        };
        let mut channel = self.open(&directory, &files).await?;
        let mut wrapped = ["backup", "pod", "in-session", &directory].map(str::to_owned).to_vec();
        let workload = self.cluster.command(&self.arguments.kubectl);
        wrapped.push(format!("{}={workload}", Flag::Workload));
        if self.cluster.is_chart() {
            wrapped.push(Flag::Chart.into());
        }
        if let Site::Pod(pod) = self.site {
            wrapped.push(format!("{}={}", Flag::Pod, pod.name));
        }
        wrapped.push("--".to_owned());
        wrapped.extend(words);
        let undo_file = UndoFile::new(self.arguments.request.flags.path(Flag::UndoFile));
        let outcome = tokio::select! {
            outcome = self.run_command(&wrapped) => outcome,
            never = channel.serve(&self.kubectl, undo_file) => never,
        };
        channel.close().await;
        outcome
    }

    /// `flags` are for `kubectl exec`.
    fn command(&self, flags: &[&str]) -> Command {
        match self.site {
            Site::Pod(pod) => {
                let container = format!("--container={}", text(&pod.container()["name"]));
                let agent = ["--", QUORATE];
                self.kubectl.command(&[&["exec", &pod.name, &container], flags, &agent].concat())
            }
            Site::Here(tunnels) => tunnels.agent(),
        }
    }

    async fn run_command(&self, words: &[String]) -> Result<()> {
        let ui = self.arguments.ui();
        // A terminal in the pod merges standard output and standard error.
        let has_terminal = ui.is_interactive() && ui.is_stdout_terminal();
        let mut command = self.command(has_terminal.then_some("-it").as_slice());
        command.args(words).stdin(if has_terminal { Stdio::inherit() } else { Stdio::null() });
        let Site::Pod(pod) = self.site else {
            let status = command.status().await;
            let status = status.map_err(|error| process::cannot_run(&command, &error))?;
            return process::outcome(status);
        };
        let outcome = sidecar::run(ui, &mut command, &pod.name).await;
        // Only a recovery resumes when it is run again.
        outcome.map(drop).map_err(|error| Error { hint: None, ..error })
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

/// Reads the operator's files, by their full paths, and points their flags to the copies in `directory`.
fn take_files(words: &mut [String], directory: &str) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let is_copied = |word: &str| COPIED_FILES.iter().any(|flag| flag.to_string() == word);
    let mut is_value = false;
    for word in words.iter_mut().take_while(|word| *word != "--") {
        let attached = word.split_once('=').filter(|(flag, _)| is_copied(flag));
        let (start, name) = match attached {
            Some((flag, name)) => (format!("{flag}="), name),
            None if std::mem::take(&mut is_value) => (String::new(), word.as_str()),
            None => {
                is_value = is_copied(word.as_str());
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
