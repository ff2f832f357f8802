//! Command-line flags and environment variables, named like etcdctl's. Produces settings without connecting.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{CommandFactory, Parser, ValueEnum};
use clap_complete::Shell;
use quorate_client::{Config, Credentials, Tls};
use quorate_cluster::findings::Thresholds;
use quorate_input::{secret_in_file, split_login};

use crate::etcdctl_flags::EtcdctlFlags;
use crate::file_config::Profile;
use crate::style::ThemeName;

/// Generous, since a local Status request takes about a millisecond.
const TIMEOUT_DEFAULT: &str = "2s";

#[derive(Debug, Clone, Parser)]
#[command(
    name = "quorate-tui",
    version = quorate_version::FULL,
    about = "Dashboard for Quorate and etcd clusters",
    long_about = "Live dashboard for a Quorate or etcd (3.4 to 3.7) cluster. Shows member health, replication lag, \
                  space usage and latency, and reports each problem with evidence and advice.\n\n\
                  The dashboard starts read-only. --write enables actions; each one is shown as a plan that you \
                  confirm. The other members are discovered from the endpoints you pass. The dashboard stays \
                  responsive while members are down. Press ? for the key bindings.",
    after_help = "Examples:\n  \
                  sudo quorate                   # on a member's host: find it and its certificates\n  \
                  quorate --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n  \
                  quorate --endpoints https://db1:2379 --cacert ca.pem --cert me.pem --key me-key.pem\n  \
                  quorate --open snapshot.db     # browse the keys in a file\n  \
                  quorate --once                 # print the status as text, for a ticket\n  \
                  quorate --output json | jq .findings\n  \
                  quorate --check                # one line and an exit code, for monitoring\n\n\
                  Exit codes: 0 success, 1 no endpoint responded or the dashboard failed,\n\
                  2 invalid arguments, 128 + N after signal N.\n\
                  With --check: 0 healthy, 1 warning, 2 critical, 3 unknown.\n\n\
                  Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)"
)]
pub struct Flags {
    /// Comma-separated client endpoints. The other members are discovered from them. If the default fails, the member
    /// installed on this host is used.
    #[arg(
        long,
        env = "ETCDCTL_ENDPOINTS",
        default_value = "127.0.0.1:2379",
        value_delimiter = ','
    )]
    pub endpoints: Vec<String>,

    /// Verify server certificates with this CA bundle.
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,

    /// Authenticate with this client certificate.
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", requires = "key")]
    pub cert: Option<PathBuf>,

    /// Private key of the client certificate.
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,

    /// Skip server certificate verification. Insecure: for testing only.
    #[arg(long, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY")]
    pub insecure_skip_tls_verify: bool,

    /// User name. The password comes from --password-file or ETCDCTL_PASSWORD, never from the command line.
    #[arg(long, env = "ETCDCTL_USER", value_name = "NAME", hide_env_values = true)]
    pub user: Option<String>,

    /// File whose first line is the password.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// Comma-separated URLs that serve the members' /metrics, if their client ports do not (k3s, RKE2).
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    pub metrics_urls: Vec<String>,

    /// The members' --heartbeat-interval in milliseconds, used as a latency threshold [default: 100].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    pub heartbeat_interval: Option<u64>,

    /// The members' --election-timeout in milliseconds, used as a latency threshold [default: 1000].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    pub election_timeout: Option<u64>,

    /// Connect to the cluster with this name in the config file.
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,

    /// Config file [default: ~/.config/quorate/dashboard.yaml].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Polling interval.
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration)]
    pub refresh: Duration,

    /// Timeout of each request. A member that takes longer counts as not responding.
    #[arg(long, default_value = TIMEOUT_DEFAULT, value_name = "DURATION", value_parser = duration)]
    pub timeout: Duration,

    /// Record the session to a new file, for --replay.
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,

    /// Stop recording at this file size. The dashboard keeps running.
    #[arg(long, value_name = "MIB", default_value_t = 500)]
    pub record_limit: u64,

    /// Follow this file and show its last line above the key hints, for demos and drills.
    #[arg(long, value_name = "FILE")]
    pub notes: Option<PathBuf>,

    /// Replay a recording instead of connecting to a cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["record", "profile", "write"])]
    pub replay: Option<PathBuf>,

    /// Browse a snapshot file or a stopped member's data directory, read-only and without a cluster.
    #[arg(long, value_name = "SNAPSHOT", conflicts_with_all = ["replay", "record", "profile", "write", "once", "check", "output", "notes"])]
    pub open: Option<PathBuf>,

    /// Start the replay at this time, for example 03:12:07.
    #[arg(long, value_name = "TIME", requires = "replay")]
    pub at: Option<String>,

    /// Print the cluster status once as text and exit.
    #[arg(long, conflicts_with = "output")]
    pub once: bool,

    /// Print one status line and exit with 0 (healthy), 1 (warning), 2 (critical) or 3 (unknown).
    #[arg(long, conflicts_with_all = ["once", "output"])]
    pub check: bool,

    /// Start in write mode, which allows actions. Otherwise type `:write` in the dashboard.
    #[arg(long)]
    pub write: bool,

    /// The Kubernetes API server's EncryptionConfiguration, to show objects that are encrypted at rest.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,

    /// Colour theme: neutral, dark, light or plain [default: dark or light as the terminal or COLORFGBG reports, else neutral].
    #[arg(long, value_name = "NAME", value_parser = theme)]
    pub theme: Option<ThemeName>,

    /// Print the cluster status once in this format and exit.
    #[arg(long, short = 'w', visible_alias = "write-out", value_name = "FORMAT")]
    pub output: Option<Output>,

    /// Use only ASCII characters, even if the locale supports UTF-8.
    #[arg(long)]
    pub ascii: bool,

    /// Disable colour, like the NO_COLOR environment variable.
    #[arg(long)]
    pub no_color: bool,

    /// Write the man page and shell completions to a directory and exit. Used for packaging.
    #[arg(long, hide = true, value_name = "DIR")]
    pub generate: Option<PathBuf>,

    #[command(flatten)]
    pub etcdctl: EtcdctlFlags,
}

/// The formats of `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// One JSON object.
    Json,
    /// The overview screen as text, like `--once`.
    Text,
    /// The members as a table.
    Table,
    /// The members as comma-separated values.
    Csv,
}

/// Invalid flags. Each message says what to do instead.
#[derive(Debug, thiserror::Error)]
pub enum FlagError {
    /// A password on the command line is visible to every user of the host.
    #[error(
        "--user must not contain a password. Pass only the name, and use --password-file or ETCDCTL_PASSWORD."
    )]
    PasswordInArguments,
    #[error(
        "other users of this host can see secrets on the command line. Use --password-file, ETCDCTL_PASSWORD or ETCDCTL_AUTH_JWT_TOKEN."
    )]
    SecretInArguments,
    /// A user without a password.
    #[error("no password for --user {0}. Use --password-file or set ETCDCTL_PASSWORD.")]
    PasswordMissing(String),
    /// The file cannot be read.
    #[error("cannot read the password file {path}: {source}. Check the path and its permissions.")]
    PasswordFile { path: PathBuf, source: std::io::Error },
}

/// Writes `man/` and `completions/` into a directory.
pub fn generate(dir: &Path) -> std::io::Result<()> {
    let (man, completions) = (dir.join("man"), dir.join("completions"));
    std::fs::create_dir_all(&man)?;
    std::fs::create_dir_all(&completions)?;
    // Another build may generate the pages, so they do not name the commit.
    let definition = Flags::command().version(quorate_version::RELEASE);
    clap_mangen::generate_to(definition.clone(), &man)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut definition.clone(), "quorate-tui", &completions)?;
    }
    Ok(())
}

impl Flags {
    /// Fills in the profile's value for every flag that was not given on the command line.
    pub fn apply_profile(&mut self, profile: &Profile, is_typed: impl Fn(&str) -> bool) {
        fn take<T: Clone>(flag: &mut Option<T>, value: &Option<T>, is_typed: bool) {
            if !is_typed {
                flag.clone_from(value);
            }
        }
        if !is_typed("endpoints") {
            self.endpoints.clone_from(&profile.endpoints);
        }
        if !is_typed("metrics_urls") {
            self.metrics_urls.clone_from(&profile.metrics_urls);
        }
        if !is_typed("insecure_skip_tls_verify") {
            self.insecure_skip_tls_verify = profile.insecure_skip_tls_verify;
        }
        take(&mut self.cacert, &profile.cacert, is_typed("cacert"));
        take(&mut self.cert, &profile.cert, is_typed("cert"));
        take(&mut self.key, &profile.key, is_typed("key"));
        take(&mut self.user, &profile.user, is_typed("user"));
        take(&mut self.password_file, &profile.password_file, is_typed("password_file"));
        self.heartbeat_interval =
            self.heartbeat_interval.or(profile.heartbeat_interval.map(Into::into));
        self.election_timeout = self.election_timeout.or(profile.election_timeout.map(Into::into));
    }

    /// The rules' thresholds for the members' Raft timeouts.
    pub fn thresholds(&self) -> Thresholds {
        let [heartbeat, election] = [self.heartbeat_interval, self.election_timeout]
            .map(|ms| ms.map(Duration::from_millis));
        Thresholds::for_timeouts(heartbeat, election)
    }

    /// Builds the connection config. `password` comes from the environment, and `is_user_from_arguments` says whether
    /// `--user` was on the command line.
    pub fn config(
        &self,
        password: Option<String>,
        is_user_from_arguments: bool,
    ) -> Result<Config, FlagError> {
        if self.etcdctl.password.is_some() {
            return Err(FlagError::SecretInArguments);
        }
        let endpoints =
            self.endpoints.iter().map(|e| e.trim().to_owned()).filter(|e| !e.is_empty());
        let wants_tls =
            self.cacert.is_some() || self.cert.is_some() || self.insecure_skip_tls_verify;
        Ok(self.etcdctl.apply(Config {
            tls: wants_tls.then(|| Tls {
                ca: self.cacert.clone(),
                cert: self.cert.clone(),
                key: self.key.clone(),
                server_name: None,
                skip_verify: self.insecure_skip_tls_verify,
            }),
            credentials: self.credentials(password, is_user_from_arguments)?,
            ..Config::new(endpoints)
        }))
    }

    fn credentials(
        &self,
        password: Option<String>,
        is_user_from_arguments: bool,
    ) -> Result<Option<Credentials>, FlagError> {
        let Some(user) = &self.user else { return Ok(None) };
        let from_file = self.password_file.as_deref().map(read_password).transpose()?;
        // Unlike in etcdctl, ETCDCTL_USER=name:password takes precedence over a separate password.
        let (user, joined) = split_login(user, "");
        if joined.is_some() && is_user_from_arguments {
            return Err(FlagError::PasswordInArguments);
        }
        let password = joined.map(str::to_owned).or(from_file).or(password);
        let password = password.ok_or_else(|| FlagError::PasswordMissing(user.to_owned()))?;
        Ok(Some(Credentials::Password { user: user.to_owned(), password }))
    }
}

fn read_password(path: &Path) -> Result<String, FlagError> {
    std::fs::read(path)
        .and_then(|bytes| secret_in_file(&bytes).map_err(std::io::Error::other))
        .map_err(|source| FlagError::PasswordFile { path: path.to_owned(), source })
}

fn theme(text: &str) -> Result<ThemeName, &'static str> {
    ThemeName::of(&text.to_lowercase()).ok_or(ThemeName::CHOICES)
}

/// The minimum is 100 ms, so a typo cannot overload the cluster.
fn duration(text: &str) -> Result<Duration, String> {
    let duration = quorate_input::duration(text).map_err(|error| error.to_string())?;
    if duration < Duration::from_millis(100) {
        return Err("must be at least 100 ms, to avoid overloading the members.".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(line: &str) -> Flags {
        Flags::try_parse_from(line.split(' ')).unwrap()
    }

    /// Valid durations are parsed, and invalid ones are rejected with advice.
    #[test]
    fn durations() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert!(duration("1ms").unwrap_err().contains("100 ms"));
        assert!(duration("3 parsecs").unwrap_err().contains("such as 500ms"));
    }

    /// A password on the command line is rejected. One from the environment is accepted, as etcdctl does.
    #[test]
    fn passwords_never_come_from_arguments() {
        let typed = flags("quorate --user root:secret");
        assert!(matches!(typed.config(None, true), Err(FlagError::PasswordInArguments)));
        let config = typed.config(None, false).unwrap();
        let expected = Credentials::Password { user: "root".into(), password: "secret".into() };
        assert_eq!(config.credentials, Some(expected));
        let error = flags("quorate --user root").config(None, true).unwrap_err();
        assert!(error.to_string().contains("--password-file"));
    }

    /// Endpoints are a list, and any TLS file enables TLS.
    #[test]
    fn endpoints_and_tls() {
        let config = flags("quorate --endpoints a:1,b:2 --cacert ca.pem").config(None, false);
        let config = config.unwrap();
        assert_eq!(config.endpoints, ["a:1", "b:2"]);
        assert!(config.tls.is_some());
    }

    #[test]
    fn etcdctls_flags_reach_the_client() {
        let line = "quorate --dial-timeout=1m30s --command-timeout 20s --keepalive-time=30s \
                    --max-recv-bytes=9 --insecure-transport=false --debug --hex";
        let config = flags(line).config(None, false).unwrap();
        let timeouts =
            [Some(config.dial_timeout), config.request_timeout, Some(config.keepalive_time)];
        assert_eq!(timeouts, [90, 20, 30].map(|seconds| Some(Duration::from_secs(seconds))));
        assert!(config.tls.is_some() && config.receive_limit_bytes == 9);
        let error = flags("quorate --password=secret").config(None, false).unwrap_err();
        assert!(matches!(error, FlagError::SecretInArguments));
    }

    #[test]
    fn flags_are_consistent() {
        Flags::command().debug_assert();
    }
}
