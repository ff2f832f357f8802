//! The agent's end of `kubectl quorate`.
//!
//! The plugin starts two processes. One runs the operator's command, and has the terminal. The other is a session, which holds
//! copies of the operator's files, and carries the command's requests to the plugin. A request and its response are one line each.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};

use clap::Subcommand;
use quorate_advice::{CHART_VARIABLE, WORKLOAD_VARIABLE};
use quorate_backup::error::{BackupError, Result};

use super::service::continue_as;

const SESSION_VARIABLE: &str = "QUORATE_KUBECTL_SESSION";
const POD_VARIABLE: &str = "QUORATE_KUBECTL_POD";
const SOCKET: &str = "requests";

#[derive(Debug, Subcommand)]
pub enum PluginCommand {
    /// Keep a session in a new directory, until standard input is closed. Its first line has the files, as JSON
    Session { directory: PathBuf },
    /// Run one of the agent's commands in a session
    InSession {
        directory: String,
        /// The start of the plugin's command line
        #[arg(long)]
        workload: String,
        #[arg(long)]
        chart: bool,
        /// The name of this pod, unless the command runs on the operator's computer
        #[arg(long)]
        pod: Option<String>,
        #[arg(last = true)]
        arguments: Vec<String>,
    },
    /// Print the paths that exist
    Existing { paths: Vec<PathBuf> },
}

impl PluginCommand {
    pub fn run(self) -> Result<()> {
        match self {
            Self::Session { directory } => {
                let created = fs::DirBuilder::new().mode(0o700).create(&directory);
                created.map_err(BackupError::io("create", &directory))?;
                let served = serve(&directory);
                let outcome = served.and(fs::remove_dir_all(&directory));
                outcome.map_err(BackupError::io("keep a session in", &directory))
            }
            Self::InSession { directory, workload, chart, pod, arguments } => {
                let mut variables =
                    vec![(SESSION_VARIABLE, directory), (WORKLOAD_VARIABLE, workload)];
                variables.extend(chart.then(|| (CHART_VARIABLE, "1".to_owned())));
                if let Some(pod) = pod {
                    // An undo file needs a writable directory.
                    let temporary = std::env::temp_dir();
                    std::env::set_current_dir(&temporary)
                        .map_err(BackupError::io("use", &temporary))?;
                    variables.push((POD_VARIABLE, pod));
                }
                let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value));
                Err(continue_as(&arguments, &Vec::from_iter(variables)))
            }
            Self::Existing { paths } => {
                paths
                    .iter()
                    .filter(|path| path.exists())
                    .for_each(|path| println!("{}", path.display()));
                Ok(())
            }
        }
    }
}

/// Blocks, because the process has nothing else to do.
fn serve(directory: &Path) -> io::Result<()> {
    let mut input = io::stdin().lines();
    let Some(line) = input.next().transpose()? else { return Ok(()) };
    for (path, text) in serde_json::from_str::<BTreeMap<String, String>>(&line)? {
        let copy = directory.join(path.trim_start_matches('/'));
        fs::create_dir_all(copy.parent().unwrap_or(directory))?;
        fs::write(copy, text)?;
    }
    let listener = UnixListener::bind(directory.join(SOCKET))?;
    let (sender, responses) = sync_channel(1);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The command may have been interrupted.
            _ = forward(&stream, &responses);
        }
    });
    println!("ready");
    for response in input {
        _ = sender.send(response?);
    }
    Ok(())
}

fn forward(mut stream: &UnixStream, responses: &Receiver<String>) -> io::Result<()> {
    println!("{}", read_line(stream)?.trim_end());
    writeln!(stream, "{}", responses.recv().unwrap_or_default())
}

fn read_line(stream: &UnixStream) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).map(|_| line)
}

/// The pod in which `kubectl quorate` runs this command.
pub fn pod() -> Option<String> {
    std::env::var(POD_VARIABLE).ok()
}

/// The way to the plugin, which has the operator's access to the Kubernetes API.
pub struct Plugin(PathBuf);

impl Plugin {
    /// `None` unless `kubectl quorate` runs this command.
    pub fn find() -> Option<Self> {
        std::env::var_os(SESSION_VARIABLE).map(|directory| Self(Path::new(&directory).join(SOCKET)))
    }

    /// Gives kube-controller-manager's leader lease to `successor`, if `holder` has it. The error is the plugin's message.
    pub async fn replace_leader(&self, holder: &str, successor: &str) -> Result<(), String> {
        let socket = self.0.clone();
        let request = serde_json::json!({"holder": holder, "successor": successor});
        let exchange = tokio::task::spawn_blocking(move || {
            let mut stream = UnixStream::connect(socket)?;
            writeln!(stream, "{request}")?;
            io::Result::Ok(serde_json::from_str(&read_line(&stream)?)?)
        });
        let response = exchange.await.unwrap_or_else(|error| Err(error.into()));
        response.map_err(|error| format!("the connection to kubectl was lost: {error}"))?
    }
}
