//! Validates raw values and builds a [`Config`]. Every error names the flag and what it expects.

use super::parse::Values;
use super::reader::{Reader, one_of};
use super::security::Security;
use super::{
    AuthToken, Discovery, FeatureGates, ListenUrl, LogConfig, Safeguards, UrlError,
    parse_auth_token,
};
use quorate_etcd_files::datadir::DataDir;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A usage error, such as an unknown flag or a missing value.
    #[error("{0}")]
    Syntax(String),
    #[error("invalid value {value:?} for --{flag}: {expected}")]
    Malformed {
        /// The flag's name without dashes.
        flag: &'static str,
        value: String,
        expected: &'static str,
    },
    /// Set both as a flag and as an environment variable.
    #[error(
        "conflicting environment variable {0:?} is shadowed by corresponding command-line flag \
         (either unset environment variable or disable flag)"
    )]
    Shadowed(String),
    #[error("configuration file {}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("invalid --{0}: {1}")]
    Urls(&'static str, #[source] UrlError),
    /// Conflicting values, or any other error that exits with code 1.
    #[error("{0}")]
    Invalid(String),
}

impl ConfigError {
    /// The error for a value that is not an integer.
    pub fn malformed(flag: &'static str, value: &str) -> ConfigError {
        ConfigError::Malformed { flag, value: value.to_owned(), expected: "expected an integer" }
    }

    /// 2 for a usage error, as in Go's flag package, and 1 otherwise.
    pub fn exit_code(&self) -> i32 {
        if matches!(self, ConfigError::Syntax(_)) { 2 } else { 1 }
    }
}

/// A validated configuration. `from_values` maps each flag to its field.
#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub snapshot_count: u64,
    pub snapshot_catchup_entries: u64,
    pub heartbeat: Duration,
    pub election: Duration,
    pub initial_election_tick_advance: bool,
    pub listen_peer_urls: Vec<ListenUrl>,
    pub listen_client_urls: Vec<ListenUrl>,
    pub listen_client_http_urls: Vec<ListenUrl>,
    pub listen_metrics_urls: Vec<ListenUrl>,
    pub security: Security,
    pub initial_advertise_peer_urls: Vec<ListenUrl>,
    pub advertise_client_urls: Vec<ListenUrl>,
    /// `None` stands for this member alone. As in etcd, the text is parsed only at the first start.
    pub initial_cluster: Option<String>,
    pub initial_cluster_is_new: bool,
    pub initial_cluster_token: String,
    pub wals_max: usize,
    pub quota_bytes: i64,
    pub flush_interval: Duration,
    pub flush_rows: usize,
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    pub concurrent_streams_max: u32,
    pub grpc_keepalive_min_time: Duration,
    pub grpc_keepalive_interval: Duration,
    pub grpc_keepalive_timeout: Duration,
    pub socket_reuse_port: bool,
    pub storage_engine: String,
    pub storage_layout: String,
    pub strict_reconfig_check: bool,
    pub pre_vote: bool,
    pub auto_compaction_mode: String,
    pub auto_compaction_retention: String,
    pub metrics_extensive: bool,
    pub log: LogConfig,
    pub warning_unary_request_duration: Duration,
    pub warning_apply_duration: Duration,
    pub compaction_batch_limit: usize,
    pub compaction_sleep_interval: Duration,
    pub watch_progress_notify_interval: Duration,
    pub bootstrap_defrag_threshold_bytes: u64,
    pub learners_max: usize,
    pub force_new_cluster: bool,
    pub unsafe_no_fsync: bool,
    pub feature_gates: FeatureGates,
    pub safeguards: Safeguards,
    pub discovery: Option<Discovery>,
    pub auth_token: AuthToken,
    pub bcrypt_cost: u32,
    pub auth_token_ttl: Duration,
    pub http: HttpConfig,
}

/// Settings of the HTTP endpoints. Fields are named after the flags.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    pub enable_grpc_gateway: bool,
    pub enable_v2: bool,
    pub cors: Vec<String>,
    pub host_whitelist: Vec<String>,
}

fn data_dir(read: &Reader<'_>, name: &str) -> DataDir {
    let root = read.path("data-dir").unwrap_or_else(|| PathBuf::from(format!("{name}.etcd")));
    DataDir::new(&root, read.path("wal-dir").as_deref())
}

fn check_advertised(read: &Reader<'_>) -> Result<(), ConfigError> {
    // etcd checks the syntax of each flag before it checks combinations.
    read.urls("listen-client-urls")?;
    if read.is_given("listen-client-urls") && !read.is_given("advertise-client-urls") {
        let text =
            "--advertise-client-urls is required when --listen-client-urls is set explicitly";
        return Err(ConfigError::Invalid(text.to_owned()));
    }
    Ok(())
}

fn http(read: &Reader<'_>) -> Result<HttpConfig, ConfigError> {
    Ok(HttpConfig {
        enable_grpc_gateway: read.switch("enable-grpc-gateway")?,
        enable_v2: read.switch("enable-v2")?,
        cors: read.origins("cors")?,
        host_whitelist: read.list("host-whitelist"),
    })
}

impl Config {
    /// Validates raw values and fills in the defaults that depend on other values.
    ///
    /// # Errors
    /// The first value that etcd would reject.
    pub fn from_values(values: &Values) -> Result<Config, ConfigError> {
        let read = Reader(values);
        let name = read.text("name");
        let advertise_peer = read.urls("initial-advertise-peer-urls")?;
        let data_dir = data_dir(&read, &name);
        check_advertised(&read)?;
        let (heartbeat, election) = heartbeat_and_election(&read)?;
        let progress = read.time_or("watch-progress-notify-interval", Duration::from_secs(600))?;
        let feature_gates = FeatureGates::read(&read)?;
        let defrag_megabytes: u64 = read.number("bootstrap-defrag-threshold-megabytes")?;
        let config = Config {
            data_dir: data_dir.root().to_owned(),
            wal_dir: read.path("wal-dir").map(|_| data_dir.wal()),
            snapshot_count: read.number("snapshot-count")?,
            snapshot_catchup_entries: read.number("snapshot-catchup-entries")?,
            heartbeat,
            election,
            initial_election_tick_advance: read.switch("initial-election-tick-advance")?,
            listen_peer_urls: read.listen_urls("listen-peer-urls")?,
            listen_client_urls: read.listen_urls("listen-client-urls")?,
            listen_client_http_urls: read.listen_urls("listen-client-http-urls")?,
            listen_metrics_urls: read.listen_urls("listen-metrics-urls")?,
            security: Security::read(&read)?,
            initial_advertise_peer_urls: advertise_peer,
            advertise_client_urls: read.urls("advertise-client-urls")?,
            initial_cluster: initial_cluster(&read, &name),
            initial_cluster_is_new: one_of(&read, "initial-cluster-state", ["new", "existing"])?
                == "new",
            initial_cluster_token: read.text("initial-cluster-token"),
            wals_max: read.number("max-wals")?,
            quota_bytes: quota(&read)?,
            flush_interval: read.time_or("backend-batch-interval", Duration::from_secs(1))?,
            flush_rows: read.number_or("backend-batch-limit", 10_000)?,
            txn_ops_max: read.number("max-txn-ops")?,
            request_bytes_max: read.number("max-request-bytes")?,
            concurrent_streams_max: streams_max(&read)?,
            grpc_keepalive_min_time: read.time("grpc-keepalive-min-time")?,
            grpc_keepalive_interval: read.time("grpc-keepalive-interval")?,
            grpc_keepalive_timeout: read.time("grpc-keepalive-timeout")?,
            socket_reuse_port: read.switch("socket-reuse-port")?,
            storage_engine: one_of(&read, "storage-engine", ["redb", "sled"])?,
            storage_layout: storage_layout(&read)?,
            strict_reconfig_check: read.switch("strict-reconfig-check")?,
            pre_vote: read.switch("pre-vote")?,
            auto_compaction_mode: one_of(&read, "auto-compaction-mode", ["periodic", "revision"])?,
            auto_compaction_retention: read.text("auto-compaction-retention"),
            // etcd treats any other value as basic.
            metrics_extensive: read.text("metrics") == "extensive",
            log: LogConfig::read(&read)?,
            warning_unary_request_duration: slow_request_threshold(&read)?,
            warning_apply_duration: read.time("warning-apply-duration")?,
            compaction_batch_limit: read.number_or("compaction-batch-limit", 1000)?,
            compaction_sleep_interval: read
                .time_or("compaction-sleep-interval", Duration::from_millis(10))?,
            watch_progress_notify_interval: progress.max(Duration::from_millis(100)),
            bootstrap_defrag_threshold_bytes: defrag_megabytes.saturating_mul(1 << 20),
            learners_max: read.number("max-learners")?,
            force_new_cluster: read.switch("force-new-cluster")?,
            unsafe_no_fsync: read.switch("unsafe-no-fsync")?,
            safeguards: Safeguards::read(&read, &feature_gates)?,
            discovery: Discovery::read(&read)?,
            feature_gates,
            auth_token: parse_auth_token(&read.text("auth-token"))?,
            bcrypt_cost: read.number("bcrypt-cost")?,
            auth_token_ttl: Duration::from_secs(read.number_or("auth-token-ttl", 300)? as u64),
            http: http(&read)?,
            name,
        };
        config.check_urls()?;
        Ok(config)
    }

    fn check_urls(&self) -> Result<(), ConfigError> {
        self.security.check_urls(
            &self.listen_peer_urls,
            &self.listen_client_urls,
            &self.listen_client_http_urls,
            &self.listen_metrics_urls,
        )
    }

    /// How long a write waits for its result: 5 s plus two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }

    /// The minimum lease TTL in seconds: 1.5 election timeouts, rounded up.
    pub fn lease_ttl_min(&self) -> i64 {
        let millis = self.election.as_millis() as i64 * 3 / 2;
        (millis + 999) / 1000
    }

    pub fn wal_path(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.data_dir.join("member").join("wal"))
    }

    /// The directory that holds the database and snapshots.
    pub fn state_path(&self) -> PathBuf {
        self.data_dir.join("member").join("snap")
    }
}

fn quota(read: &Reader<'_>) -> Result<i64, ConfigError> {
    let quota = read.number("quota-backend-bytes")?;
    Ok(if quota == 0 { crate::types::QUOTA_BYTES_DEFAULT } else { quota })
}

fn storage_layout(read: &Reader<'_>) -> Result<String, ConfigError> {
    let layout = one_of(read, "storage-layout", ["auto", "value-log"])?;
    if layout != "auto" && !read.text("storage-engine").eq_ignore_ascii_case("redb") {
        let text = format!("--storage-layout={layout} requires --storage-engine=redb");
        return Err(ConfigError::Invalid(text));
    }
    Ok(layout)
}

fn slow_request_threshold(read: &Reader<'_>) -> Result<Duration, ConfigError> {
    read.time_or("warning-unary-request-duration", Duration::from_millis(300))
}

/// grpc-go treats 0 as unlimited.
fn streams_max(read: &Reader<'_>) -> Result<u32, ConfigError> {
    let streams = read.number("max-concurrent-streams")?;
    Ok(if streams == 0 { u32::MAX } else { streams })
}

fn heartbeat_and_election(read: &Reader<'_>) -> Result<(Duration, Duration), ConfigError> {
    let heartbeat: u64 = read.number("heartbeat-interval")?;
    let election: u64 = read.number("election-timeout")?;
    if heartbeat == 0 || election == 0 {
        let text = "--heartbeat-interval and --election-timeout must be >0 (set in milliseconds)";
        return Err(ConfigError::Invalid(text.to_owned()));
    }
    if heartbeat.saturating_mul(5) > election {
        let text = format!(
            "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        );
        return Err(ConfigError::Invalid(text));
    }
    if election > 50_000 {
        let text = format!(
            "--election-timeout[{election}ms] is too long, and should be set less than 50000ms"
        );
        return Err(ConfigError::Invalid(text));
    }
    Ok((Duration::from_millis(heartbeat), Duration::from_millis(election)))
}

/// Sample files spell out etcd's default. etcd replaces it for a member that has another name.
fn initial_cluster(read: &Reader<'_>, name: &str) -> Option<String> {
    let text = read.text("initial-cluster");
    let is_replaced = text == "default=http://localhost:2380" && name != "default";
    (!text.is_empty() && !is_replaced).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::super::{Invocation, parse};
    use super::*;

    fn config(args: &[&str]) -> Result<Config, ConfigError> {
        match parse(args.iter().map(|s| (*s).to_owned()), [])? {
            Invocation::Serve(values, _) => Config::from_values(&values),
            other => panic!("not a serve: {other:?}"),
        }
    }

    /// The defaults are etcd's.
    #[test]
    fn defaults() {
        let config = config(&["--name", "m1"]).unwrap();
        assert_eq!(config.data_dir, PathBuf::from("m1.etcd"));
        assert_eq!(config.initial_advertise_peer_urls[0].to_string(), "http://localhost:2380");
        assert_eq!(config.initial_cluster, None);
        assert_eq!(config.request_timeout(), Duration::from_secs(7));
        assert_eq!(config.lease_ttl_min(), 2);
        assert_eq!(config.quota_bytes, 2 << 30);
    }

    #[test]
    fn a_url_without_a_host_is_accepted_with_a_warning() {
        let args = [
            "--listen-client-urls=http://:2379",
            "--listen-client-http-urls=http://:2382",
            "--listen-metrics-urls=http://:2381",
            "--listen-peer-urls=http://:2380",
            "--advertise-client-urls=http://:2379",
            "--initial-advertise-peer-urls=http://:2380",
        ];
        assert_eq!(config(&args).unwrap().listen_client_urls[0].address, ":2379");
        let parsed = parse(args.iter().map(|s| (*s).to_owned()), []).unwrap();
        let Invocation::Serve(_, warnings) = parsed else { panic!("not a serve") };
        assert_eq!(warnings.len(), args.len(), "{warnings:?}");
    }

    /// Conflicting values are rejected with etcd's messages.
    #[test]
    fn conflicting_values_are_rejected() {
        for (args, text) in [
            (vec!["--heartbeat-interval=300"], "at least as 5 times"),
            (
                vec!["--listen-client-urls=http://127.0.0.1:1"],
                "--advertise-client-urls is required",
            ),
            (vec!["--initial-cluster-state=old"], "new or existing"),
            (vec!["--listen-peer-urls=http://example.com:1"], "expected IP in URL for binding"),
            (vec!["--snapshot-count=x"], "unsigned integer"),
        ] {
            let error = config(&args).unwrap_err().to_string();
            assert!(error.contains(text), "{args:?}: {error}");
        }
    }
}
