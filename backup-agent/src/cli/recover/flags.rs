//! The flags of `recover`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use jiff::Timestamp;
use quorate_advice::Place;
use quorate_backup::catalogue::BackupSelector;
use quorate_context::Ui;
use quorate_control::ssh::Destination;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::{
    Goal, HostOptions, ManualOptions, Options, StoreChoice, WalChoice, Wanted, data_dir_of,
};

use crate::cli::flags::OptionalStoreFlags;
use crate::cli::selection::parse_time;

/// The flags that select a manual recovery, which writes a new data directory and changes no installation.
const MANUAL: [&str; 6] =
    ["from_data_dir", "data_dir", "start_hook", "name", "initial_cluster", "client_urls"];

#[derive(Args, Debug)]
pub struct RecoverCommand {
    /// Other hosts to inspect, stop and rejoin
    ///
    /// The list is comma-separated. ssh logs in as root if that needs no prompt, and otherwise as the user who ran sudo, with that
    /// user's config, keys and agent. On a terminal, ssh and the other host's sudo may prompt
    #[arg(long, value_delimiter = ',', value_name = "[USER@]HOST", conflicts_with_all = MANUAL, help_heading = "In place")]
    ssh: Vec<Destination>,
    /// Continue without the data of hosts that are up, and that --ssh does not name
    #[arg(long, conflicts_with_all = MANUAL, help_heading = "In place")]
    without_other_hosts: bool,
    /// Config file for ssh, for ports, keys and jump hosts [default: ~/.ssh/config and /etc/ssh/ssh_config]
    #[arg(long, value_name = "FILE", help_heading = "In place")]
    ssh_config: Option<PathBuf>,
    /// Recover this host's installation, which is the default
    #[arg(long, conflicts_with_all = MANUAL, help_heading = "In place")]
    in_place: bool,
    /// The member to recover, if this host has several
    #[arg(long, value_name = "NAME", conflicts_with_all = MANUAL, help_heading = "In place")]
    member: Option<String>,
    /// When resuming or undoing, continue without these hosts, which were named in --ssh
    #[arg(long, value_delimiter = ',', value_name = "HOST", conflicts_with_all = MANUAL, help_heading = "In place")]
    leave_out: Vec<Destination>,
    /// Abandon the unfinished recovery without rolling it back, and plan a new one from the data as it is now. With --undo, move the old data back even
    /// after a rollback
    #[arg(long, conflicts_with_all = MANUAL, conflicts_with = "leave_out", help_heading = "In place")]
    abandon: bool,
    /// Recover from the data directory of a stopped member. If repeated or combined with --store, the undamaged source with the newest data is preferred
    #[arg(long, conflicts_with = "from_backup", value_name = "DIR", help_heading = "Source")]
    from_data_dir: Vec<PathBuf>,
    /// Separate WAL directory; give one for each --from-data-dir
    #[arg(long, requires = "from_data_dir", value_name = "DIR", help_heading = "Source")]
    from_wal_dir: Vec<PathBuf>,
    /// How to treat entries at the end of the WAL that are not known to be committed
    #[arg(long, value_enum, default_value_t, help_heading = "Source")]
    tail: Tail,
    /// Recover from a backup in --store: `latest` for the newest recorded state, or an ID for that backup alone
    #[arg(long, help_heading = "Source")]
    from_backup: Option<BackupSelector>,
    /// Recover from a snapshot file
    ///
    /// It may be from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd. No store is needed
    #[arg(long, conflicts_with_all = ["from_data_dir", "from_backup"], value_name = "FILE", help_heading = "Source")]
    pub(super) from_file: Option<PathBuf>,
    /// Recover the state at this time, such as "2 hours ago"
    #[arg(long, value_parser = parse_time, conflicts_with_all = MANUAL, conflicts_with_all = ["from_backup", "from_file", "with_wal", "no_store"], help_heading = "Source")]
    time: Option<Timestamp>,
    /// Recover the state right after this revision, from the store's backups and deltas
    #[arg(long, conflicts_with_all = ["from_data_dir", "from_file", "time", "with_wal", "without_wal", "no_store"], help_heading = "Source")]
    revision: Option<i64>,
    /// Apply the member's WAL to a backup or to --from-file, in place of its database
    ///
    /// Fails unless the WAL provably continues it, or has the cluster's whole history
    #[arg(long, help_heading = "Source")]
    with_wal: bool,
    /// If the member's WAL does not continue its database, recover the database alone
    #[arg(long, conflicts_with_all = ["with_wal", "from_backup", "from_file", "time", "roll_back"], help_heading = "Source")]
    without_wal: bool,
    /// Cluster ID (hex) for `latest`, if several clusters share the store
    #[arg(long, help_heading = "Source")]
    cluster_id: Option<String>,

    /// Member to restore first [default: the survivor, or the first in --initial-cluster]
    #[arg(long, help_heading = "Manual recovery")]
    name: Option<String>,
    /// Members of the new cluster: name=peer-url,… When resuming, members that have not joined can be changed or omitted [default:
    /// the old members]
    #[arg(long, help_heading = "Manual recovery")]
    initial_cluster: Option<String>,
    /// Client URL of each member: name=client-url,… [default: the old URLs]
    #[arg(long, help_heading = "Manual recovery")]
    client_urls: Option<String>,
    /// Data directory to create for the first member; must be empty or not exist
    #[arg(long, help_heading = "Manual recovery")]
    data_dir: Option<PathBuf>,
    /// Seed of the new cluster and member IDs [default: generated]
    #[arg(long, help_heading = "Target")]
    initial_cluster_token: Option<String>,
    /// Increase the revision by this amount and mark earlier revisions as compacted; 0 keeps the revision [default: a multiple of
    /// 1000000000 that exceeds every known revision, or 0 when recovering a single-node cluster from its intact data directory]
    #[arg(long, help_heading = "Target")]
    bump_revision: Option<u64>,

    /// Directory for the journal and intermediate files [default: /var/lib/quorate-recovery/work, or ./quorate-recovery for a manual
    /// recovery]
    #[arg(long, env = "QUORATE_BACKUP_RECOVER_DIR")]
    pub(super) work_dir: Option<PathBuf>,
    /// Backend quota in bytes [default: the old quota, or more if the data needs it]
    #[arg(long, value_name = "BYTES", help_heading = "Target")]
    quota_backend_bytes: Option<u64>,
    /// Server binary in the printed start commands [default: quorate-server if the source is known to be from it, otherwise etcd]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY", help_heading = "Manual recovery")]
    server_binary: Option<PathBuf>,
    /// Shell command that starts a member. It receives QUORATE_RECOVER_NAME, _DATA_DIR (first member only), _PEER_URLS, _CLIENT_URLS,
    /// _LISTEN_PEER_URLS, _LISTEN_CLIENT_URLS, _INITIAL_CLUSTER, _INITIAL_CLUSTER_STATE, _INITIAL_CLUSTER_TOKEN and
    /// _QUOTA_BACKEND_BYTES. Without a hook, the start commands are printed for you to run
    #[arg(long, help_heading = "Manual recovery")]
    start_hook: Option<String>,
    /// Seconds to wait for each member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    #[arg(value_parser = quorate_backup::policy::parse_seconds::<0>)]
    wait: u64,
    /// Skip the check that the old members are stopped, and continue if a running survivor cannot be asked. With --undo, confirm that members that joined later are stopped. Use only if
    /// you have verified it
    #[arg(long)]
    others_are_off: bool,
    /// Practise on a spare host while the cluster runs. The store is only read
    #[arg(long, conflicts_with_all = ["ssh", "roll_back", "undo"])]
    rehearsal: bool,
    /// Continue even if the old cluster has accepted writes since the plan was made. Those writes are lost
    #[arg(long)]
    without_later_writes: bool,
    /// Show the plan and exit
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Show every source, edit, step and check
    #[arg(long, short)]
    pub(super) verbose: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Return a working cluster to an earlier state
    ///
    /// Stops all members, saves their present state, and restores --time, --revision, --from-backup or --from-file
    #[arg(long, conflicts_with_all = MANUAL, conflicts_with_all = ["undo", "with_wal"])]
    roll_back: bool,
    /// Undo the last recovery or rollback
    #[arg(long)]
    pub(super) undo: bool,
    /// Ignore the configured store
    ///
    /// Do not compare with its backups, and do not take a backup
    #[arg(long, conflicts_with = "from_backup", help_heading = "Store")]
    no_store: bool,
    #[command(flatten)]
    pub(super) store: OptionalStoreFlags,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Tail {
    /// Keep them: the old leader may have acknowledged some. Others may never have been acknowledged
    #[default]
    Keep,
    /// Drop them and recover only committed entries. An acknowledged write may be lost
    CommittedOnly,
}

impl RecoverCommand {
    pub(super) fn options(&self, place: Place) -> Options {
        let goal = match (self.undo, self.roll_back) {
            (true, _) => Goal::Undo,
            (false, true) => Goal::RollBack,
            (false, false) => Goal::Recover,
        };
        let backup = self.from_backup.clone().or(self.revision.map(|_| BackupSelector::Latest));
        let backup = backup.map(Wanted::Backup);
        let file = self.from_file.clone().map(Wanted::File);
        let ui = Ui::default();
        // A script that runs on a terminal confirms with --yes, only looks, or reads the output.
        let is_guided =
            ui.is_interactive() && ui.is_stdout_terminal() && !self.yes && !self.dry_run;
        Options {
            goal,
            source: backup.or(file).or(self.time.map(Wanted::Time)).unwrap_or(Wanted::Open),
            revision: self.revision,
            wal: self.wal_choice(is_guided),
            tail: match self.tail {
                Tail::Keep => quorate_recovery::Tail::Keep,
                Tail::CommittedOnly => quorate_recovery::Tail::CommittedOnly,
            },
            cluster_id: self.cluster_id.clone(),
            store: if self.no_store { StoreChoice::Ignored } else { StoreChoice::Configured },
            hosts: HostOptions {
                in_place: self.in_place,
                member: self.member.clone(),
                ssh: self.ssh.clone(),
                ssh_config: self.ssh_config.clone(),
                leave_out: self.leave_out.clone(),
                skips_hosts: self.without_other_hosts,
                ..HostOptions::default()
            },
            manual: self.manual_options(),
            token: self.initial_cluster_token.clone(),
            bump_revision: self.bump_revision,
            quota_bytes: self.quota_backend_bytes,
            abandon: self.abandon,
            has_typed_password: false,
            others_are_off: self.others_are_off || self.rehearsal,
            is_rehearsal: self.rehearsal,
            without_later_writes: self.without_later_writes,
            work_dir: self.work_dir.clone(),
            temp_dir: std::env::temp_dir(),
            wait_seconds: self.wait,
            dry_run: self.dry_run,
            yes: self.yes,
            is_guided,
            place,
        }
    }

    fn wal_choice(&self, is_guided: bool) -> WalChoice {
        if self.with_wal {
            WalChoice::With
        } else if self.without_wal {
            WalChoice::Without
        } else if is_guided && !self.undo {
            WalChoice::Open
        } else {
            WalChoice::Automatic
        }
    }

    /// Rejects what clap cannot.
    pub(super) fn check(&self) -> Result<()> {
        let n_dirs = self.from_data_dir.len();
        let n_wal_dirs = self.from_wal_dir.len();
        if n_wal_dirs == 0 || n_wal_dirs == n_dirs {
            return Ok(());
        }
        Err(RecoveryError::configuration(
            format!("got {n_dirs} --from-data-dir but {n_wal_dirs} --from-wal-dir"),
            "Pass one --from-wal-dir for each --from-data-dir, in the same order.",
        ))
    }

    fn manual_options(&self) -> ManualOptions {
        let directory = |(index, path): (usize, &PathBuf)| {
            (data_dir_of(path.clone()), self.from_wal_dir.get(index).cloned())
        };
        let survivors = Vec::from_iter(self.from_data_dir.iter().enumerate().map(directory));
        ManualOptions {
            survivors: (!survivors.is_empty()).then_some(survivors),
            name: self.name.clone(),
            initial_cluster: self.initial_cluster.clone(),
            client_urls: self.client_urls.clone(),
            data_dir: self.data_dir.clone(),
            server_binary: self.server_binary.clone(),
            start_hook: self.start_hook.clone(),
            ..ManualOptions::default()
        }
    }
}
