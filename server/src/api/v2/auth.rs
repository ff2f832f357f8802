//! Authentication for the v2 API. No role covers v2 keys, so with authentication enabled only root can access them. Root
//! may use a token, a certificate, or HTTP basic auth, which is all that old clients support.

use crate::api::auth_caller::VerifiedCaller;
use crate::api::context::Context;
use crate::auth::Caller;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::header::AUTHORIZATION;
use http::request::Parts;
use quorate_proto::errors::EtcdError;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

/// Builds a request for the v3 handlers that carries the caller's credentials.
pub fn grpc_request<T>(parts: &Parts, message: T) -> Request<T> {
    let metadata = MetadataMap::from_headers(parts.headers.clone());
    Request::from_parts(metadata, parts.extensions.clone(), message)
}

/// Verifies basic auth once per request, and stores the user in the request's extensions.
///
/// # Errors
/// The credentials are wrong or malformed.
pub async fn verify_basic_auth(context: &Context, parts: &mut Parts) -> Result<(), Status> {
    let header = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let basic = header.and_then(|header| header.split_once(' '));
    let basic = basic.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Basic"));
    let Some((_, encoded)) = basic.filter(|_| context.state.auth.is_enabled()) else {
        return Ok(());
    };
    let text = BASE64.decode(encoded.trim()).ok().and_then(|text| String::from_utf8(text).ok());
    let Some((name, password)) = text.as_deref().and_then(|text| text.split_once(':')) else {
        return Err(EtcdError::AuthFailed.into());
    };
    let checked = context.check_password(name, password).await;
    let revision = checked.map_err(|status| match EtcdError::from_text(status.message()) {
        Some(EtcdError::TooManyRequests) => status,
        // Do not reveal why the user was rejected.
        _ => EtcdError::AuthFailed.into(),
    })?;
    parts.extensions.insert(VerifiedCaller(Caller { name: name.into(), revision }));
    Ok(())
}
