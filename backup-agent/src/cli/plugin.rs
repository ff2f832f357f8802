//! The agent's end of `kubectl quorate`.
//!
//! The plugin starts two processes. One runs the operator's command, and has the terminal. The other is a session, which holds
//! copies of the operator's files, and carries the command's requests to the plugin. A request and its response are one line each.
//! The requests restart kube-controller-manager, and write an undo file on the operator's computer.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use quorate_advice::{Place, Via, Workload};
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, PluginSession, Ui};
use quorate_keyspace::restore::Mirror;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const SOCKET: &str = "requests";
/// A dead connection of `kubectl exec` may never be closed.
const RESPONSE_WAIT: Duration = Duration::from_secs(120);

#[derive(Debug, Subcommand)]
pub enum PluginCommand {
    /// Keep a session in a new directory, until standard input is closed. Its first line has the files, as JSON
    Session { directory: PathBuf },
    /// Run one of the agent's commands in a session
    InSession(InSession),
    /// Print the paths that exist
    Existing { paths: Vec<PathBuf> },
}

#[derive(Args, Debug)]
pub struct InSession {
    directory: PathBuf,
    /// The start of the plugin's command line
    #[arg(long)]
    workload: String,
    #[arg(long)]
    chart: bool,
    /// The name of this pod, unless the command runs on the operator's computer
    #[arg(long)]
    pod: Option<String>,
    /// What follows `quorate`
    #[arg(last = true)]
    pub arguments: Vec<OsString>,
}

impl InSession {
    /// The context for `arguments`, before they are parsed.
    pub fn context(&self, place: &Place) -> Context {
        let via = Workload::parse(&self.workload, self.chart).map_or(Via::Shell, Via::Plugin);
        let session =
            PluginSession { directory: self.directory.clone(), is_in_pod: self.pod.is_some() };
        Context {
            place: Place { via, ..place.clone() },
            session: Some(session),
            ..Context::default()
        }
    }
}

impl PluginCommand {
    pub fn run(self, ui: &Ui) -> Result<()> {
        match self {
            Self::Session { directory } => {
                let created = fs::DirBuilder::new().mode(0o700).create(&directory);
                created.map_err(BackupError::io("create", &directory))?;
                let served = serve(ui, &directory);
                let outcome = served.and(fs::remove_dir_all(&directory));
                outcome.map_err(BackupError::io("keep a session in", &directory))
            }
            // The caller runs its arguments instead, because only it has the command tree.
            Self::InSession(_) => Ok(()),
            Self::Existing { paths } => {
                paths.iter().filter(|path| path.exists()).for_each(|path| ui.print(path.display()));
                Ok(())
            }
        }
    }
}

/// Blocks, because the process has nothing else to do.
fn serve(ui: &Ui, directory: &Path) -> io::Result<()> {
    let mut input = io::stdin().lines();
    let Some(line) = input.next().transpose()? else { return Ok(()) };
    for (path, text) in serde_json::from_str::<BTreeMap<String, String>>(&line)? {
        let copy = directory.join(path.trim_start_matches('/'));
        fs::create_dir_all(copy.parent().unwrap_or(directory))?;
        fs::write(copy, text)?;
    }
    let listener = UnixListener::bind(directory.join(SOCKET))?;
    let (sender, responses) = sync_channel(1);
    let forwarder = ui.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The command may have been interrupted.
            _ = forward(&forwarder, &stream, &responses);
        }
    });
    ui.print("ready");
    for response in input {
        _ = sender.send(response?);
    }
    Ok(())
}

fn forward(ui: &Ui, mut stream: &UnixStream, responses: &Receiver<String>) -> io::Result<()> {
    ui.print(read_line(stream)?.trim_end());
    writeln!(stream, "{}", responses.recv().unwrap_or_default())
}

fn read_line(stream: &UnixStream) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).map(|_| line)
}

/// The connection to the plugin, which has the operator's files and access to the Kubernetes API.
#[derive(Clone, Debug)]
pub struct Plugin(PluginSession);

impl Plugin {
    /// `None` unless `kubectl quorate` runs this command.
    pub fn of(context: &Context) -> Option<Self> {
        context.session.clone().map(Self)
    }

    /// Whether this command runs in a pod, and not on the operator's computer.
    pub fn is_remote(&self) -> bool {
        self.0.is_in_pod
    }

    /// Gives kube-controller-manager's leader lease to `successor`, if `holder` has it. The error is the plugin's message.
    pub async fn replace_leader(&self, holder: &str, successor: &str) -> Result<(), String> {
        self.request(json!({"holder": holder, "successor": successor})).await
    }

    /// Creates the file that the operator has named with `--undo-file`, or else `name` in their working directory.
    pub async fn create_undo_file(self, name: PathBuf) -> Result<UndoCopy, String> {
        let path = self.request(json!({"create_undo_file": name})).await?;
        Ok(UndoCopy { plugin: self, path })
    }

    async fn request<T: DeserializeOwned + Send + 'static>(
        &self,
        request: Value,
    ) -> Result<T, String> {
        let plugin = self.clone();
        let exchange = tokio::task::spawn_blocking(move || plugin.exchange(&request));
        exchange.await.map_err(|error| error.to_string())?
    }

    fn exchange<T: DeserializeOwned>(&self, request: &Value) -> Result<T, String> {
        let send = || {
            let mut stream = UnixStream::connect(self.0.directory.join(SOCKET))?;
            stream.set_read_timeout(Some(RESPONSE_WAIT))?;
            stream.set_write_timeout(Some(RESPONSE_WAIT))?;
            stream.write_all(format!("{request}\n").as_bytes())?;
            io::Result::Ok(serde_json::from_str(&read_line(&stream)?)?)
        };
        send().map_err(|error| format!("the connection to kubectl was lost: {error}"))?
    }
}

/// An undo file on the operator's computer.
#[derive(Debug)]
pub struct UndoCopy {
    plugin: Plugin,
    path: PathBuf,
}

impl Mirror for UndoCopy {
    fn path(&self) -> &Path {
        &self.path
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let request = json!({"append_to_undo_file": STANDARD.encode(bytes)});
        self.plugin.exchange(&request).map_err(io::Error::other)
    }
}
