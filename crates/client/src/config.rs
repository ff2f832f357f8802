//! Client configuration: endpoints, limits, credentials and TLS.
//!
//! The defaults are those of etcdctl 3.7.4 (`etcd:client/v3/config.go`,
//! `etcdctl/ctlv3/command/global.go`).

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// Default request size limit, as in etcd's client.
pub const SEND_LIMIT_BYTES: usize = 2 * 1024 * 1024;

/// Default response size limit: 2^31 - 1, so the client never rejects a large range.
pub const RECEIVE_LIMIT_BYTES: usize = i32::MAX as usize;

/// Configuration of a [`crate::Client`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Where to connect: `host:port`, `http://…`, `https://…`, `unix://path`, `unixs://path`.
    pub endpoints: Vec<String>,
    /// Timeout of one connection attempt, including the TLS handshake. The name lookup before it may
    /// take as long as the request can wait.
    pub dial_timeout: Duration,
    /// Timeout of one unary RPC, including retries. `None` disables it.
    pub request_timeout: Option<Duration>,
    /// Interval between pings on an active connection. Values below 10 s are raised to 10 s, as in
    /// Go's library, because etcd disconnects clients that ping more than once per 5 s.
    pub keepalive_time: Duration,
    /// How long to wait for a ping response before closing the connection. On Linux, this also
    /// limits how long sent data may stay unacknowledged.
    pub keepalive_timeout: Duration,
    /// Credentials for a cluster with authentication enabled.
    pub credentials: Option<Credentials>,
    /// TLS settings. Without them, an `https://` endpoint is verified against the system's CAs.
    pub tls: Option<Tls>,
    /// Maximum request size, in bytes.
    pub send_limit_bytes: usize,
    /// Maximum response size, in bytes.
    pub receive_limit_bytes: usize,
    /// How long to retry while no endpoint is reachable.
    pub patience: Patience,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            endpoints: vec!["127.0.0.1:2379".to_owned()],
            dial_timeout: Duration::from_secs(2),
            request_timeout: Some(Duration::from_secs(5)),
            keepalive_time: Duration::from_secs(10),
            keepalive_timeout: Duration::from_secs(6),
            credentials: None,
            tls: None,
            send_limit_bytes: SEND_LIMIT_BYTES,
            receive_limit_bytes: RECEIVE_LIMIT_BYTES,
            patience: Patience::OneRound,
        }
    }
}

impl Config {
    /// The defaults with these endpoints.
    pub fn new<I: IntoIterator<Item = S>, S: Into<String>>(endpoints: I) -> Self {
        Config { endpoints: endpoints.into_iter().map(Into::into).collect(), ..Self::default() }
    }
}

/// How long a request is retried when endpoints do not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// Tries every endpoint once, plus one extra attempt, then returns the last error. Suits
    /// dashboards.
    OneRound,
    /// Retries until the request timeout, like etcdctl.
    UntilTimeout,
}

/// Authentication credentials. `Debug` hides the secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// Exchanged for a token on the first request, and again whenever the token expires.
    Password {
        /// User name.
        user: String,
        /// The password. If it has a line ending or a byte-order mark, the client tries it without
        /// them first, and then as given.
        password: String,
    },
    /// An externally issued token (JWT), sent unchanged.
    Token(String),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Credentials::Password { user, .. } => write!(f, "Password({user}, ***)"),
            Credentials::Token(_) => f.write_str("Token(***)"),
        }
    }
}

/// TLS settings, corresponding to etcdctl's flags.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// PEM file of the CAs that verify server certificates. `None` uses the system's.
    pub ca: Option<PathBuf>,
    /// PEM file of the client certificate. Requires `key`.
    pub cert: Option<PathBuf>,
    /// PEM file of the key of `cert`.
    pub key: Option<PathBuf>,
    /// Name expected in the server's certificate instead of the endpoint's host.
    pub server_name: Option<String>,
    /// Skip server certificate verification. Only for testing or recovery.
    pub skip_verify: bool,
}
