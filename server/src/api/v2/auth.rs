//! Who may use the v2 API. Its keys are in nobody's role, so with authentication on they are root's alone: by a token, by a
//! certificate, or by name and password, which is all that old clients know.

use crate::api::auth_caller::Proven;
use crate::api::context::Context;
use crate::auth::Caller;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::header::AUTHORIZATION;
use http::request::Parts;
use quorate_proto::errors::EtcdError;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

/// A request for the handlers of version 3, with all that says who calls.
pub fn call<T>(parts: &Parts, message: T) -> Request<T> {
    let metadata = MetadataMap::from_headers(parts.headers.clone());
    Request::from_parts(metadata, parts.extensions.clone(), message)
}

/// Checks name and password, once for a request, and leaves with it whose they are.
///
/// # Errors
/// They are wrong, or cannot be read.
pub async fn identify(context: &Context, parts: &mut Parts) -> Result<(), Status> {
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
        // Whatever is wrong with the user, it is not said.
        _ => EtcdError::AuthFailed.into(),
    })?;
    parts.extensions.insert(Proven(Caller { name: name.into(), revision }));
    Ok(())
}
