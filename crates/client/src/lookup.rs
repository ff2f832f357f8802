//! Tracks the name lookup of a dialer, so that slow DNS is neither taken for a hung member nor hidden behind a timeout.

use crate::error::ClientError;
use quorate_net::{LOOKUP_TIMEOUT, lookup_host_within, lookup_timed_out};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// A lookup that is younger than this, and than half of the timeout, merely happens to be running when a request times out.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// When the pending lookup started, if there is one. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lookup(watch::Sender<Option<Instant>>);

/// Also ends the lookup's pending state if the lookup is cancelled.
struct Pending<'a>(&'a Lookup);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.0.send_replace(None);
    }
}

impl Lookup {
    pub(crate) async fn run(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.0.send_replace(Some(Instant::now()));
        let _pending = Pending(self);
        lookup_host_within(host, port, LOOKUP_TIMEOUT).await
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Resolves when the pending lookup ends, or else the next one.
    pub(crate) async fn until_next_end(&self) {
        let mut state = self.0.subscribe();
        while state.changed().await.is_ok() && state.borrow_and_update().is_some() {}
    }

    /// The lookup's error, if it is to blame for a request that has reached its `timeout`.
    pub(crate) fn blame(&self, host: &str, timeout: Duration) -> Option<String> {
        let start = (*self.0.borrow())?;
        let is_slow = start.elapsed() >= SLOW_AFTER.min(timeout / 2);
        is_slow.then(|| lookup_timed_out(host).to_string())
    }
}

/// The cause of a timeout during a lookup. The request may have been sent on an earlier connection that is still closing, so its
/// outcome stays unknown.
pub(crate) fn cause_of_timeout(endpoint: &str, text: String) -> ClientError {
    let status = Box::new(Status::unavailable(text));
    ClientError::Server { endpoint: endpoint.to_owned(), status, unsent: false }
}
