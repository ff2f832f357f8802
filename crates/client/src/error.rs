//! The client's error type. It preserves the server's message and tells whether a retry is safe.

use crate::obstacle::Obstacle;
use quorate_proto::errors::EtcdError;
use std::time::Duration;
use tonic::{Code, Status};

/// Result with [`ClientError`].
pub type Result<T> = std::result::Result<T, ClientError>;

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// The configuration is invalid, such as a bad endpoint or an unreadable TLS file.
    #[error("{0}")]
    Config(String),
    /// The connection failed, so nothing was sent.
    #[error("cannot connect to {endpoint}: {cause}")]
    Connect {
        /// The endpoint tried last.
        endpoint: String,
        /// The network or TLS error.
        cause: String,
        /// The category of the failure.
        obstacle: Obstacle,
    },
    /// The server returned an error, or the connection broke during the request.
    #[error("{}", .status.message())]
    Server {
        /// The endpoint that was contacted.
        endpoint: String,
        /// The status as received.
        status: Box<Status>,
        /// Whether the request was certainly not sent, because the connection was already closed.
        unsent: bool,
    },
    /// The request timed out. If a name lookup is the reason, the message ends with its error.
    #[error("context deadline exceeded{}", lookup_suffix(.last.as_deref()))]
    Timeout {
        /// The timeout.
        after: Duration,
        /// The error of the last completed attempt, or of a pending lookup, if any.
        last: Option<Box<ClientError>>,
    },
    /// A watch cannot continue, because the revision it needs was compacted.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted {
        /// The oldest revision a watch may start from.
        compact_revision: i64,
    },
    /// The server cancelled a watch.
    #[error("{reason}")]
    WatchCanceled {
        /// The server's reason.
        reason: String,
    },
    /// A snapshot does not match its trailing hash.
    #[error("snapshot is damaged: expected sha256 {expected}, got {got}")]
    SnapshotDamaged {
        /// Hash sent by the server, hex.
        expected: String,
        /// Hash of the bytes received, hex.
        got: String,
    },
    /// A snapshot stream ended early.
    #[error("snapshot is truncated after {received} bytes")]
    SnapshotShort {
        /// Bytes received.
        received: u64,
    },
    /// A plain HTTP request failed.
    #[error("{method} {url} failed: {cause}")]
    Http {
        /// The HTTP method.
        method: &'static str,
        /// The requested URL.
        url: String,
        /// What went wrong.
        cause: String,
        /// Whether the request timed out.
        timed_out: bool,
    },
}

impl ClientError {
    /// The gRPC code, or [`Code::Unknown`] if there is none.
    pub fn code(&self) -> Code {
        match self {
            ClientError::Server { status, .. } => status.code(),
            ClientError::Connect { .. } => Code::Unavailable,
            ClientError::Timeout { .. } => Code::DeadlineExceeded,
            ClientError::Compacted { .. } => Code::OutOfRange,
            ClientError::WatchCanceled { .. } => Code::Cancelled,
            ClientError::SnapshotDamaged { .. } | ClientError::SnapshotShort { .. } => {
                Code::DataLoss
            }
            ClientError::Config(_) | ClientError::Http { .. } => Code::Unknown,
        }
    }

    /// The server's message, or the client's for a local error.
    pub fn message(&self) -> String {
        self.to_string()
    }

    /// The matching etcd error, if any.
    pub fn etcd(&self) -> Option<EtcdError> {
        match self {
            ClientError::Server { status, .. } => EtcdError::from_text(status.message())
                .or_else(|| EtcdError::from_auth_store_text(status.message())),
            ClientError::Compacted { .. } => Some(EtcdError::Compacted),
            ClientError::WatchCanceled { reason } => EtcdError::ALL
                .iter()
                .copied()
                .find(|error| reason == error.text() || reason.ends_with(error.text())),
            _ => None,
        }
    }

    /// Whether the member was unreachable or reported itself unavailable.
    pub fn is_unavailable(&self) -> bool {
        match self {
            ClientError::Timeout { last, .. } => last.as_ref().is_some_and(|e| e.is_unavailable()),
            other => other.code() == Code::Unavailable,
        }
    }

    /// Whether the request was never sent, and so certainly had no effect.
    pub fn is_unsent(&self) -> bool {
        match self {
            ClientError::Config(_) | ClientError::Connect { .. } => true,
            ClientError::Server { unsent, .. } => *unsent,
            _ => false,
        }
    }

    /// Whether a read that failed with this error may be retried, on this or another member.
    pub fn is_retryable(&self) -> bool {
        self.is_unavailable()
            || matches!(self, ClientError::Server { status, .. } if status.code() == Code::Internal
                && status.message().contains("h2 protocol error"))
    }

    /// Whether the member rejected the request unprocessed because it is a learner or has no
    /// leader. Another member may accept it.
    pub fn is_learner_or_leaderless(&self) -> bool {
        matches!(self.etcd(), Some(EtcdError::NotSupportedForLearner | EtcdError::NoLeader))
    }

    /// Whether a write that failed with this error may have been applied. If so, read before
    /// retrying.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            ClientError::Timeout { last, .. } => last.as_ref().is_none_or(|e| !e.is_unsent()),
            ClientError::Server { status, unsent, .. } => {
                // A server that is shutting down returns the codes below even for a write that it
                // has already proposed to Raft, and which may still be committed.
                let refused = self.is_learner_or_leaderless();
                let may_be_proposed = matches!(
                    status.code(),
                    Code::Unavailable | Code::Internal | Code::Cancelled | Code::DeadlineExceeded
                );
                !unsent && may_be_proposed && !refused
            }
            _ => false,
        }
    }

    /// Converts a status, and determines from its sources whether the request was sent.
    pub(crate) fn from_status(endpoint: &str, status: Status) -> Self {
        if let Some(dial) = crate::dial::dial_cause(&status) {
            return dial.at(endpoint);
        }
        let unsent = was_unsent(&status);
        let status = match broken_connection(&status) {
            Some(cause) => Status::unavailable(format!("connection is broken: {cause}")),
            None => with_go_size_error(status),
        };
        ClientError::Server { endpoint: endpoint.to_owned(), status: Box::new(status), unsent }
    }
}

fn lookup_suffix(last: Option<&ClientError>) -> String {
    let cause = match last {
        Some(ClientError::Connect { cause, .. }) => cause,
        Some(ClientError::Server { status, .. }) => status.message(),
        _ => "",
    };
    if quorate_net::is_lookup_failure(cause) { format!(": {cause}") } else { String::new() }
}

/// The cause of a broken connection, which tonic reports as a status with code Unknown.
fn broken_connection(status: &Status) -> Option<String> {
    let transport = std::error::Error::source(status)?;
    let is_transport = transport.is::<tonic::transport::Error>() || transport.is::<hyper::Error>();
    let mut deepest = transport;
    while let Some(next) = deepest.source() {
        deepest = next;
    }
    let is_deadline = deepest.is::<tonic::TimeoutExpired>();
    (is_transport && !is_deadline).then(|| deepest.to_string())
}

/// Rewrites an oversized-response error to the Go client's code and message, which scripts match.
fn with_go_size_error(status: Status) -> Status {
    let numbers = status
        .message()
        .strip_prefix("Error, decoded message length too large: found ")
        .and_then(|rest| rest.strip_suffix(" bytes"))
        .and_then(|rest| rest.split_once(" bytes, the limit is: "));
    let text = match numbers {
        Some((found, limit)) => {
            format!("grpc: received message larger than max ({found} vs. {limit})")
        }
        None => return status,
    };
    Status::resource_exhausted(text)
}

/// hyper reports a request that it dropped before sending as "canceled". A peer rejects an
/// unprocessed stream with REFUSED_STREAM. In both cases the request had no effect.
fn was_unsent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<hyper::Error>()
            && error.is_canceled()
        {
            return true;
        }
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            return error.reason() == Some(h2::Reason::REFUSED_STREAM);
        }
        source = error.source();
    }
    false
}
