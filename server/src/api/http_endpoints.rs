//! The HTTP endpoints on the client port: health probes, version, metrics and request statistics.

use super::context::{Context, SharedContext};
use super::{debug_vars, load, metrics_endpoint};
use crate::types::ETCD_VERSION;
use bytes::Bytes;
use http::header::{ALLOW, CONNECTION, CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use quorate_http::Serves;
use quorate_proto::etcdserverpb::{AlarmType, RangeRequest};

/// Go's default content type for text.
const PLAIN: &str = "text/plain; charset=utf-8";

/// Serves a request that is not gRPC.
pub async fn handle(context: &SharedContext, request: &Parts) -> Response<Bytes> {
    let Parts { method, uri, headers, .. } = request;
    let query = Query::parse(uri.query().unwrap_or_default());
    let is_get = method == Method::GET;
    match uri.path() {
        "/health" if is_get => health(context, &query).await,
        "/version" if is_get => version(context),
        "/metrics" => metrics_endpoint::handle(context, headers),
        "/debug/vars" if is_get => debug_vars::handle(context),
        "/quorate/load" if is_get => load::handle(context, request).await,
        "/health" | "/version" | "/debug/vars" | "/quorate/load" => not_allowed(),
        path => match Probe::from_path(path) {
            Some(probe) if is_get => probe.handle(context, &query).await,
            Some(_) => not_allowed(),
            None => not_found(),
        },
    }
}

/// Go's response to an HTTP/1.1 request without exactly one `Host` header. It closes the connection.
pub fn reject_without_host<B>(request: &Request<B>) -> Option<Response<Bytes>> {
    let n_hosts = request.headers().get_all(HOST).iter().count();
    let text = match n_hosts {
        _ if request.version() != http::Version::HTTP_11 => return None,
        0 => "400 Bad Request: missing required Host header",
        1 => return None,
        _ => "400 Bad Request",
    };
    let mut response = page(StatusCode::BAD_REQUEST, PLAIN, text);
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    Some(response)
}

/// Rejects a request that this listener does not serve. A non-gRPC request gets grpc-go's error if it reaches a gRPC-only
/// listener or names a gRPC method over HTTP/2. A metrics listener serves only metrics and health probes.
pub fn reject_unserved<B>(
    request: &Request<B>,
    serves: Serves,
    is_rpc_path: bool,
) -> Option<Response<Bytes>> {
    let path = request.uri().path();
    let is_http2 = request.version() == http::Version::HTTP_2;
    let is_metrics = matches!(path, "/metrics" | "/health") || Probe::from_path(path).is_some();
    match serves {
        Serves::Metrics if !is_metrics => Some(not_found()),
        Serves::Grpc | Serves::All if serves == Serves::Grpc || (is_rpc_path && is_http2) => {
            let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
            let text = format!("invalid gRPC request content-type {:?}", kind.unwrap_or_default());
            Some(text_page(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
        _ => None,
    }
}

/// The query parameters of the health probes.
#[derive(Debug, Default, PartialEq)]
struct Query {
    excluded: Vec<String>,
    is_serializable: bool,
    is_verbose: bool,
}

impl Query {
    fn parse(text: &str) -> Query {
        let mut query = Query::default();
        for part in text.split('&') {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            match name {
                "exclude" if value.is_empty() => {}
                "exclude" => query.excluded.push(value.to_owned()),
                "serializable" => query.is_serializable = value == "true",
                "verbose" => query.is_verbose = true,
                _ => {}
            }
        }
        query
    }

    fn excludes(&self, name: &str) -> bool {
        self.excluded.iter().any(|excluded| excluded == name)
    }
}

pub(super) fn page(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(super) fn text_page(status: StatusCode, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = page(status, PLAIN, body);
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert("x-content-type-options", nosniff);
    response
}

pub(super) fn not_found() -> Response<Bytes> {
    text_page(StatusCode::NOT_FOUND, "404 page not found\n")
}

fn not_allowed() -> Response<Bytes> {
    let mut response = text_page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}

/// Reads a dummy key, like etcd's health checks. It has the same timeout as any other read.
async fn check_read(context: &Context, is_serializable: bool) -> Result<(), String> {
    if !is_serializable {
        context.linearize().await.map_err(|status| status.message().to_owned())?;
    }
    let request = RangeRequest {
        key: Bytes::from_static(b"health"),
        limit: 1,
        keys_only: true,
        ..Default::default()
    };
    context.state.store().range(&request).map(|_| ()).map_err(|error| error.to_string())
}

async fn health(context: &Context, query: &Query) -> Response<Bytes> {
    let Some(reason) = health_fault(context, query).await else {
        context.metrics.http.health_successes.inc();
        return page(StatusCode::OK, PLAIN, r#"{"health":"true","reason":""}"#);
    };
    context.metrics.http.health_failures.inc();
    let status = StatusCode::SERVICE_UNAVAILABLE;
    let body = serde_json::json!({ "health": "false", "reason": reason }).to_string();
    tracing::warn!(output = body, status_code = status.as_u16(), "/health error");
    // Go's `http.Error` appends a newline.
    text_page(status, format!("{body}\n"))
}

/// The reason that `/health` reports for an unhealthy member; `None` if it is healthy.
async fn health_fault(context: &Context, query: &Query) -> Option<String> {
    for (kind, name) in [(AlarmType::Nospace, "NOSPACE"), (AlarmType::Corrupt, "CORRUPT")] {
        if !query.excludes(name) && context.state.alarms.is_raised(kind) {
            return Some(format!("ALARM {name}"));
        }
    }
    if !query.is_serializable && context.raft.stall().is_some() {
        return Some("DISK STALLED".to_owned());
    }
    if !query.is_serializable && context.raft.leader().is_none() {
        return Some("RAFT NO LEADER".to_owned());
    }
    check_read(context, query.is_serializable)
        .await
        .err()
        .map(|error| format!("RANGE ERROR:{error}"))
}

fn version(context: &Context) -> Response<Bytes> {
    let cluster = context.state.cluster.version().unwrap_or_else(|| "not_decided".to_owned());
    let storage = context.state.storage_version();
    let body = format!(
        r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{cluster}","storage":"{storage}"}}"#
    );
    page(StatusCode::OK, "application/json", body)
}

/// `/livez` or `/readyz`, with all checks or a single one.
struct Probe {
    name: &'static str,
    checks: &'static [&'static str],
    /// The single check that the path names, as in `/readyz/non_learner`.
    only: Option<&'static str>,
}

/// A check that etcd does not have. While it passes, it is listed only if it is requested by name, so that the normal
/// output matches etcd's.
const DISK_CHECK: &str = "disk_progress";
const LIVE_CHECKS: &[&str] = &["serializable_read"];
const READY_CHECKS: &[&str] =
    &[DISK_CHECK, "data_corruption", "serializable_read", "linearizable_read", "non_learner"];

impl Probe {
    fn from_path(path: &str) -> Option<Probe> {
        let mut parts = path.trim_start_matches('/').split('/');
        let (name, checks) = match parts.next()? {
            "livez" => ("livez", LIVE_CHECKS),
            "readyz" => ("readyz", READY_CHECKS),
            _ => return None,
        };
        let only = match parts.next() {
            None => None,
            Some(requested) => Some(checks.iter().copied().find(|check| *check == requested)?),
        };
        parts.next().is_none().then_some(Probe { name, checks, only })
    }

    async fn handle(&self, context: &Context, query: &Query) -> Response<Bytes> {
        let mut lines = String::new();
        let mut has_failed = false;
        if self.only.is_none() {
            self.warn_unknown_checks(query);
        }
        for check in self.checks.iter().filter(|check| self.only.is_none_or(|only| only == **check))
        {
            if self.only.is_none() && query.excludes(check) {
                continue;
            }
            let result = run_check(context, check).await;
            self.count(context, check, result.is_ok());
            match result {
                Ok(()) if *check == DISK_CHECK && self.only.is_none() => {}
                Ok(()) => lines.push_str(&format!("[+]{check} ok\n")),
                Err(reason) => {
                    has_failed = true;
                    lines.push_str(&format!("[-]{check} failed: {reason}\n"));
                    // Skip the remaining checks, because their reads would hang on the same stalled disk.
                    if *check == DISK_CHECK {
                        break;
                    }
                }
            }
        }
        if has_failed {
            tracing::error!(path = self.name, reason = lines, "Health check error");
            return text_page(StatusCode::SERVICE_UNAVAILABLE, format!("{lines}\n"));
        }
        let verbose = if query.is_verbose { lines } else { String::new() };
        tracing::debug!(probe = self.name, "probe succeeded");
        text_page(StatusCode::OK, format!("{verbose}ok\n"))
    }
}

impl Probe {
    /// Excluding an unknown check only logs a warning, because the check may exist in another release.
    fn warn_unknown_checks(&self, query: &Query) {
        let is_known = |name: &&String| self.checks.iter().any(|check| check == name);
        let unknown: Vec<&String> = query.excluded.iter().filter(|name| !is_known(name)).collect();
        if !unknown.is_empty() {
            tracing::warn!(missing_health_checks = ?unknown, "some health checks cannot be excluded");
        }
    }

    fn count(&self, context: &Context, check: &str, is_passing: bool) {
        let (http, status) = (&context.metrics.http, if is_passing { "success" } else { "error" });
        http.check.with_label_values(&[self.name, check]).set(i64::from(is_passing));
        http.checks.with_label_values(&[self.name, check, status]).inc();
    }
}

async fn run_check(context: &Context, check: &str) -> Result<(), String> {
    match check {
        DISK_CHECK => context.raft.stall().map_or(Ok(()), |part| Err(format!("{part} is stalled"))),
        "serializable_read" => check_read(context, true).await,
        "linearizable_read" => check_read(context, false).await,
        "data_corruption" if context.state.alarms.is_raised(AlarmType::Corrupt) => {
            Err("alarm activated: CORRUPT".to_owned())
        }
        "non_learner" if context.state.cluster.is_local_learner() => {
            Err("not supported for learner".to_owned())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Query parts may repeat and come in any order.
    #[test]
    fn queries() {
        let query = Query::parse("exclude=NOSPACE&serializable=true&exclude=x&verbose");
        assert!(query.excludes("NOSPACE") && query.excludes("x") && !query.excludes("CORRUPT"));
        assert!(query.is_serializable && query.is_verbose);
        assert_eq!(Query::parse(""), Query::default());
    }

    /// A path selects a probe and optionally one of its checks.
    #[test]
    fn probe_paths() {
        assert!(Probe::from_path("/livez").is_some());
        assert_eq!(Probe::from_path("/readyz/non_learner").unwrap().only, Some("non_learner"));
        assert!(Probe::from_path("/livez/non_learner").is_none());
        assert!(Probe::from_path("/readyz/non_learner/x").is_none());
        assert!(Probe::from_path("/").is_none());
    }
}
