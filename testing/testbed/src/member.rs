//! One server process: its flags, and how it is started, signalled and stopped. Every failure panics.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;

use super::{Process, free_url};

/// Generous, because the host may be busy.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// A server that accepts etcd's flags. It is killed on drop.
pub struct Member {
    pub name: String,
    pub client_url: String,
    pub peer_url: String,
    pub data_dir: PathBuf,
    pub process: Process,
}

impl Member {
    /// Configures a member on free loopback ports, with its data in `dir/NAME` and its log in `dir/NAME.log`. It has no
    /// bootstrap flags yet.
    pub fn new(program: &Path, dir: &Path, name: &str) -> Self {
        Self::at(program, dir, name, &free_url(), &free_url())
    }

    /// Like [`Member::new`], on these URLs.
    pub fn at(program: &Path, dir: &Path, name: &str, client_url: &str, peer_url: &str) -> Self {
        let data_dir = dir.join(name);
        let flags = member_flags(name, &data_dir, client_url, peer_url);
        let process = Process::new(name, dir, program, &flags);
        let [name, client_url, peer_url] = [name, client_url, peer_url].map(str::to_owned);
        Self { name, client_url, peer_url, data_dir, process }
    }

    /// Bootstraps a cluster of only this member.
    pub fn single_node(self) -> Self {
        let initial = initial_cluster(std::slice::from_ref(&self));
        self.with_flag("initial-cluster", initial)
    }

    /// Joins a running cluster to which this member has been added.
    pub fn joining(self, initial_cluster: &str) -> Self {
        self.with_flag("initial-cluster", initial_cluster)
            .with_flag("initial-cluster-state", "existing")
    }

    pub fn with_data_dir(mut self, data_dir: &Path) -> Self {
        data_dir.clone_into(&mut self.data_dir);
        self.with_flag("data-dir", data_dir.display())
    }

    /// Sets a flag, and removes its earlier values from the command line.
    pub fn with_flag(self, flag: &str, value: impl Display) -> Self {
        self.without_flag(flag).with_arguments(&[format!("--{flag}={value}")])
    }

    pub fn without_flag(mut self, flag: &str) -> Self {
        let prefix = format!("--{flag}=");
        self.process.command.retain(|word| !word.to_string_lossy().starts_with(&prefix));
        self
    }

    pub fn with_arguments(mut self, arguments: &[impl AsRef<str>]) -> Self {
        arguments.iter().for_each(|argument| self.process.add_argument(argument.as_ref()));
        self
    }

    /// Puts these arguments before the flags, for a program such as `unshare` that executes the server.
    pub fn with_leading_arguments(mut self, arguments: &[impl AsRef<str>]) -> Self {
        self.process.command.splice(1..1, arguments.iter().map(|word| word.as_ref().into()));
        self
    }

    pub fn with_variable(self, name: &str, value: &str) -> Self {
        Self { process: self.process.with_variable(name, value), ..self }
    }

    /// Starts the member and waits until it is ready.
    #[track_caller]
    pub fn started(mut self) -> Self {
        self.restart();
        self
    }

    /// Appends a flag for the next start. It overrides an earlier value.
    pub fn set(&mut self, flag: &str, value: impl Display) {
        self.process.add_argument(&format!("--{flag}={value}"));
    }

    /// Starts the member without waiting, since it only becomes ready once a quorum is running.
    #[track_caller]
    pub fn start(&mut self) {
        self.process.start().expect("the server starts");
    }

    /// Stops the member if it is running, starts it, and waits until it is ready.
    #[track_caller]
    pub fn restart(&mut self) {
        self.stop();
        self.process.start_and_wait(START_STOP_TIMEOUT).expect("the server becomes ready");
    }

    /// Stops the member with SIGTERM if it is running.
    #[track_caller]
    pub fn stop(&mut self) {
        if self.process.is_running() {
            self.process.stop(START_STOP_TIMEOUT).expect("the server stops");
        }
    }

    /// Kills the member as a crash would.
    pub fn kill(&mut self) {
        self.process.kill().expect("the process can be signalled");
    }

    /// Suspends the member with SIGSTOP: it stops responding, but its connections stay open.
    pub fn pause(&self) {
        self.process.signal(Signal::STOP).expect("the process can be signalled");
    }

    pub fn resume(&self) {
        self.process.signal(Signal::CONT).expect("the process can be signalled");
    }
}

/// The value of `--initial-cluster` for these members.
pub fn initial_cluster(members: &[Member]) -> String {
    let peers = members.iter().map(|member| format!("{}={}", member.name, member.peer_url));
    peers.collect::<Vec<_>>().join(",")
}

/// The flags of a member that advertises the URLs on which it listens. The caller adds `--initial-cluster`.
pub fn member_flags(name: &str, data_dir: &Path, client_url: &str, peer_url: &str) -> Vec<String> {
    vec![
        format!("--name={name}"),
        format!("--data-dir={}", data_dir.display()),
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
        format!("--listen-peer-urls={peer_url}"),
        format!("--initial-advertise-peer-urls={peer_url}"),
    ]
}
