//! Server keepalive: pings a client that has been silent and detects one that is gone. Limits on the client's own pings are in
//! `rate_limits`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

/// What the connection must do when the timer fires.
pub(super) enum Due {
    Ping,
    /// Nothing was received within the timeout after a ping.
    Close,
}

/// The keepalive timer of one connection.
pub(super) struct Keepalive {
    interval: Duration,
    timeout: Duration,
    timer: Pin<Box<Sleep>>,
    awaits_ack: bool,
}

impl Keepalive {
    pub(super) fn new((interval, timeout): (Duration, Duration)) -> Keepalive {
        let timer = Box::pin(tokio::time::sleep(interval));
        Keepalive { interval, timeout, timer, awaits_ack: false }
    }

    /// Records incoming bytes. As in grpc-go, any frame counts as a ping acknowledgement, because the actual
    /// acknowledgement may be queued behind data.
    pub(super) fn received(&mut self) {
        if std::mem::take(&mut self.awaits_ack) {
            self.restart(self.interval);
        }
    }

    /// Must be polled again after [`Due::Ping`], to register the timeout.
    pub(super) fn poll(&mut self, last_read: Instant, cx: &mut Context<'_>) -> Poll<Due> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if self.awaits_ack {
                return Poll::Ready(Due::Close);
            }
            let remaining = self.interval.saturating_sub(last_read.elapsed());
            if remaining.is_zero() {
                self.awaits_ack = true;
                self.restart(self.timeout);
                return Poll::Ready(Due::Ping);
            }
            self.restart(remaining);
        }
    }

    fn restart(&mut self, after: Duration) {
        self.timer.set(tokio::time::sleep(after));
    }
}
