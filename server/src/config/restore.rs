//! The command line of `quorate-server restore FILE`.

use super::parse::{Invocation, arg_with_value, one_line};
use super::{ConfigError, Kind};
use clap::{Arg, Command};
use quorate_input::{parse_bool, parse_uint};

/// Arguments of `quorate-server restore FILE`. They match `etcdutl snapshot restore`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreArgs {
    /// Snapshot file.
    pub file: String,
    /// `--data-dir`; defaults to `<name>.etcd`.
    pub data_dir: Option<String>,
    /// `--wal-dir`.
    pub wal_dir: Option<String>,
    /// `--name`.
    pub name: String,
    /// `--initial-cluster`.
    pub initial_cluster: String,
    /// `--initial-cluster-token`.
    pub token: String,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: String,
    /// `--skip-hash-check`.
    pub skip_hash_check: bool,
    /// `--bump-revision`.
    pub bump_revision: u64,
    /// `--mark-compacted`.
    pub mark_compacted: bool,
    /// `--for-etcd`: the etcd release that will run on the directory.
    pub for_etcd: Option<String>,
}

/// Parses the arguments of the `restore` subcommand.
///
/// # Errors
/// An unknown flag, or no file.
pub(super) fn parse(args: Vec<String>) -> Result<Invocation, ConfigError> {
    let text = |name: &'static str, default: &'static str, help: &'static str| {
        let arg = Arg::new(name).long(name).num_args(1).help(help);
        if default.is_empty() { arg } else { arg.default_value(default) }
    };
    let switch = |name: &'static str, help: &'static str| {
        arg_with_value(name, Kind::Switch).default_value("false").help(help)
    };
    let peers = "http://localhost:2380";
    let command = Command::new("quorate-server restore")
        .about("Create a data directory from a snapshot file. The flags are the same as for `etcdutl snapshot restore`")
        .bin_name("quorate-server restore")
        .after_help("Example:\n  quorate-server restore snapshot.db --data-dir /var/lib/quorate/restored")
        .args_override_self(true)
        .arg(Arg::new("file").required(true).help("Snapshot file"))
        .arg(text("data-dir", "", "Data directory to create. If empty, NAME.etcd is used"))
        .arg(text("wal-dir", "", "Dedicated directory for the write-ahead log (WAL)"))
        .arg(text("name", "default", "Name of the member"))
        .arg(text("initial-cluster", "default=http://localhost:2380", "All members, as comma-separated name=url pairs"))
        .arg(text("initial-cluster-token", "etcd-cluster", "Cluster token. Use a new one for each restored cluster, and the same on all its members"))
        .arg(text("initial-advertise-peer-urls", peers, "Peer URLs of this member"))
        .arg(text("initial-memory-map-size", "0", "Ignored; accepted for compatibility with etcdutl"))
        .arg(switch("skip-hash-check", "Skip the snapshot's integrity check"))
        .arg(text("bump-revision", "0", "Increase the revision by this amount. Requires --mark-compacted"))
        .arg(switch("mark-compacted", "Mark the new revision as compacted, which cancels older watches. Required with --bump-revision"))
        .arg(text("for-etcd", "", "Create the directory for this etcd release: 3.4, 3.5, 3.6 or 3.7"));
    let matches = match command.try_get_matches_from(args) {
        Ok(matches) => matches,
        Err(error) if !error.use_stderr() => return Ok(Invocation::Print(error.to_string(), 0)),
        Err(error) => {
            let message = one_line(&error.to_string(), "quorate-server restore");
            return Err(ConfigError::Syntax(message));
        }
    };
    let get = |name: &str| matches.get_one::<String>(name).cloned();
    let bump = get("bump-revision").unwrap_or_default();
    let bump_revision =
        parse_uint(&bump).map_err(|_| ConfigError::malformed("bump-revision", &bump))?;
    let is_set = |flag: &'static str| {
        let (value, expected) = (get(flag).unwrap_or_default(), "expected true or false");
        parse_bool(&value).ok_or(ConfigError::Malformed { flag, value, expected })
    };
    Ok(Invocation::Restore(RestoreArgs {
        file: get("file").unwrap_or_default(),
        data_dir: get("data-dir"),
        wal_dir: get("wal-dir"),
        name: get("name").unwrap_or_default().trim().to_owned(),
        initial_cluster: get("initial-cluster").unwrap_or_default(),
        token: get("initial-cluster-token").unwrap_or_default(),
        peer_urls: get("initial-advertise-peer-urls").unwrap_or_default(),
        skip_hash_check: is_set("skip-hash-check")?,
        bump_revision,
        mark_compacted: is_set("mark-compacted")?,
        for_etcd: get("for-etcd"),
    }))
}
