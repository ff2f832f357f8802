//! The connection flags of every command. Each source of settings is read into the same type, so that they can be merged.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::{Arg, Args, Command, FromArgMatches};
use quorate_input::{secret_in_variable, split_list, split_login, tidy};

pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// The heading of these flags in the help.
pub const HEADING: &str = "Connection";

const SECRETS: [&str; 2] = ["password", "auth-jwt-token"];

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionFlags {
    #[command(flatten)]
    pub etcdctl: EtcdctlFlags,
    #[command(flatten)]
    pub own: OwnFlags,
}

/// Those that etcdctl has.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
#[command(next_help_heading = HEADING)]
pub struct EtcdctlFlags {
    /// Client URLs, comma-separated [default: the cluster of this host]
    #[arg(long, global = true, value_delimiter = ',', value_name = "URLS")]
    pub endpoints: Vec<String>,
    /// CA bundle (PEM) that verifies the servers
    #[arg(long, global = true, value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// User name. Backups need the root role
    #[arg(long, global = true, value_name = "NAME")]
    pub user: Option<Secret>,
    /// Password for --user, in ctl and doctor. Other users of this host can see arguments
    #[arg(long, global = true)]
    pub password: Option<Secret>,
    /// JWT in place of a user and password, in ctl and doctor
    #[arg(long, global = true, value_name = "TOKEN")]
    pub auth_jwt_token: Option<Secret>,
    /// Timeout of each connection attempt [default: 2s; 3s for backups and recovery]
    #[arg(long, global = true, value_name = "DURATION", value_parser = positive)]
    pub dial_timeout: Option<Duration>,
    /// Timeout of a short request [default: 5s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = positive)]
    pub command_timeout: Option<Duration>,
    /// Interval between keepalive pings, at least 10s
    #[arg(long, global = true, value_name = "DURATION", value_parser = quorate_input::duration)]
    pub keepalive_time: Option<Duration>,
    /// Timeout of a keepalive ping [default: 6s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = positive)]
    pub keepalive_timeout: Option<Duration>,
    /// Maximum request size [default: 2 MiB]
    #[arg(long, global = true, value_name = "BYTES", value_parser = integer)]
    pub max_request_bytes: Option<i64>,
    /// Maximum response size [default: 2 GiB]
    #[arg(long, global = true, value_name = "BYTES", value_parser = integer)]
    pub max_recv_bytes: Option<i64>,
    /// Connect without TLS to endpoints that have no scheme [default: true]
    #[arg(long, global = true, value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_transport: Option<bool>,
    /// Do not verify the servers' certificates. Use only for testing or recovery
    #[arg(long, global = true, value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_skip_tls_verify: Option<bool>,
    /// Domain whose SRV records list the endpoints
    #[arg(long, short, global = true, value_name = "DOMAIN")]
    pub discovery_srv: Option<String>,
    /// Suffix of the service name for --discovery-srv
    #[arg(long, global = true, value_name = "NAME")]
    pub discovery_srv_name: Option<String>,
    /// Accept SRV records of endpoints without TLS [default: true]
    #[arg(long, global = true, value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_discovery: Option<bool>,
}

/// Those that etcdctl lacks.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
#[command(next_help_heading = HEADING)]
pub struct OwnFlags {
    /// Use the cluster with this name in ~/.config/quorate/dashboard.yaml
    #[arg(long, global = true, value_name = "NAME")]
    pub profile: Option<String>,
    /// Use this host's member, whatever else is set or listens on the default endpoint
    #[arg(long, global = true, value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub local: Option<bool>,
    /// File whose first line is the password
    #[arg(long, global = true, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// URLs of the members' /metrics, comma-separated, if their client ports do not serve it
    #[arg(long, global = true, value_delimiter = ',', value_name = "URLS")]
    pub metrics_urls: Vec<String>,
}

/// A value that `Debug` hides. `--user` is one, because it may be `NAME:PASSWORD`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl FromStr for Secret {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("***")
    }
}

fn positive(text: &str) -> Result<Duration, String> {
    match quorate_input::duration(text) {
        Ok(duration) if duration.is_zero() => Err("must be more than 0".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

fn integer(text: &str) -> Result<i64, &'static str> {
    quorate_input::parse_int(text).map_err(|_| "expected a number")
}

fn boolean(text: &str) -> Result<bool, &'static str> {
    quorate_input::parse_bool(text).ok_or("expected true or false")
}

impl ConnectionFlags {
    /// Unlike `flatten`, this leaves the command's description and headings alone.
    pub fn add_to(command: Command) -> Command {
        command.args(Self::definition().get_arguments().cloned())
    }

    fn definition() -> Command {
        Self::augment_args(Command::new("connection").no_binary_name(true))
    }

    /// The flags that a variable or a config file can set too.
    pub fn setting_names() -> Vec<String> {
        let definition = Self::definition();
        let settings = definition.get_arguments().filter(|arg| is_setting(arg));
        settings.filter_map(Arg::get_long).map(str::to_owned).collect()
    }

    /// The flags that a file may hold, and that `setup` saves.
    pub fn saved_names() -> Vec<String> {
        let mut names = Self::setting_names();
        names.retain(|name| !SECRETS.contains(&name.as_str()));
        names
    }

    /// Reads variables or a file. `value_of` takes a flag's name. An invalid value is left out.
    pub fn from_settings(value_of: impl Fn(&str) -> Option<String>) -> Self {
        let definition = Self::definition();
        let mut flags = Self::default();
        for arg in definition.get_arguments().filter(|arg| is_setting(arg)) {
            let Some(flag) = arg.get_long() else { continue };
            let Some(raw) = value_of(flag) else { continue };
            // Quotes and spaces may be part of a password.
            let is_secret =
                arg.get_id() == "password" || (arg.get_id() == "user" && raw.contains(':'));
            let value = match arg.get_value_delimiter() {
                Some(_) => Vec::from_iter(split_list(&raw)).join(","),
                None if is_secret => secret_in_variable(&raw).to_owned(),
                None => tidy(&raw).value.to_owned(),
            };
            if value.is_empty() {
                continue;
            }
            let matches = definition.clone().try_get_matches_from([format!("--{flag}={value}")]);
            _ = matches.and_then(|matches| flags.update_from_arg_matches(&matches));
        }
        flags
    }

    /// The names and values that another command, or the service, needs to connect in the same way. None is a secret.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let Self { etcdctl: flags, own } = self;
        let path = |path: &Option<PathBuf>| {
            let absolute = std::path::absolute(path.as_ref()?).ok()?;
            Some(absolute.display().to_string())
        };
        let duration = |duration: Option<Duration>| {
            let duration = jiff::SignedDuration::try_from(duration?).ok()?;
            Some(format!("{duration:#}").replace(' ', ""))
        };
        let endpoints = self.endpoints();
        let all = [
            ("endpoints", (!endpoints.is_empty()).then(|| endpoints.join(","))),
            ("cacert", path(&flags.cacert)),
            ("cert", path(&flags.cert)),
            ("key", path(&flags.key)),
            ("user", self.user_name().map(str::to_owned)),
            ("password-file", path(&own.password_file)),
            ("dial-timeout", duration(flags.dial_timeout)),
            ("command-timeout", duration(flags.command_timeout)),
            ("keepalive-time", duration(flags.keepalive_time)),
            ("keepalive-timeout", duration(flags.keepalive_timeout)),
            ("max-request-bytes", flags.max_request_bytes.map(|it| it.to_string())),
            ("max-recv-bytes", flags.max_recv_bytes.map(|it| it.to_string())),
            ("insecure-transport", flags.insecure_transport.map(|it| it.to_string())),
            ("insecure-skip-tls-verify", flags.insecure_skip_tls_verify.map(|it| it.to_string())),
            ("discovery-srv", flags.discovery_srv.clone()),
            ("discovery-srv-name", flags.discovery_srv_name.clone()),
            ("insecure-discovery", flags.insecure_discovery.map(|it| it.to_string())),
            ("local", own.local.map(|it| it.to_string())),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    pub fn endpoints(&self) -> Vec<String> {
        let items = self.etcdctl.endpoints.iter().flat_map(|list| split_list(list));
        items.map(str::to_owned).collect()
    }

    pub fn discovery_domain(&self) -> Option<&str> {
        self.etcdctl.discovery_srv.as_deref().filter(|domain| !domain.is_empty())
    }

    pub fn is_local(&self) -> bool {
        self.own.local == Some(true)
    }

    /// Whether these settings say which cluster to use.
    pub fn names_cluster(&self) -> bool {
        !self.etcdctl.endpoints.is_empty() || self.discovery_domain().is_some() || self.is_local()
    }

    pub fn user_name(&self) -> Option<&str> {
        let Secret(user) = self.etcdctl.user.as_ref()?;
        Some(split_login(user, "").0).filter(|name| !name.is_empty())
    }

    /// Whether a password or a token is among the values.
    pub fn has_secret(&self) -> bool {
        let EtcdctlFlags { user, password, auth_jwt_token, .. } = &self.etcdctl;
        password.is_some()
            || auth_jwt_token.is_some()
            || user.as_ref().is_some_and(|Secret(user)| user.contains(':'))
    }

    pub(super) fn has_password(&self) -> bool {
        self.etcdctl.password.is_some() || self.own.password_file.is_some()
    }

    pub fn lacks_password(&self) -> bool {
        let password = self.etcdctl.password.as_ref().map_or("", |Secret(password)| password);
        let is_missing =
            |Secret(login): &Secret| !login.is_empty() && split_login(login, password).1.is_none();
        self.etcdctl.user.as_ref().is_some_and(is_missing)
            && self.own.password_file.is_none()
            && self.etcdctl.auth_jwt_token.is_none()
    }
}

fn is_setting(arg: &Arg) -> bool {
    arg.get_id() != "profile"
}
