//! Global flags, accepted by every command.

use clap::Args;
use quorate_context::Ui;
use std::time::Duration;

/// The help heading, which also identifies a flag as global.
pub const HEADING: &str = "Global options";

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = HEADING)]
pub struct Global {
    /// Comma-separated endpoints. The scheme (http, https, unix, unixs) is optional
    #[arg(long, global = true, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    pub endpoints: Vec<String>,

    /// Connect to the member on this host, with its certificates. `detect` shows which one
    #[arg(long, global = true)]
    pub local: bool,

    /// Whether `--endpoints` or `--discovery-srv` is set, as a flag or a variable.
    #[arg(skip)]
    pub has_endpoints: bool,

    /// Where the operator types the commands that are advised.
    #[arg(skip)]
    pub place: quorate_advice::Place,

    #[arg(skip)]
    pub ui: Ui,

    /// Whether the command uses this host's member even without `--local`.
    #[arg(skip)]
    pub detects: bool,

    /// Comma-separated URLs that serve the members' /metrics, if their client ports do not. Used by doctor, --dry-run and --guarded
    #[arg(long, global = true, value_delimiter = ',', value_name = "URLS")]
    pub metrics_urls: Vec<String>,

    /// Output format: simple, json, fields, protobuf or table
    #[arg(short, long, visible_alias = "output", global = true, default_value = "simple")]
    pub write_out: String,

    /// Print keys, values and IDs in hexadecimal
    #[arg(long, global = true)]
    pub hex: bool,

    /// Timeout for establishing a connection
    #[arg(long, global = true, default_value = "2s", value_parser = super::duration)]
    pub dial_timeout: Duration,

    /// Timeout for short-running commands [default: 5s]
    #[arg(long, global = true, value_parser = super::duration)]
    pub command_timeout: Option<Duration>,

    /// Interval between keepalive pings (values below 10s are raised to 10s)
    #[arg(long, global = true, default_value = "2s", value_parser = super::duration)]
    pub keepalive_time: Duration,

    /// Timeout for a keepalive ping
    #[arg(long, global = true, default_value = "6s", value_parser = super::duration)]
    pub keepalive_timeout: Duration,

    /// Maximum request size in bytes; 0 means 2 MiB
    #[arg(long, global = true, default_value = "0", value_parser = super::int)]
    pub max_request_bytes: i64,

    /// Maximum response size in bytes; 0 means 2 GiB
    #[arg(long, global = true, default_value = "0", value_parser = super::int)]
    pub max_recv_bytes: i64,

    /// Connect without TLS to endpoints that have no scheme
    #[arg(long, global = true, default_value = "true", action = clap::ArgAction::Set)]
    pub insecure_transport: bool,

    /// Skip server certificate verification. Use only for testing or recovery
    #[arg(long, global = true)]
    pub insecure_skip_tls_verify: bool,

    /// Client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE")]
    pub cert: Option<String>,

    /// Private key of the client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE")]
    pub key: Option<String>,

    /// CA bundle for verifying server certificates (PEM)
    #[arg(long, global = true, value_name = "FILE")]
    pub cacert: Option<String>,

    /// NAME or NAME:PASSWORD. Prompts for the password if it is omitted
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub user: String,

    /// Password for --user. Prefer the prompt: other users of this host can see arguments
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub password: String,

    /// JWT to authenticate with, instead of a user and password
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub auth_jwt_token: String,

    /// Domain to query for SRV records that list the endpoints
    #[arg(short, long, global = true, default_value = "", hide_default_value = true)]
    pub discovery_srv: String,

    /// Service name suffix for SRV discovery
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub discovery_srv_name: String,

    /// Accept SRV records that point to non-TLS endpoints
    #[arg(long, global = true, default_value = "true", action = clap::ArgAction::Set)]
    pub insecure_discovery: bool,

    /// Print the effective global options
    #[arg(long, global = true)]
    pub debug: bool,
}

impl Global {
    pub fn command_timeout(&self) -> Duration {
        self.command_timeout.unwrap_or(Duration::from_secs(5))
    }
}
