//! A temporary single-node server that only this account can reach. It has no TLS and often no authentication, so it listens on
//! Unix sockets in a private directory, and on no port.
//!
//! [`LoopbackServer::stop`] sends SIGTERM. Dropping the value, or the death of this process, sends SIGKILL.
//!
//! The directory is in the spool, so the file system of `--spool-dir` must support sockets.

use std::fs::File;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use quorate_advice::Tip;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, Code, Config, Credentials, EtcdError, http_get};
use quorate_files::OwnerOnly;
use quorate_files::durable::create_private_file;
use quorate_input::environment;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;

use super::tether;
use crate::error::{BackupError, Result};

/// A log of millions of entries takes minutes to replay.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// File names in the server's working directory. etcd 3.4 accepts only names that look like an address.
const CLIENT_SOCKET: &str = "localhost:0";
const PEER_SOCKET: &str = "localhost:1";
const LOG_FILE: &str = "server.log";
/// The longest path of a socket that both Linux and macOS accept.
const SOCKET_PATH_MAX: usize = 103;
/// Lines of the server's log shown with an error.
const LOG_LINES: usize = 8;
/// Separates an error from the server's log.
const LOG_HEADING: &str = "; its log ends with:\n";
/// How much of a log line a one-line error quotes.
const QUOTE_CHARS_MAX: usize = 300;

#[derive(Clone, Debug)]
pub struct LoopbackOptions {
    /// `etcd` or `quorate-server`.
    pub binary: PathBuf,
    pub data_dir: PathBuf,
    pub name: String,
    /// `None` for the server's default.
    pub quota_bytes: Option<u64>,
    /// For the sockets and the log. It must not exist yet.
    pub directory: PathBuf,
    /// Needed if auth is enabled.
    pub credentials: Option<Credentials>,
}

#[derive(Debug)]
pub struct LoopbackServer {
    child: Child,
    client_url: String,
    /// `client_url` may lead through this descriptor.
    _directory: File,
    options: LoopbackOptions,
}

impl LoopbackServer {
    /// Starts a server and waits until it has elected itself.
    pub async fn start(options: &LoopbackOptions) -> Result<Self> {
        let mut server = Self::spawn(options)?;
        server.wait_for_leader().await?;
        Ok(server)
    }

    fn spawn(options: &LoopbackOptions) -> Result<Self> {
        let path = &options.directory;
        let created = std::fs::DirBuilder::new().owner_only().create(path);
        let directory = created.and_then(|()| File::open(path));
        let directory = directory.map_err(BackupError::io("create", path))?;
        let log = create_private_file(&path.join(LOG_FILE))?;
        let error_log = log.try_clone().map_err(BackupError::io("open the log in", path))?;
        let mut command = tether::command(&find_program(&options.binary)?);
        command
            .arg(format!("--name={}", options.name))
            .arg(format!("--data-dir={}", absolute(&options.data_dir)?.display()))
            .arg(format!("--listen-client-urls=unix://{CLIENT_SOCKET}"))
            .arg(format!("--advertise-client-urls=unix://{CLIENT_SOCKET}"))
            .arg(format!("--listen-peer-urls=unix://{PEER_SOCKET}"))
            .current_dir(path)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(error_log);
        command.args(options.quota_bytes.map(|bytes| format!("--quota-backend-bytes={bytes}")));
        let adopted = environment::adopted();
        command.envs(&adopted);
        let real = std::env::vars_os().map(|(name, _)| name);
        for name in real.chain(adopted.into_keys().map(Into::into)) {
            // An environment variable meant for the real member could make this server use the real addresses.
            let name_text = name.to_string_lossy();
            if name_text.starts_with("ETCD_") || name_text.starts_with("QUORATE_") {
                command.env_remove(&name);
            }
        }
        let child = command.spawn().map_err(BackupError::io("start", &options.binary))?;
        let client_url = client_url(path, &directory);
        tracing::debug!(binary = %options.binary.display(), %client_url, "server started");
        Ok(Self { child, client_url, _directory: directory, options: options.clone() })
    }

    pub async fn client(&self) -> Result<Client> {
        let mut config = Config::new([self.client_url.as_str()]);
        config.credentials = self.options.credentials.clone();
        let connected = Client::connect(config).await;
        connected.map_err(|error| BackupError::request(error.to_string(), &error))
    }

    pub async fn status(&self) -> Result<pb::StatusResponse> {
        let status = self.client().await?.maintenance().status().await;
        status.map_err(|error| self.rejected("did not return its status", &error))
    }

    async fn wait_for_leader(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        let client = self.client().await?;
        while Instant::now() < deadline {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(self.failed(&format!("stopped with {status}")));
            }
            match client.maintenance().status().await {
                // etcd 3.3 reports no applied index. It responds only once it has applied its log.
                Ok(status)
                    if status.leader != 0
                        && [0, status.raft_index].contains(&status.raft_applied_index) =>
                {
                    return Ok(());
                }
                // With auth enabled, newer servers require credentials for status, but not for health.
                Err(error) if is_auth_error(&error) && self.is_healthy(client.config()).await => {
                    return Ok(());
                }
                Ok(_) | Err(_) => {}
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
        Err(self.failed(&format!("has not become ready within {START_TIMEOUT:?}")))
    }

    /// True if the server can serve a linearizable read.
    async fn is_healthy(&self, config: &Config) -> bool {
        let answer = http_get(config, &self.client_url, "/health", HEALTH_TIMEOUT).await;
        answer.is_ok_and(|answer| answer.status == 200)
    }

    /// Stops the server cleanly, so that its database is complete on disk.
    pub async fn stop(mut self) -> Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        // Fails only if the process has already exited.
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        while Instant::now() < deadline {
            match self.child.try_wait() {
                Ok(Some(_)) => return Ok(()),
                Ok(None) => tokio::time::sleep(POLL_PAUSE).await,
                Err(error) => return Err(self.failed(&format!("cannot be waited for: {error}"))),
            }
        }
        Err(self.failed(&format!("did not stop within {STOP_TIMEOUT:?} and was killed")))
    }

    /// The error for a failed request.
    pub(super) fn rejected(&self, what: &str, error: &ClientError) -> BackupError {
        match is_auth_error(error) {
            true => auth_refused("the restored data", error),
            false => self.failed(&format!("{what}: {error}")),
        }
    }

    /// An error about this server, with the end of its log.
    fn failed(&self, what: &str) -> BackupError {
        let log = log_tail(&self.options.directory.join(LOG_FILE));
        let log = if log.is_empty() { "nothing" } else { &log };
        BackupError::Server { what: format!("the server {what}{LOG_HEADING}{log}") }
    }
}

impl Drop for LoopbackServer {
    /// Waits, so that the server writes no file while the caller removes its data.
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            tracing::debug!(%error, "cannot kill the server");
        }
    }
}

/// True if the server requires credentials, or denies permission.
pub fn is_auth_error(error: &ClientError) -> bool {
    matches!(error.code(), Code::PermissionDenied | Code::Unauthenticated)
        || error.etcd() == Some(EtcdError::UserNameIsEmpty)
}

/// The error for a server that requires credentials.
pub fn auth_refused(who: &str, error: &ClientError) -> BackupError {
    BackupError::refused(format!("{who} requires authentication: {error}"), Tip::PassCredentials)
}

/// The last lines of a server's log.
pub fn log_tail(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<_> = text.lines().collect();
    let first = lines.len().saturating_sub(LOG_LINES);
    let reason = lines[..first].iter().copied().rfind(|line| is_reason(line));
    reason.into_iter().chain(lines[first..].iter().copied()).collect::<Vec<_>>().join("\n")
}

/// A Go panic prints its cause first, followed by a long stack trace.
fn is_reason(line: &str) -> bool {
    let marks = ["\"level\":\"fatal\"", "\"level\":\"panic\"", "panic: ", "fatal error: "];
    marks.iter().any(|mark| line.contains(mark))
}

/// Shortens an error to one line. Of a server's log, it keeps the line that most likely names the cause.
pub fn in_one_line(error: &str) -> String {
    let (what, log) = error.split_once(LOG_HEADING).unwrap_or((error, ""));
    let what = what.lines().next().unwrap_or_default();
    let last = log.lines().rfind(|line| !line.trim().is_empty());
    let Some(line) = log.lines().find(|line| is_reason(line)).or(last) else {
        return what.to_owned();
    };
    let quote: String = line.chars().filter(|c| !c.is_control()).take(QUOTE_CHARS_MAX).collect();
    format!("{what}; it logged {quote}")
}

/// `directory` is `path`, opened.
fn client_url(path: &Path, directory: &File) -> String {
    let socket = path.join(CLIENT_SOCKET);
    // A comma separates endpoints.
    match socket.to_str().filter(|socket| socket.len() <= SOCKET_PATH_MAX && !socket.contains(','))
    {
        Some(socket) => format!("unix://{socket}"),
        None => format!("unix:///proc/self/fd/{}/{CLIENT_SOCKET}", directory.as_raw_fd()),
    }
}

/// The absolute path of a program, which is looked up on the PATH if it has no slash.
pub(super) fn find_program(program: &Path) -> Result<PathBuf> {
    let found = if program.to_string_lossy().contains('/') {
        Some(program.to_owned()).filter(|file| file.is_file())
    } else {
        let path = environment::var_os("PATH");
        which::which_in_global(program, path).ok().and_then(|mut found| found.next())
    };
    absolute(&found.ok_or_else(|| BackupError::io("start", program)(ErrorKind::NotFound.into()))?)
}

/// The server has another working directory than this process.
fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).map_err(BackupError::io("find", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_one_line_error_keeps_the_cause() {
        let shorten = |log: &str| in_one_line(&format!("it stopped{LOG_HEADING}{log}"));
        assert_eq!(shorten("starting\nboom\n"), "it stopped; it logged boom");
        assert_eq!(shorten("panic: boom\nmain.go:1"), "it stopped; it logged panic: boom");
        assert_eq!(in_one_line("no space\nleft"), "no space");
    }

    #[test]
    fn a_directory_with_a_comma_gives_one_endpoint() {
        let directory = File::open("/").unwrap();
        assert!(!client_url(Path::new("/mnt/a,b"), &directory).contains(','));
    }
}
