//! Authentication: token management, and the Auth service.

use crate::call::{Client, Method};
use crate::config::Credentials;
use crate::error::{ClientError, Result};
use quorate_proto::authpb::{Permission, UserAddOptions};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb as pb;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The token shared by all clones of a client.
pub(crate) struct Session {
    credentials: Option<Credentials>,
    state: Mutex<State>,
    /// Held while a token is being fetched.
    fetching: Mutex<()>,
}

/// How long a caller waits for another caller's token fetch before it fetches a token itself. The
/// other fetch may be stuck on a hung member.
const FETCH_WAIT: Duration = Duration::from_millis(400);

/// After a request has been pending this long, check whether its token is stale. The interval then
/// doubles up to the maximum.
const STALE_CHECK_AFTER: Duration = Duration::from_secs(1);
const STALE_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);

enum State {
    /// No token was fetched yet, or the last one was rejected.
    Unknown,
    /// The cluster reported that authentication is disabled.
    Off,
    Token(String),
}

impl Session {
    pub(crate) fn new(credentials: Option<Credentials>) -> Self {
        Session { credentials, state: Mutex::new(State::Unknown), fetching: Mutex::new(()) }
    }

    /// Returns the token to send, fetching it if needed. Concurrent callers share one fetch.
    pub(crate) async fn token(&self, client: &Client) -> Result<Option<String>> {
        let (user, password) = match &self.credentials {
            None => return Ok(None),
            Some(Credentials::Token(token)) => return Ok(Some(token.clone())),
            Some(Credentials::Password { user, password }) => (user, password),
        };
        if let Some(token) = self.cached().await {
            return Ok(token);
        }
        let _fetching = tokio::time::timeout(FETCH_WAIT, self.fetching.lock()).await.ok();
        if let Some(token) = self.cached().await {
            return Ok(token);
        }
        let (state, token) = match Box::pin(log_in(client, user, password)).await {
            Ok(token) => (State::Token(token.clone()), Some(token)),
            Err(error) if error.etcd() == Some(EtcdError::AuthenticationIsNotEnabled) => {
                (State::Off, None)
            }
            Err(error) => return Err(error),
        };
        *self.state.lock().await = state;
        Ok(token)
    }

    /// Whether no login is pending: it has completed, or there is no password.
    pub(crate) async fn is_logged_in(&self) -> bool {
        let has_password = matches!(self.credentials, Some(Credentials::Password { .. }));
        !has_password || !matches!(&*self.state.lock().await, State::Unknown)
    }

    /// The cached result: a token, or `Some(None)` if none is needed.
    async fn cached(&self) -> Option<Option<String>> {
        match &*self.state.lock().await {
            State::Token(token) => Some(Some(token.clone())),
            State::Off => Some(None),
            State::Unknown => None,
        }
    }

    /// Whether the request failed for lack of a fresh token, and one can be fetched.
    pub(crate) fn should_refresh(&self, error: &ClientError, token: Option<&str>) -> bool {
        matches!(self.credentials, Some(Credentials::Password { .. }))
            && match error.etcd() {
                Some(EtcdError::InvalidAuthToken) => true,
                // Authentication was enabled after our last login attempt.
                Some(EtcdError::UserNameIsEmpty) => token.is_none(),
                _ => false,
            }
    }

    /// Whether the request had no effect because users or roles have changed since it was
    /// authenticated, and can be authenticated again: by a new token, or by the certificate.
    pub(crate) fn is_outdated(&self, error: &ClientError) -> bool {
        error.etcd() == Some(EtcdError::RevisionOfAuthStoreIsOld)
            && !matches!(self.credentials, Some(Credentials::Token(_)))
    }

    /// Drops a rejected token, unless another caller has already replaced it.
    pub(crate) async fn forget(&self, refused: Option<&str>) {
        let mut state = self.state.lock().await;
        let is_still_cached = match &*state {
            State::Token(token) => refused == Some(token.as_str()),
            State::Off => refused.is_none(),
            State::Unknown => false,
        };
        if is_still_cached {
            *state = State::Unknown;
        }
    }

    /// Drops the token unconditionally. Streams do not know which token they were opened with.
    pub(crate) async fn forget_any(&self) {
        *self.state.lock().await = State::Unknown;
    }

    /// Resolves once `token` turns out to be stale and a replacement is available.
    ///
    /// A simple token ends with the log index at which it was issued, and etcd blocks every request
    /// with that token until its log reaches that index. `etcdutl snapshot restore` restarts the
    /// log at a low index, so a token from before the restore can block requests for days.
    pub(crate) async fn until_stale(&self, client: &Client, token: Option<&str>) {
        let (Some(issued_at), Some(Credentials::Password { user, password })) =
            (token.and_then(issued_at_index), &self.credentials)
        else {
            return std::future::pending().await;
        };
        // Indexes only grow, so a later token with a lower index proves that the log was restarted.
        let has_lower_index =
            |token: &str| issued_at_index(token).is_some_and(|index| index < issued_at);
        let mut pause = STALE_CHECK_AFTER;
        loop {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(STALE_CHECK_INTERVAL_MAX);
            if matches!(&*self.state.lock().await, State::Token(held) if has_lower_index(held)) {
                return;
            }
            // One caller checks on behalf of all.
            let Ok(_fetching) = self.fetching.try_lock() else { continue };
            if let Ok(fresh) = Box::pin(log_in(client, user, password)).await
                && has_lower_index(&fresh)
            {
                *self.state.lock().await = State::Token(fresh);
                return;
            }
        }
    }
}

/// The log index at which a simple token was issued. Other token types do not carry one.
fn issued_at_index(token: &str) -> Option<u64> {
    token.rsplit_once('.')?.1.parse().ok()
}

/// Exchanges the password for a token. Tries its next candidate only if the cluster rejects one.
async fn log_in(client: &Client, user: &str, password: &str) -> Result<String> {
    let mut candidates = quorate_input::password_candidates(password).into_iter();
    let mut result = fetch_token(client, user, candidates.next().unwrap_or(password)).await;
    while result.as_ref().is_err_and(|error| error.etcd() == Some(EtcdError::AuthFailed))
        && let Some(candidate) = candidates.next()
    {
        result = fetch_token(client, user, candidate).await;
    }
    result
}

async fn fetch_token(client: &Client, user: &str, password: &str) -> Result<String> {
    let anonymous = Client { session: Session::new(None).into(), ..client.clone() };
    let mut response = anonymous.auth().authenticate(user, password).await;
    if matches!(&response, Err(error) if error.etcd() == Some(EtcdError::NotSupportedForLearner)) {
        // A learner accepts a voter's token but cannot issue one.
        let unpinned = Client { pool: Arc::clone(&client.login_pool), ..anonymous };
        response = unpinned.auth().authenticate(user, password).await;
    }
    Ok(response?.token)
}

macro_rules! method {
    ($effect:ident, $name:literal) => {
        Method::$effect(concat!("/etcdserverpb.Auth/", $name))
    };
}

/// Client for the Auth service.
#[derive(Clone)]
pub struct AuthClient(Client);

impl Client {
    /// Returns a client for the Auth service.
    pub fn auth(&self) -> AuthClient {
        AuthClient(self.clone())
    }
}

impl AuthClient {
    /// Exchanges a password for a token. Other requests do this automatically.
    pub async fn authenticate(
        &self,
        user: &str,
        password: &str,
    ) -> Result<pb::AuthenticateResponse> {
        let request =
            pb::AuthenticateRequest { name: user.to_owned(), password: password.to_owned() };
        // Issuing a second token is harmless, so this is retried like a read. Boxed, because every
        // request's future can contain this one.
        Box::pin(self.0.unary(method!(read, "Authenticate"), request)).await
    }

    /// Enables authentication.
    pub async fn enable(&self) -> Result<pb::AuthEnableResponse> {
        self.0.unary(method!(write, "AuthEnable"), pb::AuthEnableRequest {}).await
    }

    /// Disables authentication.
    pub async fn disable(&self) -> Result<pb::AuthDisableResponse> {
        self.0.unary(method!(write, "AuthDisable"), pb::AuthDisableRequest {}).await
    }

    /// Returns whether authentication is enabled, and the auth revision.
    pub async fn status(&self) -> Result<pb::AuthStatusResponse> {
        self.0.unary(method!(read, "AuthStatus"), pb::AuthStatusRequest {}).await
    }

    /// Adds a user. Without a password, the user can only authenticate by certificate.
    pub async fn user_add(
        &self,
        name: &str,
        password: Option<&str>,
    ) -> Result<pb::AuthUserAddResponse> {
        let request = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: password.unwrap_or_default().to_owned(),
            options: Some(UserAddOptions { no_password: password.is_none() }),
            hashed_password: String::new(),
        };
        self.0.unary(method!(write, "UserAdd"), request).await
    }

    /// Returns a user's roles.
    pub async fn user_get(&self, name: &str) -> Result<pb::AuthUserGetResponse> {
        let request = pb::AuthUserGetRequest { name: name.to_owned() };
        self.0.unary(method!(read, "UserGet"), request).await
    }

    /// Lists all users.
    pub async fn user_list(&self) -> Result<pb::AuthUserListResponse> {
        self.0.unary(method!(read, "UserList"), pb::AuthUserListRequest {}).await
    }

    /// Deletes a user.
    pub async fn user_delete(&self, name: &str) -> Result<pb::AuthUserDeleteResponse> {
        let request = pb::AuthUserDeleteRequest { name: name.to_owned() };
        self.0.unary(method!(write, "UserDelete"), request).await
    }

    /// Changes a user's password.
    pub async fn user_change_password(
        &self,
        name: &str,
        password: &str,
    ) -> Result<pb::AuthUserChangePasswordResponse> {
        let request = pb::AuthUserChangePasswordRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            hashed_password: String::new(),
        };
        self.0.unary(method!(write, "UserChangePassword"), request).await
    }

    /// Grants a role to a user.
    pub async fn user_grant_role(
        &self,
        user: &str,
        role: &str,
    ) -> Result<pb::AuthUserGrantRoleResponse> {
        let request = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        self.0.unary(method!(write, "UserGrantRole"), request).await
    }

    /// Revokes a role from a user.
    pub async fn user_revoke_role(
        &self,
        name: &str,
        role: &str,
    ) -> Result<pb::AuthUserRevokeRoleResponse> {
        let request =
            pb::AuthUserRevokeRoleRequest { name: name.to_owned(), role: role.to_owned() };
        self.0.unary(method!(write, "UserRevokeRole"), request).await
    }

    /// Adds a role.
    pub async fn role_add(&self, name: &str) -> Result<pb::AuthRoleAddResponse> {
        let request = pb::AuthRoleAddRequest { name: name.to_owned() };
        self.0.unary(method!(write, "RoleAdd"), request).await
    }

    /// Returns a role's permissions.
    pub async fn role_get(&self, role: &str) -> Result<pb::AuthRoleGetResponse> {
        let request = pb::AuthRoleGetRequest { role: role.to_owned() };
        self.0.unary(method!(read, "RoleGet"), request).await
    }

    /// Lists all roles.
    pub async fn role_list(&self) -> Result<pb::AuthRoleListResponse> {
        self.0.unary(method!(read, "RoleList"), pb::AuthRoleListRequest {}).await
    }

    /// Deletes a role.
    pub async fn role_delete(&self, role: &str) -> Result<pb::AuthRoleDeleteResponse> {
        let request = pb::AuthRoleDeleteRequest { role: role.to_owned() };
        self.0.unary(method!(write, "RoleDelete"), request).await
    }

    /// Grants a permission to a role.
    pub async fn role_grant_permission(
        &self,
        name: &str,
        permission: Permission,
    ) -> Result<pb::AuthRoleGrantPermissionResponse> {
        let request =
            pb::AuthRoleGrantPermissionRequest { name: name.to_owned(), perm: Some(permission) };
        self.0.unary(method!(write, "RoleGrantPermission"), request).await
    }

    /// Revokes a role's permission on exactly this key range.
    pub async fn role_revoke_permission(
        &self,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Result<pb::AuthRoleRevokePermissionResponse> {
        self.0.unary(method!(write, "RoleRevokePermission"), request).await
    }
}
