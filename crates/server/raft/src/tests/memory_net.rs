//! An in-process peer transport, with links that can be cut or slowed down.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use tokio::sync::watch;

use crate::peer::transport::*;
use crate::{FoundingSource, Membership};
use quorate_state::types::MemberId;

/// All members, and which of them cannot reach each other.
#[derive(Default)]
pub struct MemoryNet {
    handlers: Mutex<HashMap<MemberId, Arc<dyn PeerHandler>>>,
    foundings: Mutex<HashMap<MemberId, FoundingSource>>,
    cut: watch::Sender<HashSet<(MemberId, MemberId)>>,
    delay: Mutex<Duration>,
    /// Members whose packets are silently dropped.
    blackholed: watch::Sender<HashSet<MemberId>>,
    /// The (sender, receiver) pairs whose messages are held in flight.
    held: watch::Sender<HashSet<(MemberId, MemberId)>>,
    /// Number of quorum check requests from a leader to a follower.
    pub quorum_checks: AtomicUsize,
    /// Entries that were sent.
    pub entries: AtomicUsize,
    /// Snapshots that were sent.
    pub snapshots: AtomicUsize,
}

impl MemoryNet {
    /// Connects a member to the network, or disconnects it.
    pub fn set_handler(&self, id: MemberId, handler: Option<Arc<dyn PeerHandler>>) {
        let mut handlers = self.handlers.lock();
        match handler {
            Some(handler) => drop(handlers.insert(id, handler)),
            None => drop(handlers.remove(&id)),
        }
        // Close the streams to and from a member that stops.
        self.cut.send_modify(|_| {});
    }

    /// Cuts the links between `one` and each of `others`, in both directions.
    pub fn cut(&self, one: MemberId, others: &[MemberId]) {
        self.cut.send_modify(|cut| {
            for other in others {
                cut.insert((one, *other));
                cut.insert((*other, one));
            }
        });
    }

    /// Blocks requests from `from` to each of `others`. Requests in the opposite direction still arrive.
    pub fn cut_calls(&self, from: MemberId, others: &[MemberId]) {
        self.cut.send_modify(|cut| cut.extend(others.iter().map(|other| (from, *other))));
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.cut.send_modify(HashSet::clear);
    }

    /// Delays every message.
    pub fn slow_down(&self, delay: Duration) {
        *self.delay.lock() = delay;
    }

    /// Starts or stops silently dropping all traffic to and from a member.
    pub fn blackhole(&self, id: MemberId, blackhole: bool) {
        self.blackholed.send_modify(|blackholed| {
            if blackhole {
                blackholed.insert(id)
            } else {
                blackholed.remove(&id)
            };
        });
    }

    /// Holds or releases the requests and responses that `from` sends to `to`.
    pub fn hold(&self, from: MemberId, to: MemberId, hold: bool) {
        self.held.send_modify(|held| {
            if hold {
                held.insert((from, to))
            } else {
                held.remove(&(from, to))
            };
        });
    }

    /// Waits until messages from `from` reach `to`.
    async fn passes(self: Arc<Self>, from: MemberId, to: MemberId) {
        let mut blackholed = self.blackholed.subscribe();
        let open = blackholed.wait_for(|gone| !gone.contains(&from) && !gone.contains(&to)).await;
        drop(open);
        let mut held = self.held.subscribe();
        drop(held.wait_for(|held| !held.contains(&(from, to))).await);
    }

    fn caller(&self, id: MemberId) -> Caller {
        Caller { id, founding: self.foundings.lock().get(&id).map(|own| own()) }
    }

    fn handler(&self, from: MemberId, to: MemberId) -> Result<Arc<dyn PeerHandler>, PeerError> {
        if self.cut.borrow().contains(&(from, to)) {
            return Err(unreachable());
        }
        let handler = self.handlers.lock().get(&to).cloned().ok_or_else(unreachable)?;
        handler.admit(&self.caller(from))?;
        Ok(handler)
    }

    fn is_broken(&self, from: MemberId, to: MemberId) -> bool {
        let is_gone = {
            let handlers = self.handlers.lock();
            !handlers.contains_key(&to) || !handlers.contains_key(&from)
        };
        is_gone || self.cut.borrow().contains(&(from, to))
    }

    /// Completes when the link breaks.
    async fn broken(self: Arc<Self>, from: MemberId, to: MemberId) {
        let mut cut = self.cut.subscribe();
        loop {
            cut.mark_unchanged();
            if self.is_broken(from, to) {
                return;
            }
            if cut.changed().await.is_err() {
                return;
            }
        }
    }
}

fn unreachable() -> PeerError {
    PeerError::Unreachable("cut".to_owned())
}

/// One member's transport.
pub struct MemoryTransport {
    pub from: MemberId,
    pub net: Arc<MemoryNet>,
}

impl MemoryTransport {
    fn requests<T: Send + 'static>(
        &self,
        to: MemberId,
        requests: BoxStream<'static, T>,
    ) -> BoxStream<'static, T> {
        let broken = self.net.clone().broken(self.from, to);
        let delay = *self.net.delay.lock();
        let (net, from) = (self.net.clone(), self.from);
        let delayed = requests.then(move |item| {
            let passes = net.clone().passes(from, to);
            async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                passes.await;
                item
            }
        });
        delayed.take_until(Box::pin(broken)).boxed()
    }

    fn answers<T: Send + 'static>(
        &self,
        to: MemberId,
        answers: ResponseStream<T>,
    ) -> ResponseStream<T> {
        let broken = self.net.clone().broken(self.from, to);
        let (line, one, other) = (self.net.clone(), self.from, to);
        // A stream that ends normally is not a broken link.
        let end = futures::stream::once(async move { line.is_broken(one, other) })
            .filter(|is_broken| std::future::ready(*is_broken))
            .map(|_| Err(unreachable()));
        let (net, from) = (self.net.clone(), self.from);
        let answers = answers.then(move |answer| {
            let passes = net.clone().passes(to, from);
            async move {
                passes.await;
                answer
            }
        });
        answers.take_until(Box::pin(broken)).chain(end).boxed()
    }

    fn call<T: Send + 'static>(
        &self,
        to: MemberId,
        call: impl FnOnce(Arc<dyn PeerHandler>) -> Call<T> + Send + 'static,
    ) -> Call<T> {
        let handler = self.net.handler(self.from, to);
        let broken = self.net.clone().broken(self.from, to);
        let delay = *self.net.delay.lock();
        let passes = self.net.clone().passes(self.from, to);
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            if tokio::time::timeout(Duration::from_millis(100), passes).await.is_err() {
                return Err(PeerError::Timeout);
            }
            tokio::select! {
                () = broken => Err(unreachable()),
                answer = call(handler?) => answer,
            }
        })
    }
}

impl PeerTransport for MemoryTransport {
    fn introduce(&self, own: FoundingSource) {
        self.net.foundings.lock().insert(self.from, own);
    }

    fn update_peers(&self, _membership: &Membership) {}

    fn append(
        &self,
        to: MemberId,
        _lane: Lane,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> Call<ResponseStream<pb::AppendResponse>> {
        let net = self.net.clone();
        let count = move |request: &pb::AppendRequest| {
            net.entries.fetch_add(request.entries.len(), Ordering::Relaxed);
            net.quorum_checks.fetch_add(request.only_asks.into(), Ordering::Relaxed);
        };
        let requests = self.requests(to, requests.inspect(count).boxed());
        let answers = self
            .net
            .handler(self.from, to)
            .map(|handler| self.answers(to, handler.append(self.net.caller(self.from), requests)));
        Box::pin(std::future::ready(answers))
    }

    fn vote(&self, to: MemberId, request: pb::VoteRequest, _: Duration) -> Call<pb::VoteResponse> {
        self.call(to, move |handler| handler.vote(request))
    }

    fn transfer_leader(
        &self,
        to: MemberId,
        request: pb::TransferLeaderRequest,
        _: Duration,
    ) -> Call<pb::TransferLeaderResponse> {
        self.call(to, move |handler| handler.transfer_leader(request))
    }

    fn install_snapshot(
        &self,
        to: MemberId,
        chunks: BoxStream<'static, pb::SnapshotChunk>,
    ) -> Call<pb::SnapshotResponse> {
        self.net.snapshots.fetch_add(1, Ordering::Relaxed);
        let chunks = self.requests(to, chunks).map(Ok).boxed();
        let caller = self.net.caller(self.from);
        self.call(to, move |handler| handler.install_snapshot(caller, chunks))
    }

    fn relay(
        &self,
        to: MemberId,
        requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Call<ResponseStream<pb::RelayResponse>> {
        let requests = self.requests(to, requests);
        let answers = self
            .net
            .handler(self.from, to)
            .map(|handler| self.answers(to, handler.relay(self.from, requests)));
        Box::pin(std::future::ready(answers))
    }

    fn forward(
        &self,
        to: MemberId,
        request: pb::ForwardRequest,
        _: Duration,
    ) -> Call<pb::ForwardResponse> {
        let from = self.from;
        self.call(to, move |handler| handler.forward(from, request))
    }

    fn stats(&self, peer: MemberId) -> PeerStats {
        let is_reachable = self.net.handler(self.from, peer).is_ok();
        let active_since = is_reachable.then(tokio::time::Instant::now);
        PeerStats { active_since, ..PeerStats::default() }
    }

    fn watch_removed(&self) -> watch::Receiver<bool> {
        watch::Sender::new(false).subscribe()
    }
}
