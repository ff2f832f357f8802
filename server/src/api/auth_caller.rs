//! Authenticates a request: maps its token or client certificate to a user, and passes that user to the permission checks.
//!
//! Source: `etcd:server/auth/store.go` (AuthInfoFromCtx, AuthInfoFromTLS).

use super::context::Context;
use super::jwt::Jwt;
use super::load::SharedUser;
use crate::apply::{Authorizer, Reply};
use crate::auth::{Caller, token_index};
use crate::raft::EntryBuilder;
use futures::future::Either;
use quorate_http::CertificateName;
use quorate_proto::errors::EtcdError;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

/// The type of auth token (`--auth-token`).
#[derive(Clone, Debug)]
pub enum TokenKind {
    /// A random string that is replicated to all members.
    Simple,
    Jwt(Arc<Jwt>),
}

/// How clients authenticate.
#[derive(Clone, Debug)]
pub struct LoginOptions {
    /// `--auth-token`.
    pub tokens: TokenKind,
    /// `--client-cert-auth`: without a token, the certificate's common name is the user.
    pub by_certificate: bool,
}

/// The credentials sent with a request.
#[derive(Clone, Default)]
pub struct Credentials {
    /// From the v2 API's basic auth, whose password is already verified.
    verified: Option<Caller>,
    token: Option<String>,
    /// The client certificate's common name.
    certificate: Option<Arc<str>>,
    /// The token's user, once it has been looked up. Only the request statistics read it.
    user: OnceLock<Arc<str>>,
    /// Takes the place of `user` if the router, not the handler, records the request's statistics.
    shared_user: Option<SharedUser>,
}

/// A request extension: the user whose name and password came with the request and were verified.
#[derive(Clone, Debug)]
pub(super) struct VerifiedCaller(pub(super) Caller);

// Tokens are as sensitive as passwords.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (token, certificate) = (self.token.is_some(), &self.certificate);
        write!(f, "credentials with token: {token}, with certificate: {certificate:?}")
    }
}

impl Credentials {
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// The name to show in the request statistics, which may be empty. It must not be used to authorize.
    pub(super) fn name(&self) -> &str {
        self.user.get().or(self.certificate.as_ref()).map_or("", |name| name)
    }

    fn record_user(&self, caller: &Caller) {
        let shared = self.shared_user.as_ref().map(|shared| &*shared.0);
        shared.unwrap_or(&self.user).get_or_init(|| caller.name.clone());
    }

    /// Reads `token` or else `authorization` from the metadata, and the connection's certificate. The certificate is ignored
    /// for requests forwarded by a gateway, because it would be the gateway's and not the client's.
    pub fn of(metadata: &MetadataMap, extensions: &Extensions) -> Credentials {
        let token = metadata.get("token").or_else(|| metadata.get("authorization")).map(|value| {
            // A non-text value becomes an empty token, which fails the lookup.
            let text = value.to_str().unwrap_or_default();
            text.strip_prefix("Bearer ").unwrap_or(text).to_owned()
        });
        let is_gateway = metadata.contains_key("grpcgateway-accept");
        let certificate = extensions.get::<CertificateName>().filter(|_| !is_gateway);
        let verified = extensions.get::<VerifiedCaller>().map(|verified| verified.0.clone());
        let certificate = certificate.map(|name| name.0.clone());
        let shared_user = extensions.get().cloned();
        Credentials { verified, token, certificate, user: OnceLock::new(), shared_user }
    }
}

impl Context {
    /// Whether credentials must be collected. While authentication is disabled, no token can be valid. A certificate is
    /// collected even then, because authentication may be enabled before the request is checked or while its stream is open.
    pub fn needs_credentials(&self) -> bool {
        self.state.auth.is_enabled() || self.login.by_certificate
    }

    pub fn credentials<T>(&self, request: &Request<T>) -> Credentials {
        if self.needs_credentials() {
            Credentials::of(request.metadata(), request.extensions())
        } else {
            Credentials::default()
        }
    }

    /// Resolves the user. The result is anonymous if authentication is disabled or there are no credentials.
    ///
    /// # Errors
    /// [`EtcdError::InvalidAuthToken`].
    pub async fn caller(&self, credentials: &Credentials) -> Result<Caller, EtcdError> {
        if !self.state.auth.is_enabled() {
            return Ok(Caller::default());
        }
        if let Some(caller) = &credentials.verified {
            return Ok(caller.clone());
        }
        if let Some(token) = &credentials.token {
            let caller = match &self.login.tokens {
                TokenKind::Simple => self.caller_from_token(token).await,
                TokenKind::Jwt(jwt) => jwt.verify(token),
            };
            return caller.inspect(|caller| credentials.record_user(caller)).ok_or_else(|| {
                tracing::debug!("invalid auth token");
                EtcdError::InvalidAuthToken
            });
        }
        Ok(self.caller_from_certificate(credentials))
    }

    fn caller_from_certificate(&self, credentials: &Credentials) -> Caller {
        match &credentials.certificate {
            Some(name) if self.login.by_certificate => {
                Caller { name: name.clone(), revision: self.state.auth.view().revision() }
            }
            _ => Caller::default(),
        }
    }

    /// A simple token contains the index of the entry that created it. A lagging member waits for that entry first.
    async fn caller_from_token(&self, token: &str) -> Option<Caller> {
        let index = token_index(token)?;
        if index > self.raft.applied_index() {
            // A forged token can contain an index that is never reached, so the wait is limited by the request timeout.
            let wait = Box::pin(self.raft.wait_applied(index));
            tokio::time::timeout(self.limits.request_timeout, wait).await.ok()?;
        }
        self.state.auth.caller_from_token(token)
    }

    /// Fails unless the caller has the root role or authentication is disabled.
    pub async fn require_root(&self, credentials: &Credentials) -> Result<(), Status> {
        if !self.state.auth.is_enabled() {
            return Ok(());
        }
        let caller = self.caller(credentials).await?;
        Ok(self.state.auth.view().check_root(&caller)?)
    }

    /// Fails unless the caller is authenticated or authentication is disabled.
    pub async fn require_user(&self, credentials: &Credentials) -> Result<(), Status> {
        if !self.state.auth.is_enabled() {
            return Ok(());
        }
        let caller = self.caller(credentials).await?;
        Ok(self.state.auth.view().check_authenticated(&caller)?)
    }

    /// Authorizes a read and returns the user, for [`Context::check_unchanged`].
    ///
    /// # Errors
    /// The token is invalid or a permission is missing.
    pub async fn authorize(
        &self,
        credentials: &Credentials,
        decide: impl FnOnce(&Authorizer<'_>) -> Result<(), EtcdError>,
    ) -> Result<Caller, Status> {
        if !self.state.auth.is_enabled() {
            return Ok(Caller::default());
        }
        let caller = self.caller(credentials).await?;
        let view = self.state.auth.view();
        decide(&Authorizer { view: &view, lessor: &self.state.lessor, caller: &caller })?;
        Ok(caller)
    }

    /// Call this after a read. If permissions changed during the read, it may have seen keys that the user can no longer access.
    ///
    /// # Errors
    /// [`EtcdError::RevisionOfAuthStoreIsOld`].
    pub fn check_unchanged(&self, caller: &Caller) -> Result<(), EtcdError> {
        if !caller.is_anonymous() && caller.revision != self.state.auth.view().revision() {
            return Err(EtcdError::RevisionOfAuthStoreIsOld);
        }
        Ok(())
    }

    /// Proposes a request on behalf of the caller. Permissions are checked when it is applied.
    ///
    /// # Errors
    /// An invalid token, or as [`Context::propose`].
    pub fn propose_as<'a>(
        &'a self,
        credentials: &'a Credentials,
        proposal: EntryBuilder,
    ) -> impl Future<Output = Result<Reply, Status>> + Send + use<'a> {
        // Record the certificate's name even if authentication looks disabled, because this member may not have applied the
        // entry that enables it yet.
        let has_certificate_user = credentials.certificate.is_some() && self.login.by_certificate;
        if has_certificate_user || self.state.auth.is_enabled() {
            // Boxed, so that anonymous writes do not have to carry this large future.
            Either::Right(Box::pin(self.propose_with_user(credentials, proposal)))
        } else {
            Either::Left(self.propose(proposal))
        }
    }

    async fn propose_with_user(
        &self,
        credentials: &Credentials,
        mut proposal: EntryBuilder,
    ) -> Result<Reply, Status> {
        let caller = match self.state.auth.is_enabled() {
            true => self.caller(credentials).await?,
            false => self.caller_from_certificate(credentials),
        };
        if !caller.is_anonymous() {
            let header = proposal.header();
            header.username = caller.name.as_ref().to_owned();
            header.auth_revision = caller.revision;
        }
        self.propose(proposal).await
    }

    /// Like [`Context::propose_as`], for a request that returns only a revision.
    ///
    /// # Errors
    /// As [`Context::propose_as`].
    pub async fn propose_done_as(
        &self,
        credentials: &Credentials,
        proposal: EntryBuilder,
    ) -> Result<i64, Status> {
        super::context::done(self.propose_as(credentials, proposal).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(headers: &[(&'static str, &[u8])], certificate: Option<&str>) -> Credentials {
        let mut map = http::HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, http::HeaderValue::from_bytes(value).unwrap());
        }
        let mut extensions = Extensions::new();
        if let Some(name) = certificate {
            extensions.insert(CertificateName(name.into()));
        }
        Credentials::of(&MetadataMap::from_headers(map), &extensions)
    }

    /// `token` takes precedence over `authorization`, one `Bearer ` prefix is stripped, and non-text bytes become an invalid token.
    #[test]
    fn tokens_are_found() {
        let token = |headers: &[(&'static str, &[u8])]| credentials(headers, None).token;
        assert_eq!(token(&[]), None);
        assert_eq!(token(&[("token", b"a.1")]).as_deref(), Some("a.1"));
        assert_eq!(token(&[("authorization", b"Bearer a.1")]).as_deref(), Some("a.1"));
        assert_eq!(token(&[("authorization", b"a.1")]).as_deref(), Some("a.1"));
        let both: &[(&'static str, &[u8])] = &[("authorization", b"b.2"), ("token", b"a.1")];
        assert_eq!(token(both).as_deref(), Some("a.1"));
        assert_eq!(token(&[("token", b"Bearer Bearer x")]).as_deref(), Some("Bearer x"));
        assert_eq!(token(&[("token", b"\xff\xfe")]).as_deref(), Some(""));
        assert!(!format!("{:?}", credentials(&[("token", b"secret.1")], None)).contains("secret"));
    }

    /// A certificate identifies the client, except on requests forwarded by a gateway.
    #[test]
    fn certificates_are_found() {
        let name = |headers: &[(&'static str, &[u8])]| {
            credentials(headers, Some("alice")).certificate.map(|name| name.to_string())
        };
        assert_eq!(name(&[]).as_deref(), Some("alice"));
        assert_eq!(name(&[("grpcgateway-accept", b"*/*")]), None);
        assert_eq!(credentials(&[], None).certificate, None);
    }
}
