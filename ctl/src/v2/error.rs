//! Errors and exit codes of the v2 commands, with the v2 client's messages.

use thiserror::Error;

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
#[derive(Clone, Debug, Error)]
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
}

/// Formats one `error #N: …` line per error.
fn numbered(before: &str, errors: &[RequestError]) -> String {
    let lines = errors.iter().enumerate();
    lines.map(|(number, error)| format!("{before}error #{number}: {error}\n")).collect()
}

/// A failed command's exit code and message.
#[derive(Debug)]
pub struct Failure {
    pub code: u8,
    /// Printed verbatim to stderr. Empty if the error was already reported.
    pub text: String,
}

impl Failure {
    pub fn new(code: u8, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into() }
    }

    /// A failure with the general exit code, and without a prefix.
    pub fn general(text: impl Into<String>) -> Failure {
        Failure::new(exit::ARGUMENTS, text)
    }

    /// A key command's failed request.
    pub fn server(error: RequestError) -> Failure {
        Failure::of_request(exit::SERVER, &error)
    }

    /// Invalid arguments to a key command.
    pub fn bad_args(text: &str) -> Failure {
        Failure::general(format!("Error:  {text}"))
    }

    /// A failed request in the format of the key commands, which repeats each endpoint's error.
    pub fn of_request(code: u8, error: &RequestError) -> Failure {
        let details = match error {
            RequestError::AllFailed(errors) => format!("\n{}", numbered("", errors)),
            _ => String::new(),
        };
        Failure::new(code, format!("Error:  {error}{details}"))
    }
}

/// The error format of the member, user, role and auth commands.
impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        Failure::general(error.to_string())
    }
}

pub type Outcome<T = ()> = Result<T, Failure>;
