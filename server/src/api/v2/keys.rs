//! `/v2/keys`: reads are served locally, and writes go through raft.

use super::form::{Form, is_form, read_form};
use super::key_request::{KeyRequest, parse};
use super::response::{HttpResponse, from_status, refusal, success};
use super::{auth, json, watch};
use crate::api::auth_caller::Credentials;
use crate::api::context::{Context, SharedContext};
use crate::apply::Reply;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use quorate_http::{RequestBody, ResponseBody};
use quorate_proto::etcdserverpb::InternalRaftRequest;
use quorate_v2::{Action, Code, Path, Request, V2Error, action_of};

/// etcd's estimate of a key's storage overhead.
const KEY_OVERHEAD_BYTES: usize = 256;

/// Nanoseconds since 1970.
pub fn now(context: &Context) -> i64 {
    i64::try_from(context.clock.unix_time().as_nanos()).unwrap_or(i64::MAX)
}

/// Serves a request for the key at `path`.
pub async fn handle(
    context: &SharedContext,
    parts: &mut Parts,
    body: RequestBody,
    path: &[u8],
) -> HttpResponse {
    match try_handle(context, parts, body, path).await {
        Ok(response) => response,
        Err(refused) => refusal(context, &refused),
    }
}

async fn try_handle(
    context: &SharedContext,
    parts: &mut Parts,
    body: RequestBody,
    path: &[u8],
) -> Result<HttpResponse, V2Error> {
    let form = collect_parameters(context, parts, body).await?;
    let parsed = parse(&parts.method, path, &form, now(context))?;
    drop(form);
    auth::verify_basic_auth(context, parts).await.map_err(|status| from_status(&status))?;
    let credentials = context.credentials(&auth::grpc_request(parts, ()));
    context.require_root(&credentials).await.map_err(|status| from_status(&status))?;
    match parsed {
        KeyRequest::Read { path, is_recursive, is_quorum } => {
            if is_quorum {
                context.linearize().await.map_err(|status| from_status(&status))?;
            }
            read_node(context, path, is_recursive).await
        }
        KeyRequest::Wait(watch_options) => watch::handle(context, watch_options, credentials),
        KeyRequest::Write { request, omits_values } => {
            write(context, &credentials, request, omits_values).await
        }
    }
}

/// The body takes precedence over the query, and is read only for a PUT or POST with a form.
async fn collect_parameters(
    context: &Context,
    parts: &Parts,
    body: RequestBody,
) -> Result<Form, V2Error> {
    let mut form = Form::default();
    let kind = parts.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    if matches!(parts.method, Method::PUT | Method::POST) && is_form(kind)? {
        form.read(&read_form(body, &context.request_budget).await?)?;
    }
    form.read(parts.uri.query().unwrap_or_default().as_bytes())?;
    Ok(form)
}

/// Serves a read of a key or directory. A directory can be large, so it is listed on the blocking pool, within the
/// response memory budget.
async fn read_node(
    context: &SharedContext,
    path: Path,
    is_recursive: bool,
) -> Result<HttpResponse, V2Error> {
    let (tree, now) = (context.state.v2.tree(), now(context));
    let is_large = tree.is_directory(&path);
    let list = move || -> Result<_, V2Error> {
        let listing = tree.list(&path, is_recursive)?;
        Ok((json::listing(&listing, now), listing.index))
    };
    let failed = |status: tonic::Status| from_status(&status);
    let listed = if is_large {
        let (listed, read_permit) = context.read_large(list).await.map_err(failed)?;
        let bytes = listed.as_ref().map_or(0, |(body, _)| body.len());
        let share = read_permit.share(bytes).await.map_err(failed)?;
        listed.map(|(body, index)| (ResponseBody::budgeted(body, share), index))
    } else {
        list().map(|(body, index)| (ResponseBody::page(body), index))
    };
    context.state.v2.count(Action::Get, listed.is_ok());
    let (body, index) = listed?;
    Ok(success(context, StatusCode::OK, index, body))
}

async fn write(
    context: &SharedContext,
    credentials: &Credentials,
    request: Box<Request>,
    omits_values: bool,
) -> Result<HttpResponse, V2Error> {
    let failed = |status: tonic::Status| from_status(&status);
    // The value is stored twice: in the key and in its event.
    let cost = KEY_OVERHEAD_BYTES + 2 * (request.path.len() + request.value.len());
    let _reservation = context.request_budget.reserve_write(cost).map_err(failed)?;
    if !matches!(action_of(&request), Action::Delete | Action::CompareAndDelete) {
        context.admit(cost).await.map_err(failed)?;
    }
    let proposal =
        InternalRaftRequest { v2: Some(request), ..InternalRaftRequest::default() }.into();
    let event = match context.propose_as(credentials, proposal).await.map_err(failed)? {
        Reply::V2(outcome) => outcome?,
        other => return Err(from_status(&crate::api::status::unexpected_reply(&other))),
    };
    // Only internal requests produce no event.
    let event = event.ok_or_else(|| V2Error::of_request(Code::InvalidForm, ""))?;
    let status = if event.is_creation() { StatusCode::CREATED } else { StatusCode::OK };
    let omits_values =
        omits_values && !matches!(event.action, Action::Delete | Action::CompareAndDelete);
    let body = ResponseBody::page(json::event(&event, omits_values));
    Ok(success(context, status, event.index(), body))
}
