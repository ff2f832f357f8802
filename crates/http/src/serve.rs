//! Connections: a few threads, each with a runtime of its own, share them. What TLS does before the first
//! request is `tls`' business.
//!
//! One runtime per thread instead of one for all: a connection's tasks never migrate, and serving a call costs about a
//! third less than on a work-stealing runtime, measured with calls that only echo.

use super::identity::CertificateName;
use super::listener::{ACCEPT_QUEUE, Connection, ConnectionParts, Listener};
use super::protocols::Protocols;
use super::service::{ClientService, Serves};
use quorate_tls::{Acceptor, Admitted, Peek};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

/// tokio wakes its own thread, by two calls to the system, whenever a timer is set that ends before all others, as the deadline of
/// a lone call would. With one that is never further off than this, none does.
const NEAREST_TIMER: Duration = Duration::from_secs(1);

/// How connections are served.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// Threads that serve; at least one.
    pub threads: usize,
    /// `--max-concurrent-streams`.
    pub concurrent_streams_max: u32,
    /// Shortest time between a client's pings.
    pub ping_min: Duration,
    /// Time between server pings; `None` for no pings.
    pub keepalive_interval: Option<Duration>,
    /// Time to wait for a ping's answer.
    pub keepalive_timeout: Duration,
    /// `--socket-reuse-port`.
    pub reuse_port: bool,
    /// Client connections at a time.
    pub connections_max: usize,
    /// Time for the head of an HTTP/1.1 request.
    pub head_time: Duration,
}

/// The threads that serve connections. Dropping it ends them after the connections have been drained.
pub struct Shards<S> {
    connections: Arc<Semaphore>,
    queues: Vec<mpsc::Sender<Accepted<S>>>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

struct Accepted<S> {
    connection: ConnectionParts,
    opening: Opening<S>,
    /// Given back when the connection ends.
    permit: OwnedSemaphorePermit,
}

/// What is behind a listener.
#[derive(Clone)]
pub struct Opening<S> {
    /// Who answers.
    pub service: S,
    /// Plain, TLS or both.
    pub acceptor: Acceptor,
    /// What is answered.
    pub serves: Serves,
}

impl<S> std::fmt::Debug for Accepted<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("accepted connection")
    }
}

impl<S: ClientService> Shards<S> {
    /// Starts the threads. They take no more calls when `stop` turns true, and end when their connections are drained.
    ///
    /// # Errors
    /// The system gives no thread or no event queue.
    pub fn start(options: &ServeOptions, stop: &watch::Receiver<bool>) -> io::Result<Shards<S>> {
        let connections = Arc::new(Semaphore::new(options.connections_max));
        let mut shards = Shards { connections, queues: Vec::new(), threads: Vec::new() };
        for number in 0..options.threads.max(1) {
            let (sender, receiver) = mpsc::channel(ACCEPT_QUEUE);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let (options, stop) = (options.clone(), stop.clone());
            let thread = std::thread::Builder::new()
                .name(format!("api-{number}"))
                .spawn(move || runtime.block_on(serve_queue(receiver, options, stop)))?;
            shards.queues.push(sender);
            shards.threads.push(thread);
        }
        Ok(shards)
    }

    /// Accepts connections on a listener until `stop` turns true, and hands them to the threads in turn.
    pub async fn accept(
        &self,
        listener: Listener,
        opening: Opening<S>,
        mut stop: watch::Receiver<bool>,
    ) {
        let mut next = 0;
        loop {
            // Whoever comes when all places are taken waits in the system's queue, as with etcd.
            let (permit, connection) = tokio::select! {
                accepted = self.accept_one(&listener) => accepted,
                () = stopped(&mut stop) => return,
            };
            let Ok(permit) = permit else { return };
            match connection.and_then(ConnectionParts::from) {
                Ok(connection) => {
                    next = (next + 1) % self.queues.len();
                    let accepted = Accepted { connection, opening: opening.clone(), permit };
                    if self.queues[next].send(accepted).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a client connection");
                    // Out of descriptors, most likely: give some time to free them.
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
    let Accepted { connection, opening, permit } = accepted;
    match connection {
        ConnectionParts::Tcp(stream) => {
            let remote = stream.peer_addr().ok();
            if let Ok(stream) = TcpStream::from_std(stream) {
                admit(&protocols, stream, remote, opening, stop).await;
            }
        }
        ConnectionParts::Unix(stream) => {
            if let Ok(stream) = UnixStream::from_std(stream) {
                admit(&protocols, stream, None, opening, stop).await;
            }
        }
    }
    drop(permit);
}

async fn admit<T: Peek + 'static, S: ClientService>(
    protocols: &Protocols,
    stream: T,
    remote: Option<SocketAddr>,
    opening: Opening<S>,
    mut stop: watch::Receiver<bool>,
) {
    let Opening { service, acceptor, serves } = opening;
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
