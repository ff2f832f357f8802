//! Holds the current auth view. Readers take no lock, and the apply thread replaces the view atomically.

use super::change::{Change, Refusal};
use super::rows::{Loader, REVISION_ROW};
use super::simple_tokens::SimpleTokens;
use super::view::{AuthView, Caller};
use crate::clock::SharedClock;
use arc_swap::ArcSwap;
use quorate_proto::errors::EtcdError;
use quorate_storage::{Batch, Keyspace};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Users, roles and tokens of a member. Only `apply` changes it.
#[derive(Debug)]
pub struct AuthStore {
    view: ArcSwap<AuthView>,
    /// A copy of the view's flag, so that a request costs only this one load while authentication is disabled.
    is_enabled: AtomicBool,
    /// Incremented with each new view. Streams compare it to avoid repeating their permission checks.
    generation: AtomicU64,
    changed: watch::Sender<u64>,
    tokens: SimpleTokens,
}

impl AuthStore {
    /// A store without users. Simple tokens live for `token_ttl` after their last use.
    pub fn new(clock: SharedClock, token_ttl: Duration) -> AuthStore {
        AuthStore {
            view: ArcSwap::from_pointee(AuthView::default()),
            is_enabled: AtomicBool::new(false),
            generation: AtomicU64::new(0),
            changed: watch::Sender::new(0),
            tokens: SimpleTokens::new(clock, token_ttl),
        }
    }

    /// True if authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Acquire)
    }

    pub fn view(&self) -> Arc<AuthView> {
        self.view.load_full()
    }

    /// Changes whenever the view is replaced.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Subscribes to [`AuthStore::generation`].
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub fn tokens(&self) -> &SimpleTokens {
        &self.tokens
    }

    /// The user of a simple token, at the current auth revision. Renews the token.
    pub fn caller_from_token(&self, token: &str) -> Option<Caller> {
        let name = self.tokens.renew(token)?;
        Some(Caller { name, revision: self.view.load().revision() })
    }

    /// Replaces the view with the loaded one, and invalidates the old state's tokens. If the state has no auth revision
    /// yet, returns a batch that writes it.
    pub fn restore(&self, loaded: Loader) -> Option<Batch> {
        let has_revision = loaded.has_revision();
        let view = loaded.into_view();
        let revision = view.revision().to_be_bytes().to_vec();
        self.tokens.clear();
        self.publish(view);
        if has_revision {
            return None;
        }
        let mut batch = Batch::housekeeping();
        batch.put(Keyspace::Auth, REVISION_ROW, revision);
        Some(batch)
    }

    /// Applies one change. Its rows go into the batch, and all later checks use the new view.
    ///
    /// # Errors
    /// Any error from `change`. Nothing is changed in that case.
    pub fn change(
        &self,
        batch: &mut Batch,
        change: impl FnOnce(&mut Change<'_>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let view = AuthView::clone(&self.view.load());
        let was_enabled = view.is_enabled();
        let mut next = Change { view, batch, invalidated_user: None };
        change(&mut next)?;
        let Change { view, invalidated_user, .. } = next;
        if was_enabled && !view.is_enabled() {
            self.tokens.clear();
        }
        self.publish(view);
        // The view is published before the tokens are invalidated. If a deleted user's token is used in between, the
        // permission check already finds no such user.
        if let Some(user) = invalidated_user {
            self.tokens.invalidate_user(&user);
        }
        Ok(())
    }

    /// Completes a login whose password was already checked, and assigns the token if there is one.
    ///
    /// # Errors
    /// Authentication is disabled, or the user does not exist or has no password.
    pub fn log_in(&self, user: &str, token: Option<String>) -> Result<(), EtcdError> {
        let view = self.view.load();
        if !view.is_enabled() {
            return Err(EtcdError::AuthenticationIsNotEnabled);
        }
        if view.user(user).is_none_or(|user| user.has_no_password()) {
            return Err(EtcdError::AuthFailed);
        }
        if let Some(token) = token {
            self.tokens.assign(token, user);
        }
        Ok(())
    }

    fn publish(&self, view: AuthView) {
        let is_enabled = view.is_enabled();
        self.view.store(Arc::new(view));
        self.is_enabled.store(is_enabled, Ordering::Release);
        let generation = self.generation.fetch_add(1, Ordering::AcqRel) + 1;
        self.changed.send_replace(generation);
    }
}
