//! Locks and elections, compatible with `etcd:client/v3/concurrency`. Each candidate puts a leased
//! key under a shared prefix, and the oldest key wins. Only the KV, lease and watch APIs are used,
//! so the server needs no lock or election service.

use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use bytes::Bytes;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_client::proto::mvccpb::event::EventType;
use quorate_client::{Client, WatchOptions, prefix_end};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A contender for a lock or election: a kept-alive lease and a key under the shared prefix.
pub struct Candidate {
    client: Client,
    lease: i64,
    key: Bytes,
    create_revision: i64,
    /// The task that renews the lease.
    renewer: JoinHandle<()>,
    /// Closes when `renewer` exits.
    alive: watch::Receiver<()>,
}

impl Candidate {
    /// Grants a lease of `ttl` seconds and puts `value` at `<name>/<lease>`. The candidate wins
    /// once no older key remains under `<name>/`.
    pub async fn join(
        session: &Session,
        name: &[u8],
        value: Bytes,
        ttl: i64,
    ) -> Outcome<Candidate> {
        let client = session.client.clone();
        let lease = client.lease().grant(ttl, 0).await?.id;
        let mut renewals = client.lease().keep_alive(lease);
        let (alive_tx, alive) = watch::channel(());
        let renewer = tokio::spawn(async move {
            while let Ok(Some(_)) = renewals.next().await {}
            drop(alive_tx);
        });
        let key: Bytes = [name, format!("/{lease:x}").as_bytes()].concat().into();
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let response = client.kv().put(put).await?;
        let create_revision = response.header.unwrap_or_default().revision;
        Ok(Candidate { client, lease, key, create_revision, renewer, alive })
    }

    /// Waits until this candidate wins. On a signal or an error it deletes its key, which would
    /// otherwise block the other candidates until the lease expires.
    pub async fn win(self, name: &[u8]) -> Outcome<Candidate> {
        let prefix = prefix(name);
        let outcome = tokio::select! {
            turn = self.wait_for_older(&prefix) => turn,
            () = interrupted() => Err(cancelled()),
            () = self.lost() => Err(Failure::new(exit::ERROR, "mutex: session is expired")),
        };
        match outcome {
            Ok(()) => Ok(self),
            Err(failure) => {
                // Report the original failure. If cleanup fails, the lease still expires.
                let _ = self.leave().await;
                Err(failure)
            }
        }
    }

    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The create revision of the key.
    pub fn revision(&self) -> i64 {
        self.create_revision
    }

    /// Resolves when the lease has or may have expired, so the key no longer protects anything.
    pub async fn lost(&self) {
        let mut alive = self.alive.clone();
        // Nothing is ever sent: the channel closes when the keep-alive task exits.
        let _ = alive.changed().await;
    }

    /// Deletes the key and revokes the lease.
    pub async fn leave(self) -> Outcome {
        self.renewer.abort();
        let request = pb::DeleteRangeRequest { key: self.key.clone(), ..Default::default() };
        self.client.kv().delete(request).await?;
        self.client.lease().revoke(self.lease).await?;
        Ok(())
    }

    async fn wait_for_older(&self, prefix: &Bytes) -> Outcome {
        loop {
            let request = pb::RangeRequest {
                key: prefix.clone(),
                range_end: prefix_end(prefix),
                limit: 1,
                sort_order: SortOrder::Descend as i32,
                sort_target: SortTarget::Create as i32,
                max_create_revision: self.create_revision - 1,
                ..Default::default()
            };
            let response = self.client.kv().range(request).await?;
            let Some(older) = response.kvs.into_iter().next() else { return Ok(()) };
            let start_revision = response.header.unwrap_or_default().revision + 1;
            wait_for_delete(&self.client, older.key, start_revision).await?;
        }
    }
}

/// Resolves on SIGINT or SIGTERM, so that the caller can clean up before exiting.
pub async fn interrupted() {
    let terminated = async { signal(SignalKind::terminate()).ok()?.recv().await };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        Some(()) = terminated => {}
    }
}

/// Go's error for a wait that was interrupted by a signal.
pub fn cancelled() -> Failure {
    Failure::new(exit::ERROR, "context canceled")
}

/// The prefix of all candidates' keys: `<name>/`.
pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

pub async fn wait_for_delete(client: &Client, key: Bytes, start_revision: i64) -> Outcome {
    let options = WatchOptions { key, start_revision, ..Default::default() };
    wait_for(EventType::Delete, client, options).await
}

/// Watches until an event of this kind arrives, or the watch ends.
pub async fn wait_for(kind: EventType, client: &Client, options: WatchOptions) -> Outcome {
    let mut watcher = client.watch().start(options);
    while let Some(message) = watcher.next().await {
        if message?.events.iter().any(|event| event.r#type == kind as i32) {
            break;
        }
    }
    Ok(())
}

/// A request for the winner's key, which is the oldest under `<name>/`.
pub fn winner_request(name: &[u8]) -> pb::RangeRequest {
    let prefix = prefix(name);
    pb::RangeRequest {
        range_end: prefix_end(&prefix),
        key: prefix,
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..Default::default()
    }
}
