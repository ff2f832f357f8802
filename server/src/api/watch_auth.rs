//! Authorization of watch streams. etcd checks permissions only when a watch is created. Quorate also cancels a watch when
//! its user loses read permission, so that revoked users stop receiving events.

use super::auth_caller::Credentials;
use super::context::SharedContext;
use super::status::grpc_text;
use crate::auth::{Access, Caller};
use crate::mvcc::watch::AsyncWatchStream;
use bytes::Bytes;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::WatchCreateRequest;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::watch;

/// The user of a stream, recorded at the first permission check.
struct Owner {
    name: Arc<str>,
    /// Detects a password change, or a user recreated under the same name. Both invalidate a token. `None` without one.
    password_hash: Option<Bytes>,
}

/// The authorization state of one stream.
pub struct WatchAuth {
    context: SharedContext,
    credentials: Credentials,
    owner: Option<Owner>,
    /// The auth store's generation (its change counter) when all watches were last checked.
    checked_generation: u64,
    changed: watch::Receiver<u64>,
    /// Watches that are being cancelled, with the reason.
    cancel_reasons: HashMap<i64, EtcdError>,
}

impl WatchAuth {
    pub fn new(context: SharedContext, credentials: Credentials) -> WatchAuth {
        let changed = context.state.auth.changed();
        let checked_generation = context.state.auth.generation();
        WatchAuth {
            context,
            credentials,
            owner: None,
            checked_generation,
            changed,
            cancel_reasons: HashMap::new(),
        }
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Authorizes a create request, using the range exactly as it was sent.
    ///
    /// # Errors
    /// The token is invalid or a permission is missing.
    pub async fn authorize(&mut self, create: &WatchCreateRequest) -> Result<(), EtcdError> {
        let auth = self.context.state.auth.clone();
        if !auth.is_enabled() {
            return Ok(());
        }
        let caller = self.context.caller(&self.credentials).await?;
        let view = auth.view();
        let key: &[u8] = if create.key.is_empty() { &[0] } else { &create.key };
        let checked = view.check(&caller, Access::Read, key, &create.range_end);
        // etcd reports only these errors for a watch.
        checked.map_err(|error| match error {
            EtcdError::RevisionOfAuthStoreIsOld | EtcdError::UserNameIsEmpty => error,
            _ => EtcdError::PermissionDenied,
        })?;
        self.record_owner(caller);
        Ok(())
    }

    fn record_owner(&mut self, caller: Caller) {
        if caller.is_anonymous() || self.owner.is_some() {
            return;
        }
        let view = self.context.state.auth.view();
        let by_token = self.credentials.has_token();
        let hash = view.user(&caller.name).map(|user| user.password_hash().clone());
        let password_hash = hash.filter(|_| by_token);
        self.owner = Some(Owner { name: caller.name, password_hash });
    }

    /// Waits until users or roles change.
    pub async fn changed(&mut self) {
        if self.changed.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Checks all watches again if users or roles have changed. Call this before sending anything received from the stream.
    pub async fn refresh(&mut self, stream: &AsyncWatchStream) {
        let auth = self.context.state.auth.clone();
        let generation = auth.generation();
        if generation == self.checked_generation {
            return;
        }
        self.checked_generation = generation;
        if !auth.is_enabled() {
            return;
        }
        let ranges = stream.ranges().await;
        if ranges.is_empty() {
            return;
        }
        let caller = self.current_caller().await;
        let view = auth.view();
        for (id, range) in ranges {
            let checked = caller.as_ref().map_err(|error| *error).and_then(|caller| {
                view.check(caller, Access::Read, range.start(), range.wire_end())
            });
            if let Err(error) = checked
                && stream.cancel(id).await
            {
                self.cancel_reasons.insert(id, error);
            }
        }
    }

    /// Returns the stream's user at the current auth revision, unless its login is no longer valid.
    async fn current_caller(&mut self) -> Result<Caller, EtcdError> {
        let Some(owner) = &self.owner else {
            // The stream has no recorded user, because its watches were created while authentication was disabled.
            let caller = self.context.caller(&self.credentials).await?;
            self.record_owner(caller.clone());
            return Ok(caller);
        };
        let view = self.context.state.auth.view();
        let user = view.user(&owner.name);
        if let Some(hash) = &owner.password_hash
            && user.is_none_or(|user| user.password_hash() != hash)
        {
            return Err(EtcdError::InvalidAuthToken);
        }
        Ok(Caller { name: owner.name.clone(), revision: view.revision() })
    }

    /// Whether the watch was cancelled for lack of permission, so that its events must be dropped.
    pub fn is_ended(&self, watch_id: i64) -> bool {
        !self.cancel_reasons.is_empty() && self.cancel_reasons.contains_key(&watch_id)
    }

    /// The cancel reason of a watch. Empty if the client cancelled it.
    pub fn take_reason(&mut self, watch_id: i64) -> String {
        self.cancel_reasons.remove(&watch_id).map(grpc_text).unwrap_or_default()
    }
}
