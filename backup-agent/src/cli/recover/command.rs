//! `recover`: the guided recovery, interactive on a terminal or driven by flags.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use clap::Args;
use serde::Serialize;

use super::request::absolute;
use crate::catalogue::BackupSelector;
use crate::cli::flags::{AccessFlags, OptionalStoreFlags, Output};
use crate::cli::print;
use crate::cli::prompt::{confirm, is_interactive};
use crate::error::{AgentError, Result};
use crate::recover::{
    Access, Comparison, Inventory, Journal, Plan, RecoverRequest, RecoveryReport, StepCache, Tail,
    Workspace, check_dropped, execute, make_plan, undo,
};
use crate::store::SnapshotStore;
use crate::system::durable::create_private_dir;
use crate::system::progress::print_line;

#[derive(Args, Debug)]
pub struct RecoverCommand {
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
    #[arg(long, help_heading = "Target")]
    pub(super) name: Option<String>,
    /// Members of the new cluster: name=peer-url,… When resuming, members that have not joined can be changed or omitted [default:
    /// the old members]
    #[arg(long, help_heading = "Target")]
    pub(super) initial_cluster: Option<String>,
    /// Client URL of each member: name=client-url,… [default: the old URLs]
    #[arg(long, help_heading = "Target")]
    pub(super) client_urls: Option<String>,
    /// Data directory to create for the first member; must be empty or not exist
    #[arg(long, help_heading = "Target")]
    pub(super) data_dir: Option<PathBuf>,
    /// Seed of the new cluster and member IDs [default: generated]
    #[arg(long, help_heading = "Target")]
    pub(super) initial_cluster_token: Option<String>,
    /// Increase the revision by this amount and mark earlier revisions as compacted; 0 disables this [default: 1000000000, or 0 when
    /// recovering a single-node cluster from its data directory]
    #[arg(long, help_heading = "Target")]
    pub(super) bump_revision: Option<u64>,

    /// Directory for the journal and intermediate files
    #[arg(long, env = "QUORATE_BACKUP_RECOVER_DIR", default_value = "quorate-recovery")]
    pub(super) work_dir: PathBuf,
    /// Backend quota in bytes [default: the old quota, or more if the data needs it]
    #[arg(long, value_name = "BYTES", help_heading = "Target")]
    pub(super) quota_backend_bytes: Option<u64>,
    /// Server binary in the printed start commands [default: etcd if the survivor ran etcd, otherwise quorate-server]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    pub(super) server_binary: Option<PathBuf>,
    /// Shell command that starts a member. It receives QUORATE_RECOVER_NAME, _DATA_DIR (first member only), _PEER_URLS, _CLIENT_URLS,
    /// _LISTEN_PEER_URLS, _LISTEN_CLIENT_URLS, _INITIAL_CLUSTER, _INITIAL_CLUSTER_STATE and _QUOTA_BACKEND_BYTES. Without a hook, the
    /// start commands are printed for you to run
    #[arg(long)]
    pub(super) start_hook: Option<String>,
    /// Seconds to wait for each member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    pub(super) wait: u64,
    /// Skip the check that the old members are stopped. Use only if you have verified it
    #[arg(long)]
    pub(super) others_are_off: bool,
    /// Continue even if a server has used the survivor's data since it was read. Those writes are lost
    #[arg(long)]
    pub(super) without_later_writes: bool,
    /// Show the plan and exit
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub(super) yes: bool,
    /// Roll back the recovery in --work-dir
    #[arg(long)]
    pub(super) undo: bool,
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
        self.from_data_dir.iter_mut().for_each(strip_member_suffix);
        let store = self.store.open().await?;
        let resumed = self.resumed(store.is_some()).await?;
        if self.undo && resumed.is_none() {
            return Err(AgentError::refused(
                format!("there is no recovery in {}", self.work_dir.display()),
                "Set --work-dir to the directory that holds its journal.",
            ));
        }
        let (chosen, sources) = self.choose(store.as_deref(), resumed.as_ref(), output).await?;
        let inventory = self.take_inventory(store.as_deref(), &chosen).await?;
        let request = match resumed {
            // Undo uses the request in the journal, whatever the current flags are.
            Some(resumed) if self.undo => resumed,
            resumed => self.request(&chosen, &inventory, resumed.as_ref())?,
        };
        let plan = make_plan(&request, &inventory, store.is_some());
        if output == Output::Table && !self.undo {
            print_plan(&plan);
        }
        if self.dry_run {
            if output == Output::Json {
                let (sources, done, report) = (sources.as_ref(), None, None);
                print::json(&Printed { sources, plan: &plan, done, report });
            }
            return Ok(());
        }
        self.confirm(inventory.cluster_id())?;
        let workspace = self.workspace(request, inventory, store)?;
        if !self.undo {
            check_dropped(&workspace).await?;
        }
        let mut journal = Journal::open(&workspace.journal(), &workspace.request)?;
        if self.undo {
            return undo(&workspace, &mut journal).await;
        }
        let done = Some(execute(&workspace, &mut journal).await?);
        let report = RecoveryReport::make(&workspace, &journal)?;
        let path = report.write(&workspace)?;
        match output {
            Output::Json => {
                let (sources, report) = (sources.as_ref(), Some(&report));
                print::json(&Printed { sources, plan: &plan, done, report });
            }
            Output::Table => {
                print!("{report}");
                println!("Afterwards");
                plan.afterwards.iter().for_each(|line| println!("  {line}"));
                println!("This report is in {}, beside the journal.", path.display());
            }
        }
        Ok(())
    }

    fn confirm(&self, cluster_id: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        if !is_interactive() {
            return Err(AgentError::refused(
                "cannot ask for confirmation: no terminal",
                "Review the plan with --dry-run, then add --yes.",
            ));
        }
        let question = if self.undo {
            "This rolls back the recovery."
        } else {
            "Confirm that all old members are stopped and that this plan should run."
        };
        confirm(question, cluster_id)
    }

    fn workspace(
        &self,
        request: RecoverRequest,
        inventory: Inventory,
        store: Option<Arc<dyn SnapshotStore>>,
    ) -> Result<Workspace> {
        let directory = absolute(&self.work_dir)?;
        create_private_dir(&directory)?;
        let credentials = self.access.credentials()?;
        Ok(Workspace {
            request,
            inventory,
            directory,
            store,
            access: Access { tls: self.access.tls(), credentials },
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

fn print_plan(plan: &Plan) {
    println!("Found");
    plan.found.iter().for_each(|line| println!("  {line}"));
    println!("Lost");
    plan.losses.iter().for_each(|line| println!("  {line}"));
    println!("Steps");
    for (number, step) in (1..).zip(&plan.steps) {
        println!("  {number}. {}", step.title);
        step.equivalent.iter().for_each(|line| println!("       = {line}"));
        println!("     check: {}", step.check);
        println!("     undo:  {}", step.undo);
    }
    println!("Afterwards");
    plan.afterwards.iter().for_each(|line| println!("  {line}"));
}
