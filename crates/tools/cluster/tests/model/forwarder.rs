//! A loopback TCP forwarder that can drop traffic, standing in for a tunnel, VPN or firewall.

use std::net::SocketAddr;

use testbed::free_port;
use testbed::temporary::{Cluster, Setup};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How the forwarder treats connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardMode {
    Open,
    /// Accepts connections but passes no data in either direction.
    Silent,
}

/// Forwards one port to another. Dropping it closes the port and all connections.
pub struct Forwarder {
    pub port: u16,
    passage: watch::Sender<ForwardMode>,
    task: JoinHandle<()>,
}

impl Forwarder {
    /// Forwards `port` to `target`, given as `host:port`.
    pub async fn open(port: u16, target: &str) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("the port is free");
        let target: SocketAddr = target.parse().expect("an address");
        let (passage, watched) = watch::channel(ForwardMode::Open);
        let task = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((from, _)) = listener.accept().await {
                connections.spawn(forward(from, target, watched.clone()));
            }
        });
        Self { port, passage, task }
    }

    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Applies to existing and new connections.
    pub fn set(&self, passage: ForwardMode) {
        self.passage.send_replace(passage);
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(
    mut from: TcpStream,
    target: SocketAddr,
    mut passage: watch::Receiver<ForwardMode>,
) {
    while *passage.borrow_and_update() == ForwardMode::Silent {
        if passage.changed().await.is_err() {
            return;
        }
    }
    let Ok(mut to) = TcpStream::connect(target).await else { return };
    let is_cut = tokio::select! {
        _ = copy_bidirectional(&mut from, &mut to) => false,
        cut = passage.wait_for(|passage| *passage == ForwardMode::Silent) => cut.is_ok(),
    };
    if is_cut {
        // Keep the connections open without passing data.
        let _ = passage.wait_for(|passage| *passage == ForwardMode::Open).await;
    }
}

/// Starts three members that advertise the addresses of TCP proxies.
pub async fn behind_proxies(setup: &Setup) -> (Cluster, Vec<Forwarder>) {
    let ports = [free_port(), free_port(), free_port()];
    let mut cluster = Cluster::lay_out(setup, |at, _| format!("http://127.0.0.1:{}", ports[at]));
    (0..3).for_each(|at| cluster.start_member(at));
    (0..3).for_each(|at| cluster.wait_until_serving(at));
    let mut proxies = Vec::new();
    for (at, port) in ports.into_iter().enumerate() {
        proxies.push(Forwarder::open(port, &cluster.endpoint(at)).await);
    }
    (cluster, proxies)
}
