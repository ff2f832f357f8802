//! etcd's two warnings about slow requests, with etcd's fields: `request stats` and `apply request took too long`.
//!
//! Sources: `etcd:server/etcdserver/api/v3rpc/interceptor.go`, `etcd:server/etcdserver/txn/util.go`.

use super::request_summary::Summarize;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tonic::Request;

/// etcd's count and size for requests that it does not measure.
const UNMEASURED: (i64, i64) = (-1, -1);

/// An RPC as the router received it.
#[derive(Clone, Copy, Debug)]
pub struct Rpc {
    pub path: &'static str,
    /// `None` on a Unix socket.
    pub remote: Option<SocketAddr>,
    pub started: Instant,
    /// `--warning-unary-request-duration`.
    pub slow: Duration,
}

impl Rpc {
    /// Starts tracking the RPC for the `request stats` log line. Returns `None` for the four unary KV methods, whose
    /// handlers log the line themselves because only they see the decoded request. Those handlers receive the RPC through
    /// `extensions`.
    pub(super) fn track(self, extensions: &mut http::Extensions) -> Option<RequestStats> {
        let method = self.path.strip_prefix("/etcdserverpb.KV/");
        if matches!(method, Some("Range" | "Put" | "DeleteRange" | "Txn")) {
            extensions.insert(self);
            return None;
        }
        let (request, response) = (UNMEASURED, UNMEASURED);
        Some(RequestStats { rpc: Some(self), content: String::new(), request, response })
    }
}

/// Logs `request stats` when dropped, if the RPC was slow. That includes RPCs which the client cancelled.
pub(super) struct RequestStats {
    /// `None` for the requests that locks and elections make internally.
    rpc: Option<Rpc>,
    /// The summary of the request.
    pub content: String,
    /// Count and size in bytes.
    request: (i64, i64),
    /// Count and size in bytes.
    response: (i64, i64),
}

impl RequestStats {
    /// The statistics of a KV request. The summary is made up front because the request is moved into the raft log.
    pub(super) fn of<T>(request: &Request<T>, message: &impl Summarize) -> RequestStats {
        let rpc = request.extensions().get::<Rpc>().copied();
        RequestStats { rpc, content: message.summary(), request: (0, 0), response: (0, 0) }
    }

    pub(super) fn set_request(&mut self, count: usize, bytes: usize) {
        self.request = (count as i64, bytes as i64);
    }

    /// Measures the response if the RPC is slow. Otherwise the RPC will not be logged.
    pub(super) fn set_response(&mut self, count: i64, response: &impl prost::Message) {
        if self.rpc.is_some_and(|rpc| rpc.started.elapsed() > rpc.slow) {
            self.response = (count, response.encoded_len() as i64);
        } else {
            self.rpc = None;
        }
    }
}

impl Drop for RequestStats {
    fn drop(&mut self) {
        let Some(rpc) = self.rpc else { return };
        let took = rpc.started.elapsed();
        if took <= rpc.slow {
            return;
        }
        let now = jiff::Timestamp::now();
        let started = now.checked_sub(took).unwrap_or(now);
        let remote = rpc.remote.map_or_else(|| "@".to_owned(), |remote| remote.to_string());
        tracing::warn!(
            remote,
            "start time" = format!("{started:.6}"),
            "time spent" = ?took,
            "response type" = rpc.path,
            "request count" = self.request.0,
            "request size" = self.request.1,
            "response count" = self.response.0,
            "response size" = self.response.1,
            "request content" = self.content.as_str(),
            "request stats"
        );
    }
}

/// A read or a log entry that took longer than `--warning-apply-duration`.
#[derive(Debug)]
pub struct SlowApply<'a> {
    /// How long it took.
    pub took: Duration,
    /// `--warning-apply-duration`.
    pub expected: Duration,
    /// `read-only range `, `read-only txn `, or empty for a log entry.
    pub prefix: &'a str,
    /// The summary of the request.
    pub request: &'a str,
    /// The summary of the response, or the error.
    pub outcome: Result<String, &'a str>,
}

impl SlowApply<'_> {
    /// Logs `apply request took too long`.
    pub fn log(&self) {
        tracing::warn!(
            took = ?self.took,
            expected_duration = ?self.expected,
            prefix = self.prefix,
            request = self.request,
            response = self.outcome.as_deref().unwrap_or_default(),
            error = self.outcome.as_ref().err().copied(),
            "apply request took too long"
        );
    }
}
