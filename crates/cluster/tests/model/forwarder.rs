//! The way from here to a member, which can be cut: a forwarder on loopback, as a tunnel, a VPN or a firewall would stand there.

use std::net::SocketAddr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// What the way does with connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    /// Forwards.
    Open,
    /// Takes connections and lets nothing through, in neither direction.
    Silent,
}

/// A port that leads to another one. Dropping it closes the port and all connections.
pub struct Way {
    port: u16,
    passage: watch::Sender<Passage>,
    task: JoinHandle<()>,
}

impl Way {
    /// Opens a way from `port` to `target`, `host:port`.
    pub async fn open(port: u16, target: &str) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("the port is free");
        let target: SocketAddr = target.parse().expect("an address");
        let (passage, watched) = watch::channel(Passage::Open);
        let task = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((from, _)) = listener.accept().await {
                connections.spawn(forward(from, target, watched.clone()));
            }
        });
        Self { port, passage, task }
    }

    /// As an endpoint.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Changes what happens to all connections, old and new.
    pub fn set(&self, passage: Passage) {
        self.passage.send_replace(passage);
    }
}

impl Drop for Way {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(mut from: TcpStream, target: SocketAddr, mut passage: watch::Receiver<Passage>) {
    while *passage.borrow_and_update() == Passage::Silent {
        if passage.changed().await.is_err() {
            return;
        }
    }
    let Ok(mut to) = TcpStream::connect(target).await else { return };
    let is_cut = tokio::select! {
        _ = copy_bidirectional(&mut from, &mut to) => false,
        cut = passage.wait_for(|passage| *passage == Passage::Silent) => cut.is_ok(),
    };
    if is_cut {
        // The connections stay open, and nothing comes any more.
        let _ = passage.wait_for(|passage| *passage == Passage::Open).await;
    }
}
