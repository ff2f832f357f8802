//! `restore`: makes a data directory from a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use quorate_advice::{Call, Flag};
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::catalogue::{Catalogue, notes};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::resolve::{Materialized, Purpose};
use quorate_backup::restore::data_dir::{
    Restoration, RestoredMember, Target, bind_to_state, default_bump, hash_kv,
    parse_initial_cluster, token_for,
};
use quorate_backup::restore::earlier::{Unfinished, fingerprint, next_bump};
use quorate_backup::store::SnapshotStore;
use quorate_backup::system::space::{Job, Sizes, free_bytes};
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Output};
use quorate_net::MemberUrl;
use serde::Serialize;

use super::flags::OptionalStoreFlags;
use super::print;
use super::selection::{StateFlags, required_store};

const COMMAND: [&str; 2] = ["backup", "restore"];

/// etcd allocates the WAL segment that it writes, and the next one.
const ETCD_START_BYTES: u64 = 2 * quorate_etcd_files::wal::SEGMENT_BYTES;

#[derive(Args, Debug)]
#[command(mut_arg("id", |id| id.required_unless_present("from_file")))]
pub struct RestoreCommand {
    #[command(flatten)]
    state: StateFlags,
    /// Use a snapshot file instead of a store (from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "revision", "time", "cluster_id"])]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    store: OptionalStoreFlags,
    #[command(flatten)]
    target: TargetFlags,
    /// Directory for a temporary copy, if one is needed and does not fit into --data-dir
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

/// What to restore into; the flags are those of `etcdutl snapshot restore`.
#[derive(Args, Debug)]
#[command(next_help_heading = "Target")]
struct TargetFlags {
    /// Data directory to create; must be empty or not exist
    #[arg(long)]
    data_dir: PathBuf,
    /// Separate directory for the write-ahead log (WAL); must not exist
    #[arg(long)]
    wal_dir: Option<PathBuf>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// Members of the new cluster: name=peer-url,name=peer-url. Each must restore the same backup
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Seed of the new IDs, the same on all members. The restored state is always mixed in, so members with different data
    /// cannot join each other [default: derived from the backup ID]
    #[arg(long)]
    initial_cluster_token: Option<String>,
    /// Peer URLs of this member, comma-separated [default: from --initial-cluster]
    #[arg(long, value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<String>,
    /// Raise the revision by this amount and mark all earlier ones as compacted, so that watches and caches resync. 0 keeps
    /// the revision and the history [default: a multiple of 1000000000 that passes every revision in the store]
    #[arg(long)]
    bump_revision: Option<u64>,
    /// Accepted as in etcdutl. A raised revision always implies it
    #[arg(long)]
    mark_compacted: bool,
}

#[derive(Serialize)]
struct Restored {
    /// The backup ID, or the path of the file.
    backup: String,
    data_dir: PathBuf,
    token: String,
    #[serde(flatten)]
    member: RestoredMember,
    /// The revision of the restored state, before it was raised.
    state_revision: i64,
    total_keys: u64,
    /// HashKV of the data directory; equal to the snapshot's unless the revision was raised.
    hash_kv: u32,
    timeline: String,
    as_of: Timestamp,
    warnings: Vec<String>,
    /// The `--quota-backend-bytes` that the member needs, unless any usual quota will do.
    quota_bytes: Option<u64>,
    other_members: Vec<MemberCommand>,
}

/// The command that restores the same state for another member.
#[derive(Serialize)]
struct MemberCommand {
    name: String,
    command: String,
}

impl TargetFlags {
    /// Checks the flags before anything is downloaded. The token and the bump are filled in later.
    fn target(&self) -> Result<Target> {
        if self.bump_revision == Some(0) && self.mark_compacted {
            return Err(BackupError::configuration(
                "--mark-compacted needs a --bump-revision above 0",
                "Omit one of the two flags.",
            ));
        }
        let initial_cluster = parse_initial_cluster(&self.initial_cluster)?;
        let mut peer_urls = self.initial_advertise_peer_urls.clone();
        if peer_urls.is_empty() {
            peer_urls = initial_cluster.get(&self.name).cloned().unwrap_or_default();
        }
        Ok(Target {
            data_dir: self.data_dir.clone(),
            wal_dir: self.wal_dir.clone(),
            name: self.name.clone(),
            initial_cluster,
            token: String::new(),
            peer_urls,
            bump_revision: None,
        })
    }

    fn bump_or(&self, default: u64) -> Option<u64> {
        Some(self.bump_revision.unwrap_or(default)).filter(|bump| *bump > 0)
    }

    /// The complete restore command for one member. `source` is its start, which selects the state.
    fn command(&self, target: &Target, name: &str, source: &Call) -> Call {
        let call = source
            .clone()
            .with_value(Flag::Name, name)
            .with_value(Flag::DataDir, member_path(&self.data_dir, target, name))
            .with_each(Flag::WalDir, self.wal_dir.iter().map(|dir| member_path(dir, target, name)))
            .with_value(Flag::InitialCluster, &self.initial_cluster)
            .with_each(Flag::InitialClusterToken, &self.initial_cluster_token)
            // The default depends on the store, which may have changed by then.
            .with_value(Flag::BumpRevision, target.bump_revision.unwrap_or_default())
            .with_store();
        if is_on_this_host(target, name) { call } else { call.elsewhere() }
    }
}

/// The directory that member `name` should restore into, derived from this member's directory `own`. If the directory's
/// name contains this member's name, `name` is substituted. Otherwise, if both members run on one host, `name` is
/// appended. In all other cases the path is the same.
fn member_path(own: &Path, target: &Target, name: &str) -> String {
    let own = std::path::absolute(own).unwrap_or_else(|_| own.to_owned());

    let dir_name = own.file_name().unwrap_or_default().to_string_lossy();
    let path = match () {
        () if name == target.name => own.clone(),
        () if dir_name.contains(&target.name) => {
            own.with_file_name(dir_name.replacen(&target.name, name, 1))
        }
        () if is_on_this_host(target, name) => own.with_file_name(format!("{dir_name}-{name}")),
        () => own.clone(),
    };
    path.display().to_string()
}

fn is_on_this_host(target: &Target, name: &str) -> bool {
    let host = |name: &str| Some(MemberUrl::new(target.initial_cluster.get(name)?.first()?).host);
    host(name) == host(&target.name)
}

impl RestoreCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let target = self.target.target()?;
        match &self.from_file {
            Some(path) => Box::pin(self.restore_file(path, target, context)).await,
            None => Box::pin(self.restore_backup(target, context)).await,
        }
    }

    /// Writes the data directory. `seed` yields the default cluster token, and must be the same for every member that
    /// restores this state. `source` selects the state in the other members' commands.
    async fn write(
        &self,
        (restoration, state): (Restoration, &Materialized),
        target: &mut Target,
        (seed, source): (&str, &Call),
        context: &Context,
    ) -> Result<Restored> {
        let Context { ui, place, .. } = context;
        let token = self.target.initial_cluster_token.clone().unwrap_or_else(|| token_for(seed));
        target.token = bind_to_state(&token, &state.content, target.bump_revision);
        let member = restoration.finish(state.verified(), target).await?;
        let wal_dir = target.wal_dir.as_ref().unwrap_or(&target.data_dir);
        if let Some(free) = free_bytes(wal_dir).ok().filter(|free| *free < ETCD_START_BYTES) {
            let [free, needed] = [free, ETCD_START_BYTES].map(print::bytes);
            tracing::warn!(
                "{} has only {free} free. etcd needs {needed} for its log to start",
                wal_dir.display()
            );
        }
        let hash_kv = match (target.bump_revision, ui.format()) {
            (Some(_), Output::Json) => hash_kv(&target.data_dir).await?,
            _ => state.content.hash_kv,
        };
        let others = target.initial_cluster.keys().filter(|name| **name != target.name);
        let others = others.map(|name| MemberCommand {
            name: name.clone(),
            command: self.target.command(target, name, source).line(place),
        });
        Ok(Restored {
            backup: state.base.id.to_string(),
            data_dir: target.data_dir.clone(),
            token,
            member,
            state_revision: state.content.revision,
            total_keys: state.content.total_keys,
            hash_kv,
            timeline: selector(&state.base.cluster_id),
            as_of: state.as_of,
            warnings: state.render_warnings(place),
            quota_bytes: state.quota_to_set(),
            other_members: others.collect(),
        })
    }

    /// `None` if the restore has room to work inside the data directory, which saves a copy.
    fn spool(&self, sizes: Sizes, data_dir: &Path) -> Result<Option<Spool>> {
        if Job::Restore.require_space(sizes, data_dir).is_ok() {
            return Ok(None);
        }
        // No spool helps if the result does not fit.
        Job::WriteDataDir { data_dir }.require_space(sizes, data_dir)?;
        let spool = Spool::open(&self.spool_dir)?;
        Job::RestoreThroughSpool { data_dir }.require_space(sizes, spool.path())?;
        Ok(Some(spool))
    }

    async fn restore_file(&self, path: &Path, mut target: Target, context: &Context) -> Result<()> {
        let restoration = Restoration::begin(&target).await?;
        // Only its content shows how large the database is, and whether it will be rewritten.
        let database = path.metadata().map_or(0, |file| file.len());
        let sizes = Sizes { database, is_rewritten: true, ..Sizes::default() };
        let spool = self.spool(sizes, &target.data_dir).unwrap_or_default();
        let scratch = spool.as_ref().map_or(restoration.scratch_dir(), |it| it.path().to_owned());
        let copy = ExternalSnapshot::open_and_warn(path, &scratch).await?;
        let state = Materialized::from(copy);
        target.bump_revision = self.target.bump_or(default_bump(None, 0, state.content.revision));
        let path = &state.base.source.endpoint;
        // The file's name and date may differ from host to host, so only its content seeds the IDs.
        let seed = &state.content.database_sha256;
        let source = Call::new(COMMAND).with_value(Flag::FromFile, path);
        let restored =
            self.write((restoration, &state), &mut target, (seed, &source), context).await?;
        let restored = Restored { backup: path.clone(), ..restored };
        print_restored(&restored, &state, &target, true, context);
        Ok(())
    }

    async fn restore_backup(mut self, mut target: Target, context: &Context) -> Result<()> {
        let store = required_store(&self.store).await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        let keys = self.store.keys()?;
        self.state.select_cluster(&catalogue, &context.connection).await;
        let sizes = self.state.plan(&catalogue)?.sizes();
        let restoration = Restoration::begin(&target).await?;
        let spool = self.spool(sizes, &target.data_dir)?;
        let scratch = spool.as_ref().map_or(restoration.scratch_dir(), |it| it.path().to_owned());
        let into = (&*scratch, Purpose::DataDir);
        let state =
            self.state.materialize(store.as_ref(), &catalogue, &keys, into, context).await?;
        let base = &state.base;
        let mut source = Call::new(COMMAND).with(base.id.as_str());
        if state.content.revision != base.snapshot.revision {
            source = source.with_value(Flag::Revision, state.content.revision);
        }
        target.bump_revision = self.target.bump_or(self.shared_bump(&catalogue, &state, &target)?);
        let seed = base.id.as_str();
        let restored =
            self.write((restoration, &state), &mut target, (seed, &source), context).await?;
        record_restore(store.as_ref(), &catalogue, &state, &target, &restored.member).await;
        print_restored(&restored, &state, &target, false, context);
        Ok(())
    }

    /// The default bump, which is that of the members that were restored before this one.
    ///
    /// # Errors
    /// If those have another state, and this one was not named exactly: `latest` and `--time now` move.
    fn shared_bump(
        &self,
        catalogue: &Catalogue,
        state: &Materialized,
        target: &Target,
    ) -> Result<u64> {
        let base = &state.base;
        let revision = state.content.revision;
        let Some(others) = Unfinished::find(catalogue, &target.initial_cluster) else {
            return Ok(next_bump(catalogue, base, revision));
        };
        let notes::Restored { id, member, revision: theirs, bump, at, .. } = others.last;
        let is_repeated = others.members.contains(target.name.as_str());
        if others.has_state(base, revision) {
            // The earlier attempt may have served since, or may not have raised the revision.
            let bump_min = if is_repeated { default_bump(Some(catalogue), 0, revision) } else { 0 };
            return Ok(bump_min.max(*bump));
        }
        if is_repeated || self.state.is_exact() {
            return Ok(next_bump(catalogue, base, revision));
        }
        let at = print::time(*at);
        let name = &target.name;
        let own = &base.id;
        Err(BackupError::refused(
            format!(
                "{member} was restored from another state at {at}, so {name} could not join it"
            ),
            format!(
                "To join {member}, select its state with `{id} --revision {theirs}`. To start over, \
                 use `{own} --revision {revision}` on every member."
            ),
        ))
    }
}

/// Records the new cluster in the store, and warns if this member was restored from the same state before.
///
/// So that members can restore independently, their IDs have no random part. A repeated restore with the same bump
/// therefore produces the same IDs, and the new cluster would accept members of the earlier one.
async fn record_restore(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    state: &Materialized,
    target: &Target,
    member: &RestoredMember,
) {
    let manifest = &state.base;
    let mut notes = catalogue.fresh_notes(store, &manifest.cluster_id).await;
    if !is_imported(&manifest.cluster_id) {
        notes.add_successor(member.cluster_id.to_string());
    }
    let restored_at = notes.add_restored(notes::Restored {
        id: manifest.id.to_string(),
        token: target.token.clone(),
        member: target.name.clone(),
        revision: state.content.revision,
        bump: target.bump_revision.unwrap_or_default(),
        initial_cluster: fingerprint(&target.initial_cluster),
        at: Timestamp::now(),
    });
    if let Some(before) = restored_at {
        tracing::warn!(
            member = target.name,
            restored_before = %print::time(before),
            "an earlier restore of this member produced the same cluster and member IDs, so a member that still has its data from that restore could join the new cluster. Either restore every member into an empty data directory, or restore all members again with a new --initial-cluster-token (the same on each)"
        );
    }
    if let Err(error) = notes.write(store, &manifest.cluster_id).await {
        tracing::info!(%error, "cannot record the restore in the store, so retention will keep the old cluster's backups");
    }
}

fn print_restored(
    restored: &Restored,
    state: &Materialized,
    target: &Target,
    is_file: bool,
    context: &Context,
) {
    let Context { ui, place, .. } = context;
    if ui.is_json() {
        return ui.json(restored);
    }
    let manifest = &state.base;
    let kind = if is_file { "file" } else { "backup" };
    let timeline =
        if is_file { String::new() } else { format!(" of timeline {}", restored.timeline) };
    let deltas = print::and_deltas(state.content.revision, manifest.snapshot.revision);
    ui.print(format!(
        "{kind} {}{deltas} restored into {}",
        restored.backup,
        target.data_dir.display()
    ));
    let (revision, as_of) = (state.content.revision, print::time(state.as_of));
    ui.print(format!("  state     revision {revision}{timeline}, as of {as_of}"));
    ui.print(format!("  cluster   {} (new)", restored.member.cluster_id));
    ui.print(format!("  member    {} ({})", restored.member.member_id, target.name));
    ui.print(format!("  revision  {}", restored.member.revision));
    ui.print(format!("  keys      {}", restored.total_keys));
    ui.print(format!("  token     {}", restored.token));
    if state.content.compact_revision > manifest.snapshot.compact_revision {
        ui.print(format!(
            "  history   compacted at revision {}, to leave room for writes",
            state.content.compact_revision
        ));
    }
    if target.bump_revision.is_none() {
        ui.print(format!(
            "The revision goes back to {}: restart clients that watch or cache.",
            restored.member.revision
        ));
    }
    let disarm = Call::new(["ctl", "alarm", "disarm"]).line(place);
    for alarm in &manifest.alarms {
        ui.print(format!(
            "The backup contains the alarm {alarm}. The cluster rejects writes until you run `{disarm}`."
        ));
    }
    if let Some(quota) = restored.quota_bytes {
        ui.print(format!(
            "Start the member with --quota-backend-bytes={quota} or more: a smaller quota leaves too little room for writes."
        ));
    }
    let version = &manifest.source.cluster_version;
    if !version.is_empty() {
        ui.print(format!("Start the member with quorate-server, or with etcd {version} or newer."));
    }
    if is_file && !restored.other_members.is_empty() {
        ui.print("\nCopy this file to the same path on the other members. Do not use their own snapshots.");
    }
    for MemberCommand { name, command } in &restored.other_members {
        ui.print(format!("\nOn {name}, run:\n  {command}"));
    }
    if !restored.other_members.is_empty() {
        let cluster_id = restored.member.cluster_id;
        ui.print(format!(
            "\nEach command must print cluster {cluster_id}. Then start all members."
        ));
    }
}
