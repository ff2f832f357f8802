//! The connections of one lane to one peer, and the choice between them. [`super::keeper`] supplies the facts.
//!
//! Silence alone never closes a connection, because a new one may be impossible: DNS may be down, or a certificate may have
//! expired. A connection stays in use until another one works.

use std::sync::Arc;

use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use crate::peer::transport::PeerError;

/// Who opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Dialled,
    /// The peer offered it through its own connection.
    Tunnel,
}

/// What the pings on a connection show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Works,
    /// A ping is overdue, or none has been sent.
    InDoubt,
    Failed(PeerError),
}

struct Candidate {
    connection: Arc<Connection>,
    health: Health,
}

/// One period in which a connection is in use.
pub(super) struct Route {
    pub(super) connection: Arc<Connection>,
    /// Another connection is preferred, although this one works. Streams should end when they can do so without loss.
    pub(super) retired: CancellationToken,
    /// Another connection works, and this one does not. Its RPCs fail.
    pub(super) abandoned: CancellationToken,
}

#[derive(Default)]
pub(super) struct State {
    dialled: Option<Candidate>,
    tunnel: Option<Candidate>,
    route: Option<Arc<Route>>,
    /// The peer's URLs have changed since `dialled` was opened.
    is_outdated: bool,
    /// Why the last dial failed, for as long as a dial is needed.
    pub(super) dial_error: Option<PeerError>,
}

impl State {
    fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.dialled.iter().chain(&self.tunnel)
    }

    fn slot(&mut self, source: Source) -> &mut Option<Candidate> {
        match source {
            Source::Dialled => &mut self.dialled,
            Source::Tunnel => &mut self.tunnel,
        }
    }

    pub(super) fn connection(&self, source: Source) -> Option<&Arc<Connection>> {
        let slot = match source {
            Source::Dialled => &self.dialled,
            Source::Tunnel => &self.tunnel,
        };
        slot.as_ref().map(|candidate| &candidate.connection)
    }

    fn health_of(&self, connection: &Arc<Connection>) -> Option<&Health> {
        let found = self.candidates().find(|known| Arc::ptr_eq(&known.connection, connection));
        found.map(|candidate| &candidate.health)
    }

    /// The health of the connection in use.
    fn health(&self) -> Option<&Health> {
        self.health_of(self.connection_in_use()?)
    }

    pub(super) fn connection_in_use(&self) -> Option<&Arc<Connection>> {
        self.route.as_ref().map(|route| &route.connection)
    }

    fn uses(&self, connection: &Arc<Connection>) -> bool {
        self.connection_in_use().is_some_and(|used| Arc::ptr_eq(used, connection))
    }

    pub(super) fn uses_tunnel(&self) -> bool {
        self.connection(Source::Tunnel).is_some_and(|tunnel| self.uses(tunnel))
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.health() == Some(&Health::InDoubt)
    }

    pub(super) fn needs_tunnel(&self) -> bool {
        self.dialled.as_ref().is_none_or(|dialled| dialled.health != Health::Works)
    }

    pub(super) fn needs_dial(&self) -> bool {
        self.needs_tunnel() || self.is_outdated
    }

    /// The route for a new RPC, or why there is none. `None` if that is not known yet. RPCs wait while the connection is in
    /// doubt, so that they do not pile up on it.
    pub(super) fn verdict(&self) -> Option<Result<Arc<Route>, PeerError>> {
        match self.health() {
            Some(Health::Works) => self.route.clone().map(Ok),
            Some(Health::Failed(error)) => Some(Err(error.clone())),
            // A dial that does not get through says nothing about the old connection, but the peer's rejection does.
            Some(Health::InDoubt) => match &self.dial_error {
                None | Some(PeerError::Unreachable(_) | PeerError::Timeout) => None,
                Some(rejection) => Some(Err(rejection.clone())),
            },
            // The peer may be reading its WAL. Raft would retry a timeout at once.
            None if self.dial_error == Some(PeerError::Timeout) => None,
            None => self.dial_error.clone().map(Err),
        }
    }

    /// Switches to the best connection that works. If none does, the one in use stays.
    fn choose(&mut self) {
        if !self.needs_dial() {
            self.dial_error = None;
        }
        let best = self.candidates().find(|candidate| candidate.health == Health::Works);
        let Some(best) = best.map(|best| best.connection.clone()) else { return };
        if !self.uses(&best) {
            self.leave_route();
            let route = Route {
                connection: best,
                retired: CancellationToken::new(),
                abandoned: CancellationToken::new(),
            };
            self.route = Some(Arc::new(route));
        }
    }

    fn leave_route(&mut self) {
        let works = self.health() == Some(&Health::Works);
        match self.route.take() {
            Some(route) if works => route.retired.cancel(),
            Some(route) => route.abandoned.cancel(),
            None => {}
        }
    }

    /// Empties a slot. A connection that works is closed when its last RPC ends, and any other at once.
    fn remove(&mut self, source: Source) {
        if self.connection(source).is_some_and(|connection| self.uses(connection)) {
            self.leave_route();
        }
        if let Some(old) = self.slot(source).take()
            && old.health != Health::Works
        {
            old.connection.tasks.abort();
        }
    }

    /// Returns whether anything has changed.
    fn set_health(&mut self, source: Source, health: Health) -> bool {
        let Some(candidate) = self.slot(source) else { return false };
        let is_new = candidate.health != health;
        candidate.health = health;
        is_new
    }
}

#[derive(Default)]
pub(super) struct LaneLink {
    pub(super) state: watch::Sender<State>,
    /// Changed to have the connections pinged before that is due.
    pub(super) ping_now: watch::Sender<()>,
    /// Shortens the pause after a failed dial.
    pub(super) dial_now: Notify,
}

impl LaneLink {
    /// `change` returns whether it has changed anything.
    fn update(&self, change: impl FnOnce(&mut State) -> bool) {
        self.state.send_if_modified(|state| {
            let is_changed = change(state);
            state.choose();
            is_changed
        });
    }

    /// Completes once `holds` is true.
    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        // The sender is in `self`, so this cannot fail.
        let _ = self.state.subscribe().wait_for(holds).await;
    }

    /// Waits until the lane has a [verdict](State::verdict).
    pub(super) async fn route(&self) -> Result<Arc<Route>, PeerError> {
        loop {
            let verdict = self.state.borrow().verdict();
            match verdict {
                Some(route) => return route.inspect_err(|_| self.dial_now.notify_one()),
                None => self.until(|state| state.verdict().is_some()).await,
            }
        }
    }

    /// Checks the lane now, because something has happened to the peer.
    pub(super) fn check(&self) {
        self.ping_now.send_replace(());
        self.dial_now.notify_one();
    }

    /// Replaces the dialled connection with one that has answered a ping.
    pub(super) fn dialled(&self, connection: Arc<Connection>) {
        self.update(|state| {
            state.remove(Source::Dialled);
            state.dialled = Some(Candidate { connection, health: Health::Works });
            state.is_outdated = false;
            true
        });
    }

    pub(super) fn dial_failed(&self, error: &PeerError) {
        self.update(|state| state.dial_error.replace(error.clone()).as_ref() != Some(error));
    }

    /// Replaces the tunnel. The peer offers a new one only after it has lost the previous one.
    pub(super) fn offered(&self, connection: Arc<Connection>, incarnation: u64) {
        self.update(|state| {
            state.set_health(Source::Tunnel, Health::InDoubt);
            state.remove(Source::Tunnel);
            state.tunnel = Some(Candidate { connection, health: Health::InDoubt });
            let dialled = state.connection(Source::Dialled);
            let has_restarted =
                dialled.is_some_and(|dialled| dialled.incarnation.get() != Some(&incarnation));
            if has_restarted {
                state.set_health(Source::Dialled, Health::InDoubt);
            }
            true
        });
        self.check();
    }

    /// Has no effect if `connection` has been replaced meanwhile.
    pub(super) fn set_health(&self, source: Source, connection: &Arc<Connection>, health: Health) {
        self.update(|state| {
            state.health_of(connection).is_some() && state.set_health(source, health)
        });
    }

    pub(super) fn closed(&self, source: Source, connection: &Arc<Connection>) {
        self.update(|state| {
            let is_known = state.health_of(connection).is_some();
            if is_known {
                state.remove(source);
            }
            is_known
        });
    }

    pub(super) fn urls_changed(&self) {
        self.update(|state| !std::mem::replace(&mut state.is_outdated, true));
    }

    /// Fails all later RPCs with `error`.
    pub(super) fn shut_down(&self, error: PeerError) {
        self.update(|state| {
            state.remove(Source::Dialled);
            state.remove(Source::Tunnel);
            state.dial_error = Some(error);
            true
        });
    }
}
