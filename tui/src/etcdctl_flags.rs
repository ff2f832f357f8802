//! The rest of etcdctl's global flags, so that a command line written for etcdctl also works with the dashboard.

use std::time::Duration;

use clap::{ArgAction, Args};
use quorate_client::{Config, Credentials, Tls};
use quorate_cluster::connection::etcdctl_variable;

/// Like etcdctl, the dashboard ignores a variable whose value is invalid.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Other etcdctl options")]
pub struct EtcdctlFlags {
    /// Timeout for establishing a connection [env: ETCDCTL_DIAL_TIMEOUT] [default: 2s].
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    dial_timeout: Option<Duration>,

    /// Timeout of a key query or another short request [env: ETCDCTL_COMMAND_TIMEOUT] [default: 5s].
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    command_timeout: Option<Duration>,

    /// Interval between keepalive pings [env: ETCDCTL_KEEPALIVE_TIME] [default: 10s].
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    keepalive_time: Option<Duration>,

    /// Timeout for a keepalive ping [env: ETCDCTL_KEEPALIVE_TIMEOUT] [default: 6s].
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    keepalive_timeout: Option<Duration>,

    /// Maximum request size; 0 means 2 MiB.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    max_request_bytes: usize,

    /// Maximum response size; 0 means 2 GiB.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    max_recv_bytes: usize,

    /// Connect without TLS to endpoints that have no scheme.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true")]
    insecure_transport: bool,

    /// Domain to query for SRV records that list the endpoints.
    #[arg(long, short = 'd', value_name = "DOMAIN")]
    pub discovery_srv: Option<String>,

    /// Service name suffix for --discovery-srv.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    pub discovery_srv_name: String,

    /// Accept SRV records that point to endpoints without TLS.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true")]
    pub insecure_discovery: bool,

    /// Parsed only so that the error can say how to pass the secret instead.
    #[arg(long, hide = true, alias = "auth-jwt-token")]
    pub password: Option<String>,

    /// These change only etcdctl's output.
    #[arg(long, hide = true, alias = "debug", action = ArgAction::Count)]
    hex: u8,
}

impl EtcdctlFlags {
    pub fn apply(&self, config: Config) -> Config {
        let given = |flag: Option<Duration>, variable| {
            flag.or_else(|| go_duration(&etcdctl_variable(variable)?).ok())
        };
        let limit = |bytes, default| if bytes == 0 { default } else { bytes };
        let token = || etcdctl_variable("AUTH_JWT_TOKEN").map(Credentials::Token);
        Config {
            dial_timeout: given(self.dial_timeout, "DIAL_TIMEOUT").unwrap_or(config.dial_timeout),
            request_timeout: given(self.command_timeout, "COMMAND_TIMEOUT")
                .or(config.request_timeout),
            keepalive_time: given(self.keepalive_time, "KEEPALIVE_TIME")
                .unwrap_or(config.keepalive_time),
            keepalive_timeout: given(self.keepalive_timeout, "KEEPALIVE_TIMEOUT")
                .unwrap_or(config.keepalive_timeout),
            send_limit_bytes: limit(self.max_request_bytes, config.send_limit_bytes),
            receive_limit_bytes: limit(self.max_recv_bytes, config.receive_limit_bytes),
            tls: config.tls.or_else(|| (!self.insecure_transport).then(Tls::default)),
            credentials: config.credentials.or_else(token),
            ..config
        }
    }

    /// The longer of the two timeouts on the command line. An operator who raises them has a slow link.
    pub fn longest_timeout(&self) -> Option<Duration> {
        self.dial_timeout.max(self.command_timeout)
    }
}

fn go_duration(text: &str) -> Result<Duration, &'static str> {
    let nanos =
        quorate_input::parse_duration(text).ok().and_then(|nanos| u64::try_from(nanos).ok());
    let positive = nanos.filter(|nanos| *nanos > 0).map(Duration::from_nanos);
    positive.ok_or("not a positive duration. Examples: 500ms, 5s, 1m30s.")
}
