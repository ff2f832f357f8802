//! Simple tokens, with their users and expiry times.
//!
//! Every member has the same tokens, because each login is a log entry. Expiry is local and uses the member's own
//! clock, as in etcd (`etcd:server/auth/simple_token.go`). Using a token renews it only on that member.

use crate::clock::SharedClock;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Minimum interval between sweeps for expired tokens.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

struct Token {
    user: Arc<str>,
    deadline: Duration,
}

#[derive(Default)]
struct Table {
    tokens: HashMap<String, Token>,
    next_sweep: Duration,
}

/// The table of valid tokens.
pub struct SimpleTokens {
    clock: SharedClock,
    ttl: Duration,
    table: Mutex<Table>,
}

impl SimpleTokens {
    /// An empty table; tokens live for `ttl` after their last use.
    pub fn new(clock: SharedClock, ttl: Duration) -> SimpleTokens {
        SimpleTokens { clock, ttl, table: Mutex::default() }
    }

    /// Assigns a token to a user.
    pub fn assign(&self, token: String, user: &str) {
        let now = self.clock.now();
        let mut table = self.table.lock();
        if table.next_sweep <= now {
            table.tokens.retain(|_, token| token.deadline > now);
            table.next_sweep = now + SWEEP_INTERVAL;
        }
        table.tokens.insert(token, Token { user: user.into(), deadline: now + self.ttl });
    }

    /// Renews a token and returns its user; `None` if it is unknown or expired.
    pub fn renew(&self, token: &str) -> Option<Arc<str>> {
        let now = self.clock.now();
        let mut table = self.table.lock();
        let known = table.tokens.get_mut(token).filter(|token| token.deadline > now)?;
        known.deadline = now + self.ttl;
        Some(known.user.clone())
    }

    /// Invalidates all tokens of a user.
    pub fn invalidate_user(&self, user: &str) {
        self.table.lock().tokens.retain(|_, token| token.user.as_ref() != user);
    }

    /// Invalidates all tokens.
    pub fn clear(&self) {
        self.table.lock().tokens.clear();
    }
}

// Prints only the count, because tokens are as sensitive as passwords.
impl fmt::Debug for SimpleTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tokens", self.table.lock().tokens.len())
    }
}

/// The log index in a simple token (`<letters>.<index>`). A member knows the token only after it has applied that
/// index.
pub fn token_index(token: &str) -> Option<u64> {
    let (_, index) = token.split_once('.')?;
    index.bytes().all(|byte| byte.is_ascii_digit()).then(|| index.parse().ok())?
}
