//! Restore drill: makes the restore that an operator would make, into a temporary directory. It starts a real server
//! with the cluster's quota, compares the data, and writes a key.

use std::path::{Path, PathBuf};
use std::time::Instant;

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_client::proto::etcdserverpb::{AlarmType, PutRequest};
use quorate_client::{Client, ClientError, Credentials};
use quorate_etcd_files::datadir::InitialUrls;
use quorate_host::installation::{DRILL_SERVER_DIR, Server};
use serde::Serialize;

use super::live_comparison::compare_with_cluster;
use crate::backup::hash_at;
use crate::backup::import::ExternalSnapshot;
use crate::catalogue::Catalogue;
use crate::catalogue::notes::PassedDrill;
use crate::error::{BackupError, Result};
use crate::format::manifest::Manifest;
use crate::format::timeline_name::cluster_of;
use crate::resolve::{Materialized, Purpose, Request, materialize, resolve};
use crate::restore::data_dir::{Target, restore, token_for};
use crate::restore::loopback_server::{
    LoopbackOptions, LoopbackServer, find_program, is_auth_error,
};
use crate::snapshot::SnapshotContent;
use crate::store::SnapshotStore;
use crate::system::space::{Job, Sizes, while_free};

pub const SERVERS: [&str; 2] = ["quorate-server", "etcd"];
const NAME: &str = "drill";
/// Only used to derive the IDs. The server listens on no port.
const PEER_URL: &str = "http://127.0.0.1:2380";
/// Written to the temporary server only.
const TEST_KEY: &str = "quorate-drill";
const NEEDS_ROOT: &str =
    "auth is enabled in this backup: pass --user root to compare HashKV and test a write";

pub struct Drill<'a> {
    pub binary: &'a Path,
    /// Needed if auth is enabled in the backup.
    pub credentials: Option<Credentials>,
    /// The live cluster. It is only read.
    pub cluster: Option<&'a Client>,
    /// For the commands in the report's warnings.
    pub place: &'a Place,
}

#[derive(Clone, Debug, Serialize)]
pub struct DrillReport {
    /// The ID of the base backup, or the path of the snapshot file.
    pub id: String,
    #[serde(skip)]
    pub timeline: String,
    pub server_version: String,
    /// Revision the server came up with.
    pub revision: i64,
    /// The revisions after this one came from deltas.
    pub backup_revision: i64,
    pub as_of: Timestamp,
    /// HashKV as the server computed it. `None` if the compact revision differs, or the request was denied.
    pub hash_kv: Option<u32>,
    /// False if the write was denied. JSON reports that in `warnings`.
    #[serde(skip)]
    pub has_written: bool,
    /// The quota that the server ran with. `None` for its default.
    pub quota_bytes: Option<u64>,
    /// Why the data was not compared with the live cluster. `None` if it is equal.
    pub not_compared: Option<String>,
    /// The cluster had keys of the v2 API, which the restored data lacks.
    pub lacks_v2_keys: bool,
    pub warnings: Vec<String>,
    /// Seconds from the start of the download until the server was ready.
    pub seconds: f64,
}

/// The server for a drill without `--server-binary`: the one that the backup is from, or else the other one.
pub fn default_server(backup: Option<&Manifest>) -> Option<PathBuf> {
    let version = backup.map_or("", |backup| &backup.source.server_version);
    let find = |name: &str| {
        let copy = Path::new(DRILL_SERVER_DIR).join(name);
        if copy.is_file() && can_open(&version_text(&copy), version) {
            return Some(copy);
        }
        find_program(Path::new(name)).ok()
    };
    choose_server(backup.map_or(Server::Unknown, Manifest::server), find)
}

/// Empty if the server does not run.
fn version_text(server: &Path) -> String {
    let output = std::process::Command::new(server).arg("--version").output();
    String::from_utf8_lossy(&output.map(|output| output.stdout).unwrap_or_default()).into_owned()
}

/// A pod's copy stays as it is when the cluster is upgraded, and etcd cannot open a later release's data.
fn can_open(version_text: &str, data_version: &str) -> bool {
    let own = version_text.strip_prefix("etcd Version: ").and_then(minor_release);
    own.is_some() && own >= minor_release(data_version)
}

fn minor_release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

/// `find` looks for a program by its name.
pub fn choose_server(wanted: Server, find: impl Fn(&str) -> Option<PathBuf>) -> Option<PathBuf> {
    let found = Vec::from_iter(SERVERS.into_iter().filter_map(find));
    // `etcd` may be a link to Quorate's server.
    let is_etcd = |file: &&PathBuf| file.canonicalize().is_ok_and(|it| !it.ends_with(SERVERS[0]));
    let etcd = found.iter().filter(|file| file.ends_with(SERVERS[1])).find(is_etcd);
    etcd.filter(|_| wanted == Server::Etcd).or(found.first()).cloned()
}

impl DrillReport {
    /// Notes the drill in the store, for `status` and `check`.
    pub async fn record(
        &self,
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
    ) -> Result<PassedDrill> {
        let passed = PassedDrill { id: self.id.clone(), at: Timestamp::now() };
        let mut notes = catalogue.fresh_notes(store, &self.timeline).await;
        let previous = notes.proved.replace(passed.clone());
        notes.remember_drills(catalogue.passed_drills(&self.timeline).into_iter().chain(previous));
        notes.drill_fails = None;
        notes.write(store, &self.timeline).await.map(|()| passed)
    }
}

impl Drill<'_> {
    /// Runs in the request's directory, which the caller removes.
    pub async fn run(&self, request: &Request<'_>, catalogue: &Catalogue) -> Result<DrillReport> {
        let started = Instant::now();
        let plan = resolve(catalogue, request.scope, request.target)?;
        Job::Drill { server: self.binary }.require_space(plan.sizes(), request.directory)?;
        let mut state = Box::pin(materialize(request, catalogue, Purpose::Drill)).await?;
        // A restore falls back to older objects. A drill is there to report that it would have to.
        let is_older = state.content.revision < plan.last_revision()
            || (state.base.id != plan.base.id && state.base.started_at <= plan.base.started_at);
        if is_older && !state.skipped.is_empty() {
            return Err(state.skipped.swap_remove(0));
        }
        let mut report = Box::pin(self.boot(&state, request.directory, started)).await?;
        let timeline = state.base.cluster_id.as_str();
        report.not_compared = match self.cluster {
            Some(_) if catalogue.current_timeline(cluster_of(timeline)) != Some(timeline) => {
                Some("the backup is from an earlier timeline".to_owned())
            }
            Some(cluster) => Box::pin(compare_with_cluster(&state, cluster)).await?,
            None => Some("no --endpoints were given".to_owned()),
        };
        Ok(report)
    }

    /// Runs a drill of a snapshot file in `directory`, which the caller removes.
    pub async fn run_file(&self, path: &Path, directory: &Path) -> Result<DrillReport> {
        let started = Instant::now();
        let state = Materialized::from(ExternalSnapshot::open_and_warn(path, directory).await?);
        let state = Materialized { warnings: Vec::new(), ..state };
        let (database, server) = (state.size_bytes, self.binary);
        Job::DrillFile { server }
            .require_space(Sizes { database, ..Sizes::default() }, directory)?;
        let report = Box::pin(self.boot(&state, directory, started)).await?;
        let not_compared = Some("a file does not tell its cluster".to_owned());
        Ok(DrillReport { id: path.display().to_string(), not_compared, ..report })
    }

    async fn boot(
        &self,
        state: &Materialized,
        directory: &Path,
        started: Instant,
    ) -> Result<DrillReport> {
        let data_dir = directory.join("data");
        let target = Target {
            data_dir: data_dir.clone(),
            wal_dir: None,
            name: NAME.into(),
            initial_cluster: InitialUrls::from([(NAME.into(), vec![PEER_URL.into()])]),
            token: token_for(state.base.id.as_str()),
            peer_urls: vec![PEER_URL.into()],
            bump_revision: None,
        };
        restore(state.verified(), &target).await?;
        let quota_bytes = state.quota_to_set().or(state.base.quota_bytes);
        let options = LoopbackOptions {
            binary: self.binary.to_owned(),
            data_dir,
            name: NAME.into(),
            quota_bytes,
            directory: directory.join("server"),
            credentials: self.credentials.clone(),
        };
        let serve = async {
            let server = LoopbackServer::start(&options).await?;
            let tested = test(&server, state, started, self.place).await;
            let stopped = server.stop().await;
            let report = tested?;
            stopped.map(|()| DrillReport { quota_bytes, ..report })
        };
        while_free(directory, Box::pin(serve)).await
    }
}

/// Compares the server's data with the restored state, and then writes to it.
async fn test(
    server: &LoopbackServer,
    state: &Materialized,
    started: Instant,
    place: &Place,
) -> Result<DrillReport> {
    let SnapshotContent { revision, hash_kv, compact_revision, .. } = state.content;
    let status = server.status().await?;
    let served = status.header.unwrap_or_default().revision;
    if served != revision {
        return Err(BackupError::damaged(format!(
            "the server started at revision {served}, but the restored data has {revision}"
        )));
    }
    let seconds = started.elapsed().as_secs_f64();
    let client = server.client().await?;
    let response =
        unless_denied(hash_at(&client.maintenance(), revision, Some(compact_revision)).await);
    let response = response.map_err(|error| server.rejected("cannot hash its data", &error))?;
    let comparable =
        response.as_ref().filter(|response| response.compact_revision == compact_revision);
    let served_hash = comparable.map(|response| response.hash);
    if let Some(hash) = served_hash.filter(|hash| *hash != hash_kv) {
        return Err(BackupError::damaged(format!(
            "the server computes HashKV {hash}, but the restored data has {hash_kv}"
        )));
    }
    let written = unless_denied(write(&client, state).await);
    let written =
        written.map_err(|error| server.rejected("rejects writes after the restore", &error))?;
    let mut warnings = state.render_warnings(place);
    if response.is_none() || written.is_none() {
        warnings.push(NEEDS_ROOT.to_owned());
    }
    Ok(DrillReport {
        id: state.base.id.to_string(),
        timeline: state.base.cluster_id.clone(),
        server_version: status.version,
        revision,
        backup_revision: state.base.snapshot.revision,
        as_of: state.as_of,
        hash_kv: served_hash,
        has_written: written.is_some(),
        quota_bytes: None,
        not_compared: None,
        lacks_v2_keys: state.base.v2_keys.are_omitted,
        warnings,
        seconds,
    })
}

/// `None` if the request lacks credentials or permissions, which is no fault of the backup.
fn unless_denied<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if is_auth_error(&error) => Ok(None),
        result => result.map(Some),
    }
}

/// First disarms a NOSPACE alarm from the backup, as `restore` tells the operator to.
async fn write(client: &Client, state: &Materialized) -> Result<(), ClientError> {
    if !state.base.alarms.is_empty() {
        let alarms = client.maintenance().alarm_list().await?.alarms;
        for alarm in alarms.into_iter().filter(|alarm| alarm.alarm() == AlarmType::Nospace) {
            client.maintenance().alarm_disarm(alarm).await?;
        }
    }
    client.kv().put(PutRequest { key: TEST_KEY.into(), ..PutRequest::default() }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_etcd_is_used_until_the_cluster_has_a_later_minor_release() {
        let etcd = "etcd Version: 3.6.18\nGit SHA: 1234567\n";
        let versions = ["3.5.21", "3.6.30", "3.7.0"];
        assert_eq!(versions.map(|version| can_open(etcd, version)), [true, true, false]);
        assert!(!can_open("", ""));
    }
}
