//! Command failures: an exit code and an error message. Also maps client errors to exit codes.

use quorate_client::{ClientError, Code, EtcdError};

/// Result of a command.
pub type Outcome<T = ()> = Result<T, Failure>;

/// etcdctl's exit codes (`etcd:pkg/cobrautl/error.go`).
pub mod exit {
    /// Any error without a more specific code.
    pub const ERROR: u8 = 1;
    /// No usable connection.
    pub const BAD_CONNECTION: u8 = 2;
    /// Go's exit code for a panic, used where etcdctl panics.
    pub const PANIC: u8 = 2;
    /// Invalid input to `txn` or `watch`.
    pub const INVALID_INPUT: u8 = 3;
    /// An unsupported flag value.
    pub const BAD_FEATURE: u8 = 4;
    pub const INTERRUPTED: u8 = 5;
    pub const IO: u8 = 6;
    pub const BAD_ARGS: u8 = 128;
    /// This process was killed by a signal at a prompt, or a child command was killed by one. This is Go's -1.
    pub const SIGNALED: u8 = 255;
}

#[derive(Debug, Default)]
pub struct Failure {
    pub code: u8,
    /// Printed after `Error: `. Empty if the error was already reported.
    pub text: String,
    /// The underlying cause, for the log. Empty if unknown.
    pub cause: String,
    /// What to try next, printed on a separate line. Empty if there is no advice.
    pub hint: String,
    /// Whether the error is a timeout, without a command's own description around it.
    pub is_timeout: bool,
    /// Whether the cluster has failed to serve the request, as opposed to rejecting it.
    pub is_unanswered: bool,
}

impl Failure {
    pub fn new(code: u8, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into(), ..Failure::default() }
    }

    pub fn of_request(code: u8, error: &ClientError) -> Failure {
        let is_timeout = error.code() == Code::DeadlineExceeded
            || error.etcd() == Some(EtcdError::DeadlineExceeded);
        let is_unanswered = is_timeout || error.is_unavailable();
        Failure { is_timeout, is_unanswered, ..Failure::new(code, error_text(error)) }
    }

    pub fn bad_args(text: impl Into<String>) -> Failure {
        Failure::new(exit::BAD_ARGS, text)
    }

    /// A failure that was already reported.
    pub fn silent(code: u8) -> Failure {
        Failure::new(code, "")
    }

    pub fn with_code(self, code: u8) -> Failure {
        Failure { code, ..self }
    }

    /// Wraps the message in `before` and `after`.
    pub fn within(self, before: &str, after: &str) -> Failure {
        Failure { text: format!("{before}{}{after}", self.text), is_timeout: false, ..self }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let code = match &error {
            ClientError::Config(_) => exit::BAD_ARGS,
            // etcdctl authenticates while connecting, so a wrong password is a connection error.
            error if error.etcd() == Some(EtcdError::AuthFailed) => exit::BAD_CONNECTION,
            _ => exit::ERROR,
        };
        let mut failure = Failure::of_request(code, &error);
        // etcdctl reports only the timeout, but operators need to know why no member responded.
        if let ClientError::Timeout { last: Some(last), .. } = &error {
            failure.cause = last.to_string();
        }
        failure
    }
}

impl From<Failure> for quorate_context::Error {
    fn from(failure: Failure) -> Self {
        let hint = (!failure.hint.is_empty()).then(|| failure.hint.into());
        Self { code: failure.code, message: failure.text, hint }
    }
}

/// Formats an error like Go's client: etcd errors as bare text, others with their gRPC code.
pub fn error_text(error: &ClientError) -> String {
    match error {
        ClientError::Server { status, .. } if error.etcd().is_none() => match status.code() {
            Code::Cancelled => "context canceled".to_owned(),
            Code::DeadlineExceeded => "context deadline exceeded".to_owned(),
            code => format!("rpc error: code = {code:?} desc = {}", status.message()),
        },
        // Scripts match this text, so the cause is logged on a separate line.
        ClientError::Timeout { .. } => "context deadline exceeded".to_owned(),
        other => other.message(),
    }
}
