//! Flood protection for one connection: rate limits on frames that cause work without carrying a request, and grpc-go's ping
//! policy (`grpc-go:internal/transport/http2_server.go`).

use super::frame::{ConnectionError, ErrorCode};
use std::time::{Duration, Instant};

/// Number of too-early pings (strikes) that are tolerated. The count is reset when the server sends headers or data.
const STRIKES_MAX: u32 = 2;
/// Minimum time between pings on a connection without streams, as in grpc-go.
const IDLE_PING_MIN: Duration = Duration::from_secs(2 * 3600);
/// Maximum burst of frames that carry no request.
const IDLE_FRAMES_MAX: f64 = 10_000.0;
/// A stream that is cancelled this soon, before any response, counts as a rapid reset (CVE-2023-44487). A client that waits
/// longer is held back by the limit on concurrent streams.
const RAPID_RESET_AGE: Duration = Duration::from_millis(10);
/// Maximum burst of rapid resets. It is large because, after a process pause, the server reads ordinary requests and
/// their cancellations from the socket buffer at the same time, so they look like rapid resets.
const RAPID_RESETS_MAX: f64 = 100_000.0;
/// Refill rate of both limits.
const REFILL_PER_SECOND: f64 = 1_000.0;

/// The GOAWAY text must match grpc-go's, because grpc-go clients double their ping interval when they receive it.
const TOO_MANY_PINGS: ConnectionError =
    ConnectionError(ErrorCode::EnhanceYourCalm, "too_many_pings");
const TOO_MANY_FRAMES: ConnectionError =
    ConnectionError(ErrorCode::EnhanceYourCalm, "too_many_empty_frames");
const TOO_MANY_RESETS: ConnectionError =
    ConnectionError(ErrorCode::EnhanceYourCalm, "too_many_resets");

#[derive(Debug)]
struct TokenBucket {
    capacity: f64,
    tokens: f64,
    refilled: Option<Instant>,
}

impl TokenBucket {
    fn full(capacity: f64) -> TokenBucket {
        TokenBucket { capacity, tokens: capacity, refilled: None }
    }

    /// False if there were not enough tokens.
    fn take(&mut self, tokens: f64, now: Instant) -> bool {
        let since = self.refilled.replace(now).map_or(Duration::ZERO, |at| now.duration_since(at));
        let refilled = self.tokens + since.as_secs_f64() * REFILL_PER_SECOND;
        self.tokens = refilled.min(self.capacity) - tokens;
        self.tokens >= 0.0
    }
}

/// The rate limits of one connection.
#[derive(Debug)]
pub(super) struct RateLimits {
    ping_min: Option<Duration>,
    last_ping: Option<Instant>,
    strikes: u32,
    /// The server has sent headers or data since the last ping, which clears the strikes.
    has_sent_response: bool,
    idle_frames: TokenBucket,
    rapid_resets: TokenBucket,
    /// Streams opened minus resets received: a client may reset each stream once, even if the server has just closed it.
    resets_allowed: u32,
}

impl RateLimits {
    /// Without `ping_min`, pings are limited only like other frames that carry no request.
    pub(super) fn new(ping_min: Option<Duration>) -> RateLimits {
        RateLimits {
            ping_min,
            last_ping: None,
            strikes: 0,
            has_sent_response: false,
            idle_frames: TokenBucket::full(IDLE_FRAMES_MAX),
            rapid_resets: TokenBucket::full(RAPID_RESETS_MAX),
            resets_allowed: 0,
        }
    }

    /// Records a new stream.
    pub(super) fn opened(&mut self) {
        self.resets_allowed = self.resets_allowed.saturating_add(1);
    }

    /// Records that the server has sent part of a response.
    pub(super) fn record_response(&mut self) {
        self.has_sent_response = true;
        // A busy client may cancel a share of its requests early, for example when it hedges them.
        self.rapid_resets.tokens += 1.0;
    }

    /// Accounts for a RST_STREAM. `unanswered_since` is when the stream was opened, if it is open and has no response yet.
    pub(super) fn reset(
        &mut self,
        unanswered_since: Option<Instant>,
        now: Instant,
    ) -> Result<(), ConnectionError> {
        let is_rapid = unanswered_since.is_some_and(|at| now.duration_since(at) < RAPID_RESET_AGE);
        if is_rapid && !self.rapid_resets.take(1.0, now) {
            return Err(TOO_MANY_RESETS);
        }
        if self.resets_allowed == 0 {
            return self.charge_frames(1, now);
        }
        self.resets_allowed -= 1;
        Ok(())
    }

    /// Accounts for a ping.
    pub(super) fn ping(&mut self, has_calls: bool, now: Instant) -> Result<(), ConnectionError> {
        let last = self.last_ping.replace(now);
        if std::mem::take(&mut self.has_sent_response) {
            self.strikes = 0;
            return Ok(());
        }
        let Some(ping_min) = self.ping_min else { return self.charge_frames(1, now) };
        let min = if has_calls { ping_min } else { IDLE_PING_MIN };
        if last.is_some_and(|last| now.duration_since(last) < min) {
            self.strikes += 1;
        }
        if self.strikes > STRIKES_MAX { Err(TOO_MANY_PINGS) } else { Ok(()) }
    }

    /// Accounts for a frame that carries no request and costs as much as `frames` simple ones.
    pub(super) fn charge_frames(
        &mut self,
        frames: usize,
        now: Instant,
    ) -> Result<(), ConnectionError> {
        if self.idle_frames.take(frames as f64, now) { Ok(()) } else { Err(TOO_MANY_FRAMES) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If no RPC is running, the third early ping closes the connection. While an RPC is running, pings at the minimum
    /// interval are allowed.
    #[test]
    fn ping_policy_matches_grpc_go() {
        let start = Instant::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let mut idle = RateLimits::new(Some(Duration::from_secs(5)));
        for n in 0..3 {
            assert_eq!(idle.ping(false, at(100 * n)), Ok(()));
        }
        assert_eq!(idle.ping(false, at(300)), Err(TOO_MANY_PINGS));

        let mut busy = RateLimits::new(Some(Duration::from_secs(5)));
        for n in 0..50 {
            assert_eq!(busy.ping(true, at(5 * n)), Ok(()));
        }
        for n in 0..2 {
            assert_eq!(busy.ping(true, at(246 + n)), Ok(()));
        }
        assert_eq!(busy.ping(true, at(248)), Err(TOO_MANY_PINGS));
    }

    /// Clients ping during transfers to estimate bandwidth.
    #[test]
    fn responses_clear_ping_strikes() {
        let now = Instant::now();
        let mut rate_limits = RateLimits::new(Some(Duration::from_secs(5)));
        for _ in 0..1000 {
            rate_limits.record_response();
            assert_eq!(rate_limits.ping(true, now), Ok(()));
        }
    }

    #[test]
    fn empty_frames_are_rate_limited() {
        let start = Instant::now();
        let mut rate_limits = RateLimits::new(Some(Duration::from_secs(5)));
        let results = (0..10_001).map(|_| rate_limits.charge_frames(1, start));
        assert_eq!(results.filter(Result::is_err).count(), 1);
        assert_eq!(rate_limits.charge_frames(1, start + Duration::from_secs(3)), Ok(()));
    }

    /// Without the gRPC policy, only a flood of pings ends the connection.
    #[test]
    fn pings_without_a_policy_are_rate_limited() {
        let (now, mut rate_limits) = (Instant::now(), RateLimits::new(None));
        assert_eq!((0..20_000).position(|_| rate_limits.ping(false, now).is_err()), Some(10_000));
    }

    #[test]
    fn only_rapid_and_repeated_resets_are_limited() {
        let opened = Instant::now();
        let accepted = |unanswered_since, now, before: fn(&mut RateLimits)| {
            let mut rate_limits = RateLimits::new(None);
            (0..300_000).position(|_| {
                before(&mut rate_limits);
                rate_limits.reset(unanswered_since, now).is_err()
            })
        };
        let hedged = |rate_limits: &mut RateLimits| {
            rate_limits.opened();
            rate_limits.record_response();
        };
        assert_eq!(accepted(None, opened, RateLimits::opened), None);
        assert_eq!(accepted(Some(opened), opened + RAPID_RESET_AGE, RateLimits::opened), None);
        assert_eq!(accepted(Some(opened), opened, hedged), None);
        assert_eq!(accepted(Some(opened), opened, RateLimits::opened), Some(100_000));
        assert_eq!(accepted(None, opened, |_| {}), Some(10_000));
    }
}
