//! Distributes client connections over a few threads, each with its own runtime.
//!
//! With one runtime per thread, a connection's tasks never migrate. Measured with echo RPCs, this takes about a third less CPU
//! time than a work-stealing runtime.

use super::identity::CertificateName;
use super::listener::{Connection, ConnectionParts, Listener};
use super::protocols::Protocols;
use super::service::{ClientService, Serves};
use quorate_tls::{Acceptor, Admitted, Peek};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

/// The length of each serving thread's queue of accepted connections.
const ACCEPT_QUEUE: usize = 1024;

/// Each serving thread always has a timer pending that is at most this far ahead. tokio wakes its own thread, at a cost
/// of two syscalls, whenever a new timer is earlier than all others. Without the pending timer, that would happen for
/// the deadline of every RPC on an otherwise idle thread.
const NEAREST_TIMER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// The number of serving threads, at least one.
    pub threads: usize,
    /// `--max-concurrent-streams`.
    pub concurrent_streams_max: u32,
    /// The minimum interval between a client's pings.
    pub ping_min: Duration,
    /// Time between server pings; `None` for no pings.
    pub keepalive_interval: Option<Duration>,
    /// How long to wait for a ping's acknowledgement.
    pub keepalive_timeout: Duration,
    /// `--socket-reuse-port`.
    pub reuse_port: bool,
    /// The maximum number of concurrent client connections.
    pub connections_max: usize,
    /// The timeout for the headers of an HTTP/1.1 request.
    pub header_timeout: Duration,
}

/// The serving threads. When this is dropped, they exit once their connections are drained.
pub struct ServingThreads<S> {
    connections: Arc<Semaphore>,
    queues: Vec<mpsc::Sender<Accepted<S>>>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

struct Accepted<S> {
    connection: ConnectionParts,
    config: ListenerConfig<S>,
    /// Released when the connection closes.
    permit: OwnedSemaphorePermit,
}

/// How one listener's connections are served.
#[derive(Clone)]
pub struct ListenerConfig<S> {
    pub service: S,
    pub acceptor: Acceptor,
    pub serves: Serves,
}

impl<S> std::fmt::Debug for Accepted<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("accepted connection")
    }
}

impl<S: ClientService> ServingThreads<S> {
    /// Starts the threads. When `stop` becomes true, they accept no more RPCs and exit once their connections are drained.
    pub fn start(
        options: &ServeOptions,
        stop: &watch::Receiver<bool>,
    ) -> io::Result<ServingThreads<S>> {
        let connections = Arc::new(Semaphore::new(options.connections_max));
        let mut serving = ServingThreads { connections, queues: Vec::new(), threads: Vec::new() };
        for number in 0..options.threads.max(1) {
            let (sender, receiver) = mpsc::channel(ACCEPT_QUEUE);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let (options, stop) = (options.clone(), stop.clone());
            let thread = std::thread::Builder::new()
                .name(format!("api-{number}"))
                .spawn(move || runtime.block_on(serve_queue(receiver, options, stop)))?;
            serving.queues.push(sender);
            serving.threads.push(thread);
        }
        Ok(serving)
    }

    /// Accepts connections until `stop` becomes true, and assigns them to the threads round-robin.
    pub async fn accept(
        &self,
        listener: Listener,
        config: ListenerConfig<S>,
        mut stop: watch::Receiver<bool>,
    ) {
        let mut next = 0;
        loop {
            // At the connection limit, new clients wait in the listen backlog, as in etcd.
            let (permit, connection) = tokio::select! {
                accepted = self.accept_one(&listener) => accepted,
                () = stopped(&mut stop) => return,
            };
            let Ok(permit) = permit else { return };
            match connection.and_then(ConnectionParts::from) {
                Ok(connection) => {
                    next = (next + 1) % self.queues.len();
                    let accepted = Accepted { connection, config: config.clone(), permit };
                    if self.queues[next].send(accepted).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a client connection");
                    // Probably out of file descriptors, so back off.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    async fn accept_one(
        &self,
        listener: &Listener,
    ) -> (Result<OwnedSemaphorePermit, tokio::sync::AcquireError>, io::Result<Connection>) {
        let permit = self.connections.clone().acquire_owned().await;
        (permit, listener.accept().await)
    }

    /// Waits until all threads have ended.
    pub fn join(self) {
        drop(self.queues);
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("a serving thread panicked");
            }
        }
    }
}

async fn serve_queue<S: ClientService>(
    mut queue: mpsc::Receiver<Accepted<S>>,
    options: ServeOptions,
    mut stop: watch::Receiver<bool>,
) {
    let protocols = Protocols::new(&options);
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            accepted = queue.recv() => match accepted {
                Some(accepted) => {
                    tasks.spawn(serve_one(protocols.clone(), accepted, stop.clone()));
                }
                None => break,
            },
            Some(_) = tasks.join_next() => {}
            () = tokio::time::sleep(NEAREST_TIMER) => {}
            () = stopped(&mut stop) => break,
        }
    }
    while tasks.join_next().await.is_some() {}
}

async fn serve_one<S: ClientService>(
    protocols: Protocols,
    accepted: Accepted<S>,
    stop: watch::Receiver<bool>,
) {
    let Accepted { connection, config, permit } = accepted;
    match connection {
        ConnectionParts::Tcp(stream) => {
            let remote = stream.peer_addr().ok().map(crate::listener::unmapped);
            if let Ok(stream) = TcpStream::from_std(stream) {
                admit(&protocols, stream, remote, config, stop).await;
            }
        }
        ConnectionParts::Unix(stream) => {
            if let Ok(stream) = UnixStream::from_std(stream) {
                admit(&protocols, stream, None, config, stop).await;
            }
        }
    }
    drop(permit);
}

async fn admit<T: Peek + 'static, S: ClientService>(
    protocols: &Protocols,
    stream: T,
    remote: Option<SocketAddr>,
    config: ListenerConfig<S>,
    mut stop: watch::Receiver<bool>,
) {
    let ListenerConfig { service, acceptor, serves } = config;
    let admitted = tokio::select! {
        admitted = acceptor.admit(stream, remote) => admitted,
        () = stopped(&mut stop) => return,
    };
    let service = service.with_remote(remote);
    match admitted {
        None => {}
        Some(Admitted::Plain(stream)) => {
            let service = service.on_connection(serves, false, None);
            protocols.serve(stream, service, serves, false, stop).await;
        }
        Some(Admitted::Tls(stream, name)) => {
            let service = service.on_connection(serves, true, name.map(CertificateName));
            protocols.serve(stream, service, serves, true, stop).await;
        }
    }
}

/// Waits until `stop` turns true; a dropped sender counts as true.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await.map(|_| ());
}
