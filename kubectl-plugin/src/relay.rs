//! Serves the tools' connections and TLS files on a private socket. [`quorate_client::relay`] is
//! the other end, and describes the protocol.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_context::{Error, Result};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy, copy_buf, sink};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::addresses::{Address, Member, members};
use crate::discovery::{Cluster, clusters};
use crate::down_pods::DownPods;
use crate::kubectl::Kubectl;
use crate::pod::Pod;
use crate::pod_files::File;
use crate::process::Group;
use crate::tunnel::{Failure, Tunnel};
use crate::volumes::Objects;

const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the other tunnels once the first is open. A tunnel to a dead node hangs.
const START_GRACE: Duration = Duration::from_secs(5);
/// The minimum time between two listings of the pods.
const LIST_PAUSE: Duration = Duration::from_secs(5);
/// How long to keep reading from a pod after the tool's side of a connection has closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Relay {
    kubectl: Kubectl,
    /// The tunnels' process group.
    group: i32,
    /// The tool's command-line arguments, if they may name addresses outside the cluster. An
    /// address is dialled directly only if it appears here, because a pod's address means something
    /// else on the user's network.
    tool_args: Vec<String>,
    cluster: watch::Sender<Cluster>,
    members: watch::Sender<Vec<Member>>,
    /// By pod and port.
    tunnels: Mutex<BTreeMap<(String, u16), Tunnel>>,
    /// Wakes `refresh_pods`.
    unknown_address: Notify,
}

impl Relay {
    pub fn new(
        kubectl: &Kubectl,
        cluster: &Cluster,
        members: &[Member],
        group: &Group,
        tool_args: Vec<String>,
    ) -> Self {
        let (kubectl, group) = (kubectl.clone(), group.id());
        let cluster = watch::Sender::new(cluster.clone());
        let members = watch::Sender::new(members.to_vec());
        let (tunnels, unknown_address) = Default::default();
        Self { kubectl, group, tool_args, cluster, members, tunnels, unknown_address }
    }

    /// Starts the tunnels in advance, so that the tools' timeouts do not include kubectl's start.
    /// With `is_audit` (the dashboard and `doctor`), that includes the peer ports and the backup
    /// agent. Fails only if the tunnels are at fault: members that are down are for the tools to
    /// report.
    pub async fn open(&self, is_audit: bool) -> Result<()> {
        if let Some(address) = self.backup_address().filter(|_| is_audit) {
            self.backup_tunnel(address.port);
        }
        let mut starting = FuturesUnordered::new();
        for member in self.members.borrow().iter() {
            let peer_port = is_audit.then_some(member.peer_port);
            for port in peer_port.into_iter().chain([member.client_port]) {
                let (tunnel, is_client_port) =
                    (self.tunnel(member, port), port == member.client_port);
                let local_port = async { tunnel?.local_port().await };
                starting.push(async move { (is_client_port, local_port.await) });
            }
        }
        let (mut deadline, mut has_client_tunnel, mut broken) =
            (Instant::now() + START_TIMEOUT, false, None);
        while let Ok(Some(started)) = timeout_at(deadline, starting.next()).await {
            match started {
                (true, Ok(_)) if !has_client_tunnel => {
                    (deadline, has_client_tunnel) = (Instant::now() + START_GRACE, true)
                }
                (true, Err(Failure::Broken(error))) => broken = Some(error),
                _ => {}
            }
        }
        let expired =
            (!starting.is_empty()).then(|| Error::failed("kubectl port-forward timed out"));
        let failure = broken.or(expired).filter(|_| !has_client_tunnel);
        failure.map_or(Ok(()), |error| Err(error.context("cannot open a tunnel to any member")))
    }

    /// Lists the pods again after a request for an unknown address, which may be a new member's.
    pub async fn refresh_pods(self: Arc<Self>, objects: Objects) {
        loop {
            self.unknown_address.notified().await;
            let list = self.kubectl.get(&["pods"]).await.unwrap_or_default();
            let is_ours = |found: &Cluster| *found == *self.cluster.borrow();
            if let Some(current) = clusters(&list).into_iter().find(is_ours) {
                self.members.send_replace(members(&current.pods, &objects));
                self.cluster.send_replace(current);
            }
            sleep(LIST_PAUSE).await;
        }
    }

    pub async fn serve(
        self: Arc<Self>,
        listener: UnixListener,
        files: Arc<[File]>,
        pods: Arc<DownPods>,
    ) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    drop(tokio::spawn(self.clone().respond(stream, files.clone(), pods.clone())))
                }
                // No file descriptor is free until a connection closes.
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    async fn respond(
        self: Arc<Self>,
        stream: UnixStream,
        files: Arc<[File]>,
        pods: Arc<DownPods>,
    ) -> io::Result<()> {
        let (reader, mut writer) = stream.into_split();
        let (mut reader, mut line) = (BufReader::new(reader), String::new());
        reader.read_line(&mut line).await?;
        if let Some(path) = line.trim_end().strip_prefix("read ") {
            let file = files.iter().find(|file| file.name == path);
            let response = file.map_or("local\n".into(), |file| format!("ok\n{}", file.text));
            return writer.write_all(response.as_bytes()).await;
        }
        if line.trim_end() == "pods" {
            return writer.write_all(&[b"ok\n", &*pods.to_json().await].concat()).await;
        }
        let ["connect", host, port] = Vec::from_iter(line.split_whitespace())[..] else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let connection = self.connect(host, port.parse().map_err(io::Error::other)?).await;
        let response = match &connection {
            Ok(_) => "ok\n".to_owned(),
            Err(Failure::Refused) => "refused\n".to_owned(),
            Err(Failure::Absent(reason)) => format!("{reason}\n"),
            Err(Failure::Broken(error)) => format!("no tunnel: {error}\n"),
        };
        writer.write_all(response.as_bytes()).await?;
        let Ok((mut from_pod, mut to_pod)) = connection.map(TcpStream::into_split) else {
            return Ok(());
        };
        tokio::select! {
            _ = copy_buf(&mut reader, &mut to_pod) => {}
            _ = copy(&mut from_pod, &mut writer) => {}
        }
        // Closing with unread data resets the connection, and kubectl would drop all others too.
        drop((reader, writer, to_pod));
        timeout(DRAIN_TIMEOUT, copy(&mut from_pod, &mut sink())).await?.map(drop)
    }

    async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, Failure> {
        // The address of a Service leads to several members. Prefer one whose tunnel is open.
        let tunnel = (self.members.borrow().iter())
            .filter_map(|member| Some(self.tunnel(member, member.route(host, port)?)))
            .min_by_key(|tunnel| !tunnel.as_ref().is_ok_and(Tunnel::is_open));
        if let Some(tunnel) = tunnel {
            return tunnel?.connect().await;
        }
        if self.backup_address().is_some_and(|agent| agent.host == host && agent.port == port)
            && let Some(tunnel) = self.backup_tunnel(port)
        {
            // A replaced backup agent pod has a new name, so list the pods again after a failure.
            return tunnel.connect().await.inspect_err(|_| self.unknown_address.notify_one());
        }
        if self.tool_args.iter().any(|word| word.contains(&format!("{host}:{port}"))) {
            let stream = quorate_net::connect(host, port, Duration::MAX).await;
            return stream.map_err(|error| Failure::Absent(error.to_string()));
        }
        self.unknown_address.notify_one();
        Err(Failure::Absent("no pod of this cluster has that address".into()))
    }

    fn tunnel(&self, member: &Member, port: u16) -> Result<Tunnel, Failure> {
        if !member.is_forwardable(port) {
            let text = format!("port {port} does not listen on the pod's loopback address");
            let hint = "kubectl port-forward needs 127.0.0.1 or 0.0.0.0 in --listen-client-urls";
            return Err(Failure::Broken(Error::failed(text).hint(hint)));
        }
        Ok(self.pod_tunnel(&member.pod, port))
    }

    fn backup_address(&self) -> Option<Address> {
        self.cluster.borrow().backup_url().and_then(|url| Address::parse(&url))
    }

    fn backup_tunnel(&self, port: u16) -> Option<Tunnel> {
        self.cluster.borrow().backup_agent.as_ref().map(|pod| self.pod_tunnel(pod, port))
    }

    fn pod_tunnel(&self, pod: &Pod, port: u16) -> Tunnel {
        let open = || Tunnel::open(self.kubectl.clone(), pod.clone(), port, self.group);
        let mut tunnels = self.tunnels.lock().unwrap_or_else(PoisonError::into_inner);
        tunnels.entry((pod.name.clone(), port)).or_insert_with(open).clone()
    }
}
