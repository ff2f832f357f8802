//! `recover`: the guided recovery, interactive on a terminal or driven by flags.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use clap::Args;
use quorate_client::Credentials;
use serde::Serialize;

use super::dialog::{confirm_plan, print_plan, print_section, require_terminal};
use super::request::absolute;
use super::survey::{access_at, access_for};
use crate::catalogue::BackupSelector;
use crate::cli::flags::{AccessFlags, OptionalStoreFlags, Output};
use crate::cli::print;
use crate::cli::prompt::confirm;
use crate::error::{AgentError, Result};
use crate::recover::host::{Destination, Hosts, MemberSetup};
use crate::recover::{
    Access, Comparison, Inventory, Journal, Plan, RecoverRequest, RecoveryReport, StepCache, Tail,
    Workspace, check_dropped, execute, make_plan, undo,
};
use crate::store::SnapshotStore;
use crate::system::durable::create_private_dir;
use crate::system::progress::print_line;

/// The work directory of a manual recovery.
pub(super) const WORK_DIR: &str = "quorate-recovery";
/// The flags that select a manual recovery.
const MANUAL: [&str; 6] =
    ["from_data_dir", "data_dir", "start_hook", "name", "initial_cluster", "client_urls"];

#[derive(Args, Debug)]
pub struct RecoverCommand {
    /// Other hosts to inspect, stop and rejoin, comma-separated. ssh must log in without a prompt, as root or with passwordless sudo
    #[arg(long, value_delimiter = ',', value_name = "[USER@]HOST", conflicts_with_all = MANUAL, help_heading = "In place")]
    pub(super) ssh: Vec<Destination>,
    /// Config file for ssh, for ports, keys and jump hosts [default: ~/.ssh/config and /etc/ssh/ssh_config]
    #[arg(long, value_name = "FILE", help_heading = "In place")]
    pub(super) ssh_config: Option<PathBuf>,
    /// Recover this host's installation. Needed only with --from-backup or --from-file, which otherwise select a manual recovery
    #[arg(long, conflicts_with_all = MANUAL, help_heading = "In place")]
    pub(super) in_place: bool,
    /// The member to recover, if this host has several
    #[arg(long, value_name = "NAME", conflicts_with_all = MANUAL, help_heading = "In place")]
    pub(super) member: Option<String>,
    /// When resuming or undoing, continue without these hosts, which were named in --ssh
    #[arg(long, value_delimiter = ',', value_name = "HOST", conflicts_with_all = MANUAL, help_heading = "In place")]
    pub(super) leave_out: Vec<Destination>,

    /// Abandon the unfinished recovery without rolling it back, and plan a new one from the data as it is now
    #[arg(long, conflicts_with_all = MANUAL, conflicts_with_all = ["undo", "leave_out"], help_heading = "In place")]
    pub(super) abandon: bool,
    /// Credentials that the operator typed at a prompt, after the configured ones were rejected.
    #[arg(skip)]
    pub(super) typed_login: Option<Credentials>,
    /// Recover from the data directory of a stopped member. If repeated or combined with --store, the undamaged source with the newest data is preferred
    #[arg(long, conflicts_with = "from_backup", value_name = "DIR", help_heading = "Source")]
    pub(super) from_data_dir: Vec<PathBuf>,
    /// Separate WAL directory; give one for each --from-data-dir
    #[arg(long, requires = "from_data_dir", value_name = "DIR", help_heading = "Source")]
    pub(super) from_wal_dir: Vec<PathBuf>,
    /// How to treat entries at the end of the WAL that are not known to be committed
    #[arg(long, value_enum, default_value_t, help_heading = "Source")]
    pub(super) tail: Tail,
    /// Recover from a backup in --store: an ID, or `latest` for the newest state including deltas
    #[arg(long, help_heading = "Source")]
    pub(super) from_backup: Option<BackupSelector>,
    /// Recover from a snapshot file (from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd). No store is needed
    #[arg(long, conflicts_with_all = ["from_data_dir", "from_backup"], value_name = "FILE", help_heading = "Source")]
    pub(super) from_file: Option<PathBuf>,
    /// Cluster ID (hex) for `latest`, if several clusters share the store
    #[arg(long, help_heading = "Source")]
    pub(super) cluster_id: Option<String>,

    /// Member to restore first [default: the survivor, or the first in --initial-cluster]
    #[arg(long, help_heading = "Manual recovery")]
    pub(super) name: Option<String>,
    /// Members of the new cluster: name=peer-url,… When resuming, members that have not joined can be changed or omitted [default:
    /// the old members]
    #[arg(long, help_heading = "Manual recovery")]
    pub(super) initial_cluster: Option<String>,
    /// Client URL of each member: name=client-url,… [default: the old URLs]
    #[arg(long, help_heading = "Manual recovery")]
    pub(super) client_urls: Option<String>,
    /// Data directory to create for the first member; must be empty or not exist
    #[arg(long, help_heading = "Manual recovery")]
    pub(super) data_dir: Option<PathBuf>,
    /// Seed of the new cluster and member IDs [default: generated]
    #[arg(long, help_heading = "Target")]
    pub(super) initial_cluster_token: Option<String>,
    /// Increase the revision by this amount and mark earlier revisions as compacted; 0 keeps the revision [default: a multiple of
    /// 1000000000 that exceeds every known revision, or 0 when recovering a single-node cluster from its intact data directory]
    #[arg(long, help_heading = "Target")]
    pub(super) bump_revision: Option<u64>,

    /// Directory for the journal and intermediate files [default: /var/lib/quorate-recovery/work, or ./quorate-recovery for a manual
    /// recovery]
    #[arg(long, env = "QUORATE_BACKUP_RECOVER_DIR", default_value = WORK_DIR, hide_default_value = true)]
    pub(super) work_dir: PathBuf,
    /// Backend quota in bytes [default: the old quota, or more if the data needs it]
    #[arg(long, value_name = "BYTES", help_heading = "Target")]
    pub(super) quota_backend_bytes: Option<u64>,
    /// Server binary in the printed start commands [default: etcd if the survivor ran etcd, otherwise quorate-server]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY", help_heading = "Manual recovery")]
    pub(super) server_binary: Option<PathBuf>,
    /// Shell command that starts a member. It receives QUORATE_RECOVER_NAME, _DATA_DIR (first member only), _PEER_URLS, _CLIENT_URLS,
    /// _LISTEN_PEER_URLS, _LISTEN_CLIENT_URLS, _INITIAL_CLUSTER, _INITIAL_CLUSTER_STATE, _INITIAL_CLUSTER_TOKEN and
    /// _QUOTA_BACKEND_BYTES. Without a hook, the start commands are printed for you to run
    #[arg(long, help_heading = "Manual recovery")]
    pub(super) start_hook: Option<String>,
    /// Seconds to wait for each member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    pub(super) wait: u64,
    /// Skip the check that the old members are stopped. With --undo, confirm that members that joined later are stopped. Use only if
    /// you have verified it
    #[arg(long)]
    pub(super) others_are_off: bool,
    /// Continue even if the old cluster has accepted writes since the plan was made. Those writes are lost
    #[arg(long)]
    pub(super) without_later_writes: bool,
    /// Show the plan and exit
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Roll back the recovery in --work-dir
    #[arg(long)]
    pub(super) undo: bool,
    /// Ignore the configured store: do not compare with its backups, and do not take a backup
    #[arg(long, conflicts_with = "from_backup", help_heading = "Store")]
    pub(super) no_store: bool,
    #[command(flatten)]
    pub(super) store: OptionalStoreFlags,
    #[command(flatten)]
    pub(super) access: AccessFlags,
}

#[derive(Serialize)]
struct Printed<'a> {
    /// Absent if an earlier run has already chosen the source.
    sources: Option<&'a Comparison>,
    plan: &'a Plan,
    /// One line per step that was done; absent for a dry run.
    done: Option<Vec<String>>,
    /// What was lost, how long it took; absent for a dry run.
    report: Option<&'a RecoveryReport>,
}

impl RecoverCommand {
    pub async fn run(mut self, output: Output) -> Result<()> {
        match self.works_in_place() {
            true => Box::pin(self.run_in_place(output)).await,
            false => Box::pin(self.run_manually(output)).await,
        }
    }

    async fn run_manually(mut self, output: Output) -> Result<()> {
        self.from_data_dir.iter_mut().for_each(strip_member_suffix);
        let store = self.open_store().await?;
        let resumed = self.resumed(store.is_some()).await?;
        if self.undo && resumed.is_none() {
            return Err(self.no_recovery());
        }
        let (chosen, sources) = self.choose(store.as_deref(), resumed.as_ref(), output).await?;
        let inventory = self.take_inventory(store.as_deref(), &chosen).await?;
        let request = match resumed {
            // Undo uses the request in the journal, whatever the current flags are.
            Some(resumed) if self.undo => resumed,
            Some(resumed) => self.request(&chosen, &inventory, Some(&resumed))?,
            None => {
                let mut request = self.request(&chosen, &inventory, None)?;
                self.extend_bump(&mut request, &inventory, store.as_deref(), 0).await;
                request
            }
        };
        let workspace = self.workspace((request, inventory), store, Hosts::default())?;
        self.finish(workspace, sources, None, output).await
    }

    /// Shows the plan, asks for confirmation, runs the plan and reports. `earlier` is the journal of a previous
    /// recovery, which is archived.
    pub(super) async fn finish(
        &self,
        workspace: Workspace,
        sources: Option<Comparison>,
        earlier: Option<Journal>,
        output: Output,
    ) -> Result<()> {
        let plan = make_plan(&workspace.request, &workspace.inventory, workspace.store.is_some())?;
        if output == Output::Table && !self.undo {
            print_plan(&plan);
        }
        let mut printed =
            Printed { sources: sources.as_ref(), plan: &plan, done: None, report: None };
        if self.dry_run {
            if output == Output::Json {
                print::json(&printed);
            }
            return Ok(());
        }
        self.confirm(&workspace)?;
        earlier.iter().try_for_each(|journal| self.archive(journal))?;
        create_private_dir(&workspace.directory)?;
        if !self.undo {
            check_dropped(&workspace).await?;
        }
        let mut journal = Journal::open(&workspace.journal(), &workspace.request)?;
        if self.undo {
            return undo(&workspace, &mut journal).await;
        }
        if workspace.request.in_place.is_some() {
            eprintln!(
                "If this command is interrupted, stopped members stay stopped, even after a reboot. Run it again to resume."
            );
        }
        let done = execute(&workspace, &mut journal).await;
        if done.is_err() && journal.holds_hosts() {
            let rollback =
                if journal.has_served() { "" } else { ", or add --undo to roll it back" };
            eprintln!(
                "The recovery is not finished. Run `quorate-backup-agent recover` to resume it{rollback}."
            );
        }
        printed.done = Some(done?);
        let report = RecoveryReport::make(&workspace, &journal)?;
        let path = report.write(&workspace, &plan.afterwards)?;
        match output {
            Output::Json => print::json(&Printed { report: Some(&report), ..printed }),
            Output::Table => {
                print!("{report}");
                print_section("Afterwards", &plan.afterwards);
                println!("This report is in {}, beside the journal.", path.display());
            }
        }
        Ok(())
    }

    pub(super) async fn open_store(&self) -> Result<Option<Arc<dyn SnapshotStore>>> {
        if self.no_store { Ok(None) } else { self.store.open().await }
    }

    pub(super) fn no_recovery(&self) -> AgentError {
        AgentError::refused(
            format!("there is no recovery in {}", self.work_dir.display()),
            "Set --work-dir to the directory that holds its journal.",
        )
    }

    fn confirm(&self, workspace: &Workspace) -> Result<()> {
        let cluster_id = workspace.inventory.cluster_id();
        if let Some(in_place) = &workspace.request.in_place {
            let names: Vec<_> = in_place.members().map(|(_, member)| member.name()).collect();
            let source = in_place
                .source_member
                .as_ref()
                .map_or("a backup".to_owned(), |it| format!("the data of {it}"));
            let mut question =
                format!("This stops {} and recovers the cluster from {source}.", names.join(", "));
            question.extend(in_place.partition_warning().map(|warning| format!("\n{warning}")));
            return confirm_plan(self.yes, &question, cluster_id);
        }
        if self.yes {
            return Ok(());
        }
        require_terminal()?;
        let question = if self.undo {
            "This rolls back the recovery."
        } else {
            "Confirm that all old members are stopped and that this plan should run."
        };
        confirm(question, cluster_id)
    }

    pub(super) fn access_to(&self, member: &MemberSetup) -> Result<Access> {
        let access = access_for(&self.access, member)?;
        Ok(Access { credentials: self.typed_login.clone().or(access.credentials), ..access })
    }

    pub(super) fn workspace(
        &self,
        (request, inventory): (RecoverRequest, Inventory),
        store: Option<Arc<dyn SnapshotStore>>,
        hosts: Hosts,
    ) -> Result<Workspace> {
        let access = match &request.in_place {
            Some(in_place) => self.access_to(in_place.member(0).1)?,
            None if self.dry_run => Access::default(),
            None => {
                let urls = request.members.iter().filter_map(|it| it.client_url.clone());
                access_at(&self.access, urls.collect())?
            }
        };
        Ok(Workspace {
            request,
            inventory,
            directory: absolute(&self.work_dir)?,
            store,
            access,
            hosts,
            print_line,
            left_running: Mutex::default(),
            cache: StepCache::default(),
            keys: self.store.keys()?,
        })
    }
}

/// Accepts `…/member` in place of the data directory, which is its parent.
pub(super) fn strip_member_suffix(path: &mut PathBuf) {
    let is_inner = path.ends_with("member") && path.join("snap").is_dir();
    if is_inner && path.pop() && path.as_os_str().is_empty() {
        path.push(".");
    }
}
