//! Starts and stops the clients of a run, and provides their shared helpers.

use std::fmt::Debug;

use tokio::task::JoinSet;
use tonic::Status;

use super::{bulk, kv, lease, lock, watch};
use crate::check::LockKind;
use crate::cluster::Machine;
use crate::world::random::{between, pick};
use crate::world::{self, trace};

pub struct Clients(JoinSet<()>);

impl Clients {
    pub fn start() -> Clients {
        let mut writers = JoinSet::new();
        for _ in 0..between(2..=3) {
            writers.spawn(kv::run());
        }
        writers.spawn(lease::run());
        let kind = pick(&[LockKind::Lock, LockKind::Election]);
        for _ in 0..between(2..=3) {
            writers.spawn(lock::run(kind));
        }
        tokio::spawn(watch::run());
        Clients(writers)
    }

    /// Adds a client that writes at most this many bytes per second through `machines`.
    pub fn add_bulk_writer(&mut self, machines: &[&'static Machine], bytes_per_second: u64) {
        self.0.spawn(bulk::run(machines.to_vec(), bytes_per_second));
    }

    /// Stops all clients except the watcher.
    pub async fn stop_writing(mut self) {
        self.0.shutdown().await;
    }
}

/// A random request timeout in milliseconds. Short timeouts keep the load up during a fault, and long ones let a
/// request wait for a paused member.
pub(super) fn random_timeout() -> u64 {
    pick(&[300, 1000, 3500])
}

/// Runs a request to `machine`, and traces it with a `summary` of its response.
pub(super) async fn traced<T, S: Debug>(
    machine: &Machine,
    what: String,
    request: impl Future<Output = Result<T, Status>>,
    summary: impl FnOnce(&T) -> S,
) -> Result<T, Status> {
    let sent = world::now();
    let response = request.await;
    let outcome = match &response {
        Ok(response) => format!("{:?}", summary(response)),
        Err(status) => format!("error: {}", status.message()),
    };
    trace::note(format!("client: {what} on m{}, sent at {sent} -> {outcome}", machine.number));
    response
}
