//! Errors and exit codes of the v2 commands, with the v2 client's messages.

use quorate_advice::{Diagnostic, Hint};
use quorate_context::Error;

/// The v2 etcdctl's exit codes.
pub mod exit {
    /// Invalid arguments, and any error of the member, user, role and auth commands.
    pub const ARGUMENTS: u8 = 1;
    /// No member could be reached.
    pub const CONNECTION: u8 = 2;
    /// No such command.
    pub const UNKNOWN: u8 = 3;
    /// The server rejected the request or failed.
    pub const SERVER: u8 = 4;
    /// Not every member is healthy.
    pub const UNHEALTHY: u8 = 5;
}

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RequestError {
    /// No connection: nothing was sent.
    #[error("{0}")]
    Unreachable(String),
    /// The handshake failed: nothing was sent.
    #[error("{0}")]
    Handshake(String),
    /// The connection broke, so the request may have been applied.
    #[error("{0}")]
    Broken(String),
    #[error("client: endpoint {0} exceeded header timeout")]
    HeaderTimeout(String),
    #[error("client: etcd member {0} has no leader")]
    NoLeader(String),
    #[error("client: etcd member {0} returns server error [{1}]")]
    ServerError(String, String),
    #[error("context deadline exceeded")]
    Deadline,
    #[error("client: no endpoints available")]
    NoEndpoints,
    #[error("client: etcd cluster is unavailable or misconfigured{}", numbered("; ", .0))]
    AllFailed(Vec<RequestError>),
    #[error(
        "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
    )]
    NotJson,
    /// A server without the v2 API.
    #[error(
        "the server at {0} does not serve the v2 API. Start it with --enable-v2=true, or unset ETCDCTL_API to use the v3 API"
    )]
    NoV2(String),
    /// Any other error, with its complete message: the server rejected the request, or a URL is invalid.
    #[error("{0}")]
    Refused(String),
    #[error("unexpected status code {0}")]
    Status(u16),
}

impl RequestError {
    /// Whether the request certainly did not reach a server, so it is safe to retry.
    pub fn is_unsent(&self) -> bool {
        matches!(self, RequestError::Unreachable(_) | RequestError::Handshake(_))
    }

    /// Whether the servers were unreachable or timed out.
    pub fn is_connection(&self) -> bool {
        match self {
            RequestError::AllFailed(errors) => errors.iter().all(RequestError::is_connection),
            RequestError::Unreachable(_) | RequestError::Deadline => true,
            _ => false,
        }
    }

    /// In the format of the key commands, which repeats each endpoint's error.
    pub fn report(&self, code: u8) -> Error {
        let details = match self {
            RequestError::AllFailed(errors) => format!("\n{}", numbered("", errors)),
            _ => String::new(),
        };
        Error::new(code, format!("Error:  {self}{details}"))
    }
}

/// Formats one `error #N: …` line per error.
fn numbered(before: &str, errors: &[RequestError]) -> String {
    let lines = errors.iter().enumerate();
    lines.map(|(number, error)| format!("{before}error #{number}: {error}\n")).collect()
}

/// The error format of the member, user, role and auth commands.
impl Diagnostic for RequestError {
    fn hint(&self) -> Option<Hint> {
        None
    }

    fn exit_code(&self) -> u8 {
        exit::ARGUMENTS
    }
}

/// Invalid arguments to a key command.
pub fn bad_args(text: &str) -> Error {
    Error::new(exit::ARGUMENTS, format!("Error:  {text}"))
}

/// The message of an error is printed without a prefix.
pub type Outcome<T = ()> = Result<T, Error>;
