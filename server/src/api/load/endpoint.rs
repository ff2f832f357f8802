//! `GET /quorate/load`. It reveals key names and who uses them, so only root may read it, and only on the client port.

use crate::api::auth_caller::Credentials;
use crate::api::context::Context;
use crate::api::http_endpoints::{page, text_page};
use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use std::time::Instant;
use tonic::Code;
use tonic::metadata::MetadataMap;

pub async fn handle(context: &Context, request: &Parts) -> Response<Bytes> {
    let metadata = MetadataMap::from_headers(request.headers.clone());
    let credentials = Credentials::of(&metadata, &request.extensions);
    if let Err(status) = context.require_root(&credentials).await {
        let is_logged_in = status.code() == Code::PermissionDenied;
        let code = if is_logged_in { StatusCode::FORBIDDEN } else { StatusCode::UNAUTHORIZED };
        let reason = status.message();
        let hint = "send root's token in the Authorization header, or use root's certificate";
        return text_page(code, format!("{reason}: {hint}\n"));
    }
    match serde_json::to_vec(&context.load.report(Instant::now())) {
        Ok(json) => page(StatusCode::OK, "application/json", json),
        Err(error) => text_page(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}
