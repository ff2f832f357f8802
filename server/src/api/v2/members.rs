//! `/v2/members` and `/v2/machines`, which old clients use to discover the cluster. Changes go through the v3 handlers and
//! all their checks.

use super::form::read_body;
use super::json::{write_text, write_texts};
use super::response::{HttpResponse, JSON, page, with_cluster_id};
use super::{auth, route};
use crate::api::cluster::ClusterApi;
use crate::api::context::SharedContext;
use crate::cluster::Member;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use quorate_etcd_files::datadir::parse_urls;
use quorate_http::RequestBody;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::cluster_server::Cluster as _;
use quorate_proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest};
use serde::Deserialize;
use tonic::Status;

const BODY_MAX: usize = 64 * 1024;

/// An error response: the status and its message.
struct ApiError(StatusCode, String);

/// The body of an add or update request.
#[derive(Deserialize)]
struct MemberRequest {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Vec<String>,
}

fn write_fields(id: u64, name: &str, peer: &[String], client: &[String], out: &mut String) {
    out.push_str(&format!("{{\"id\":\"{id:x}\",\"name\":"));
    write_text(name.as_bytes(), out);
    for (field, urls) in [("peerURLs", peer), ("clientURLs", client)] {
        out.push_str(&format!(",\"{field}\":"));
        write_texts(urls.iter().map(String::as_str), out);
    }
    out.push('}');
}

fn write_member(member: &Member, out: &mut String) {
    write_fields(member.id, &member.name, &member.peer_urls, &member.client_urls, out);
}

/// All client URLs in one line.
pub fn machines(context: &SharedContext) -> HttpResponse {
    let members = context.state.cluster.members();
    let urls: Vec<&str> =
        members.iter().flat_map(|member| &member.client_urls).map(String::as_str).collect();
    page(context, StatusCode::OK, "text/plain; charset=utf-8", urls.join(", ").into())
}

/// Serves `/v2/members` and its subpaths. A subpath is a member ID in hex, `leader`, or empty.
pub async fn handle(
    context: &SharedContext,
    parts: &mut Parts,
    body: RequestBody,
    rest: &[u8],
) -> HttpResponse {
    let subpath = String::from_utf8_lossy(rest.strip_prefix(b"/").unwrap_or_default()).into_owned();
    let result = match parts.method {
        Method::GET => read(context, parts, &subpath).await,
        Method::POST => add(context, parts, body).await,
        Method::PUT | Method::DELETE if subpath.is_empty() => {
            return with_cluster_id(context, route::not_allowed(""));
        }
        Method::PUT => update(context, parts, body, &subpath).await,
        Method::DELETE => remove(context, parts, &subpath).await,
        _ => return route::not_allowed("GET,POST,DELETE,PUT"),
    };
    let (status, body) = result.unwrap_or_else(|ApiError(status, message)| {
        let mut out = String::from("{\"message\":");
        write_text(message.as_bytes(), &mut out);
        out.push('}');
        (status, out)
    });
    if body.is_empty() {
        let mut response = page(context, status, JSON, Bytes::new());
        response.headers_mut().remove(CONTENT_TYPE);
        return response;
    }
    page(context, status, JSON, body.into())
}

type ApiResult = Result<(StatusCode, String), ApiError>;

async fn read(context: &SharedContext, parts: &mut Parts, subpath: &str) -> ApiResult {
    verify_basic_auth(context, parts).await?;
    let credentials = context.credentials(&auth::grpc_request(parts, ()));
    context.require_user(&credentials).await.map_err(|status| api_error(&status))?;
    let cluster = &context.state.cluster;
    let mut out = String::new();
    match subpath {
        "" => {
            out.push_str("{\"members\":[");
            for (n, member) in cluster.members().iter().enumerate() {
                out.push_str(if n > 0 { "," } else { "" });
                write_member(member, &mut out);
            }
            out.push_str("]}\n");
        }
        "leader" => {
            let leader = context.raft.leader().and_then(|id| cluster.member(id));
            let during_election = || "During election".to_owned();
            let leader = leader
                .ok_or_else(|| ApiError(StatusCode::SERVICE_UNAVAILABLE, during_election()))?;
            write_member(&leader, &mut out);
            out.push('\n');
        }
        _ => return Err(ApiError(StatusCode::NOT_FOUND, "Not found".to_owned())),
    }
    Ok((StatusCode::OK, out))
}

async fn verify_basic_auth(context: &SharedContext, parts: &mut Parts) -> Result<(), ApiError> {
    auth::verify_basic_auth(context, parts).await.map_err(|status| api_error(&status))
}

/// Returns the validated and sorted peer URLs from the request body.
async fn requested_urls(
    context: &SharedContext,
    parts: &Parts,
    body: RequestBody,
) -> Result<Vec<String>, ApiError> {
    let kind = parts.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let kind = String::from_utf8_lossy(kind);
    if !kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(JSON) {
        let text = format!("Bad Content-Type {kind}, accept {JSON}");
        return Err(ApiError(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let bad = |text: String| ApiError(StatusCode::BAD_REQUEST, text);
    let body = read_body(body, &context.request_budget, BODY_MAX).await;
    let body = body.map_err(|error| bad(String::from_utf8_lossy(&error.cause).into_owned()))?;
    let request: MemberRequest =
        serde_json::from_slice(&body).map_err(|error| match error.is_eof() {
            true => bad("unexpected end of JSON input".to_owned()),
            false => bad(error.to_string()),
        })?;
    parse_urls(&request.peer_urls.join(",")).map_err(|error| bad(error.to_string()))
}

async fn add(context: &SharedContext, parts: &mut Parts, body: RequestBody) -> ApiResult {
    verify_basic_auth(context, parts).await?;
    let peer_ur_ls = requested_urls(context, parts, body).await?;
    let request = auth::grpc_request(parts, MemberAddRequest { peer_ur_ls, is_learner: false });
    let added = ClusterApi::new(context.clone()).member_add(request).await;
    let member =
        added.map_err(|status| api_error(&status))?.into_inner().member.unwrap_or_default();
    let mut out = String::new();
    write_fields(member.id, &member.name, &member.peer_ur_ls, &member.client_ur_ls, &mut out);
    out.push('\n');
    Ok((StatusCode::CREATED, out))
}

fn parse_id(hex_id: &str) -> Result<u64, ApiError> {
    let unknown = || ApiError(StatusCode::NOT_FOUND, format!("No such member: {hex_id}"));
    u64::from_str_radix(hex_id, 16).map_err(|_| unknown())
}

async fn update(
    context: &SharedContext,
    parts: &mut Parts,
    body: RequestBody,
    hex_id: &str,
) -> ApiResult {
    verify_basic_auth(context, parts).await?;
    let id = parse_id(hex_id)?;
    let peer_ur_ls = requested_urls(context, parts, body).await?;
    let request = auth::grpc_request(parts, MemberUpdateRequest { id, peer_ur_ls });
    let updated = ClusterApi::new(context.clone()).member_update(request).await;
    updated.map_err(|status| member_error(context, id, &status))?;
    Ok((StatusCode::NO_CONTENT, String::new()))
}

async fn remove(context: &SharedContext, parts: &mut Parts, hex_id: &str) -> ApiResult {
    verify_basic_auth(context, parts).await?;
    let id = parse_id(hex_id)?;
    let request = auth::grpc_request(parts, MemberRemoveRequest { id });
    let removed = ClusterApi::new(context.clone()).member_remove(request).await;
    removed.map_err(|status| member_error(context, id, &status))?;
    Ok((StatusCode::NO_CONTENT, String::new()))
}

/// Maps an error about a member, using etcd's messages for an unknown or removed one.
fn member_error(context: &SharedContext, id: u64, status: &Status) -> ApiError {
    match status.message() {
        text if text != EtcdError::MemberNotFound.text() => api_error(status),
        _ if context.state.cluster.is_removed(id) => {
            ApiError(StatusCode::GONE, format!("Member permanently removed: {id:x}"))
        }
        _ => ApiError(StatusCode::NOT_FOUND, format!("No such member: {id:x}")),
    }
}

fn api_error(status: &Status) -> ApiError {
    let text = status.message();
    if text == EtcdError::PeerUrlExists.text() {
        return ApiError(StatusCode::CONFLICT, "membership: peerURL exists".to_owned());
    }
    if text == EtcdError::MemberExists.text() {
        return ApiError(StatusCode::CONFLICT, "membership: ID exists".to_owned());
    }
    match super::response::from_status(status).code {
        quorate_v2::Code::Unauthorized => {
            ApiError(StatusCode::UNAUTHORIZED, "Insufficient credentials".to_owned())
        }
        _ => {
            tracing::warn!(reason = text, "membership change refused");
            ApiError(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error".to_owned())
        }
    }
}
