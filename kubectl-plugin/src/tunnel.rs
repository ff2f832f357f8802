//! Keeps a `kubectl port-forward` to one port of a pod.
//!
//! kubectl accepts every connection, and exits as soon as one of them fails in the pod. So each
//! port has its own process, and a member counts as down only on evidence from its pod.
//!
//! A tunnel reaches only ports that listen on `0.0.0.0` or loopback, which kubeadm's peer port does not.

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use quorate_context::Error;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{ChildStderr, ChildStdout};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::kubectl::{Kubectl, cannot_run, message};
use crate::pod::Pod;

const RETRY_PAUSE: Duration = Duration::from_secs(2);
const POD_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// A refusal in the pod closes a forwarded connection within this time.
const REFUSAL_WAIT: Duration = Duration::from_millis(700);

#[derive(Clone, Debug)]
pub enum Failure {
    /// Nothing listens on the pod's port.
    Refused,
    /// There is no such pod or address.
    Absent(String),
    /// The tunnel failed, which says nothing about the member.
    Broken(Error),
}

/// The local port. `None` while kubectl starts.
type State = Option<Result<u16, Failure>>;

#[derive(Clone)]
pub struct Tunnel(watch::Receiver<State>);

impl Tunnel {
    /// kubectl runs in the process group `group`.
    pub fn open(kubectl: Kubectl, pod: Pod, port: u16, group: i32) -> Self {
        let (state, receiver) = watch::channel(None);
        tokio::spawn(Forwarder { kubectl, pod, port, group, state }.run());
        Self(receiver)
    }

    pub fn is_open(&self) -> bool {
        matches!(*self.0.borrow(), Some(Ok(_)))
    }

    /// Waits until kubectl has started or failed.
    pub async fn local_port(&mut self) -> Result<u16, Failure> {
        let state = self.0.wait_for(Option::is_some).await.ok().and_then(|state| state.clone());
        state.unwrap_or_else(|| Err(Failure::Broken(Error::failed("the tunnel was closed"))))
    }

    pub async fn connect(mut self) -> Result<TcpStream, Failure> {
        loop {
            let error = match connect(self.local_port().await?).await {
                Ok(stream) => return Ok(stream),
                Err(error) => error,
            };
            // kubectl closes its port just before it exits.
            if !matches!(timeout(RETRY_PAUSE, self.0.changed()).await, Ok(Ok(()))) {
                return Err(Failure::Broken(Error::failed(error.to_string())));
            }
        }
    }
}

async fn connect(port: u16) -> std::io::Result<TcpStream> {
    quorate_net::connect_any(&[(Ipv4Addr::LOCALHOST, port).into()], None, Duration::MAX).await
}

struct Forwarder {
    kubectl: Kubectl,
    /// As it was when the tunnel was opened.
    pod: Pod,
    port: u16,
    group: i32,
    state: watch::Sender<State>,
}

impl Forwarder {
    /// Restarts kubectl whenever it exits, and publishes why the port is unavailable in between.
    async fn run(self) {
        let mut pod = Ok(self.pod.clone());
        loop {
            let failure = match pod {
                Ok(pod) if pod.is_running() => tokio::select! {
                    failure = self.forward(pod.is_ready()) => failure,
                    failure = self.until_gone(&pod) => failure,
                },
                Ok(pod) if pod.ip().is_some() => Failure::Refused,
                Ok(_) => Failure::Absent(format!("pod {} is not running", self.pod.name)),
                Err(failure) => failure,
            };
            let was_open = matches!(*self.state.borrow(), Some(Ok(_)));
            if was_open && !matches!(failure, Failure::Refused) {
                // kubectl exits after a single reset connection. Restart it at once, and let new
                // connections wait for it.
                self.state.send_replace(None);
            } else {
                self.state.send_replace(Some(Err(failure)));
                sleep(RETRY_PAUSE).await;
            }
            pod = self.current_pod().await;
        }
    }

    async fn current_pod(&self) -> Result<Pod, Failure> {
        let found = self.kubectl.get(&["pod", &self.pod.name, "--ignore-not-found"]).await;
        let absent = || Failure::Absent(format!("pod {} does not exist", self.pod.name));
        let json = found.map_err(Failure::Broken)?;
        let agent = || (!json.is_null()).then(|| Pod::of_template(&json));
        Pod::member(&json).or_else(agent).ok_or_else(absent)
    }

    /// Resolves once the pod is deleted or replaced. kubectl can outlive its pod, and its
    /// connections then hang.
    async fn until_gone(&self, pod: &Pod) -> Failure {
        loop {
            sleep(POD_CHECK_INTERVAL).await;
            match self.current_pod().await {
                Ok(now) if now.json["metadata"]["uid"] == pod.json["metadata"]["uid"] => {}
                Err(Failure::Broken(_)) => {}
                _ => return Failure::Absent(format!("pod {} was deleted", self.pod.name)),
            }
        }
    }

    /// Runs kubectl until it exits.
    async fn forward(&self, is_ready: bool) -> Failure {
        let (pod, port) = (format!("pod/{}", self.pod.name), format!(":{}", self.port));
        let mut command =
            self.kubectl.command(&["port-forward", "--address=127.0.0.1", &pod, &port]);
        command.process_group(self.group).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => return Failure::Broken(cannot_run(error)),
        };
        let (stdout, stderr) =
            child.stdout.take().zip(child.stderr.take()).expect("both are piped");
        let may_be_down = !is_ready || matches!(*self.state.borrow(), Some(Err(Failure::Refused)));
        tokio::join!(self.publish_port(stdout, may_be_down), cause_of_exit(stderr)).1
    }

    /// Publishes the local port that kubectl prints, after probing it if the member `may_be_down`. Reads stdout to the
    /// end, because kubectl prints a line for every connection.
    async fn publish_port(&self, stdout: ChildStdout, may_be_down: bool) {
        let mut lines = BufReader::new(stdout).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let ports = line.strip_prefix("Forwarding from 127.0.0.1:");
            if let Some(port) = ports.and_then(|ports| ports.split(' ').next()?.parse().ok()) {
                if may_be_down && is_closed(port).await {
                    // kubectl is about to exit, and to print the cause.
                    let exit = async { while let Ok(Some(_)) = lines.next_line().await {} };
                    if timeout(RETRY_PAUSE, exit).await.is_ok() {
                        return;
                    }
                }
                self.state.send_replace(Some(Ok(port)));
            }
        }
    }
}

async fn is_closed(port: u16) -> bool {
    let first_byte = async { connect(port).await?.read_u8().await };
    matches!(timeout(REFUSAL_WAIT, first_byte).await, Ok(Err(_)))
}

async fn cause_of_exit(stderr: ChildStderr) -> Failure {
    let (mut lines, mut last, mut is_refused) = (BufReader::new(stderr).lines(), None, false);
    while let Ok(Some(line)) = lines.next_line().await {
        // The API server and the kubelet can refuse connections too.
        is_refused |= line.contains("error forwarding port")
            && line.to_lowercase().contains("connection refused");
        last = Some(line);
    }
    match is_refused {
        true => Failure::Refused,
        false => Failure::Broken(Error::failed(message(&last.unwrap_or_default()))),
    }
}
