//! `recover`: the guided recovery on a terminal, and the same without questions by flags.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use clap::Args;
use serde::Serialize;

use super::request::absolute;
use crate::catalogue::Wanted;
use crate::cli::flags::{AccessFlags, OptionalStoreFlags, Output};
use crate::cli::print;
use crate::cli::prompt::{confirm, is_interactive};
use crate::error::{AgentError, Result};
use crate::recover::{
    Access, Comparison, Inventory, Journal, Plan, RecoverRequest, RecoveryReport, Seen, Tail,
    Workspace, check_dropped, execute, make_plan, undo,
};
use crate::store::SnapshotStore;
use crate::system::durable::create_private_dir;
use crate::system::progress::say;

/// Flags of `recover`.
#[derive(Args, Debug)]
pub struct RecoverCommand {
    /// Recover from the data directory of a member whose process is down. Given several times, the best of them and of what
    /// --store has is taken
    #[arg(long, conflicts_with = "from_backup", value_name = "DIR", help_heading = "Source")]
    pub(super) from_data_dir: Vec<PathBuf>,
    /// Its write-ahead log, where that is elsewhere; one for each --from-data-dir
    #[arg(long, requires = "from_data_dir", value_name = "DIR", help_heading = "Source")]
    pub(super) from_wal_dir: Vec<PathBuf>,
    /// What to do with entries at the end of its log that are not known to be committed
    #[arg(long, value_enum, default_value_t, help_heading = "Source")]
    pub(super) tail: Tail,
    /// Recover from a backup in --store: an id, or `latest` for the newest state it has, recorded changes included
    #[arg(long, help_heading = "Source")]
    pub(super) from_backup: Option<Wanted>,
    /// Recover from a snapshot file: of etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd. No store is needed
    #[arg(long, conflicts_with_all = ["from_data_dir", "from_backup"], value_name = "FILE", help_heading = "Source")]
    pub(super) from_file: Option<PathBuf>,
    /// Which cluster's `latest`, where several share the store (hexadecimal id)
    #[arg(long, help_heading = "Source")]
    pub(super) cluster_id: Option<String>,

    /// Member to restore first; by default the survivor, or the first of --initial-cluster
    #[arg(long, help_heading = "Target")]
    pub(super) name: Option<String>,
    /// Members the cluster shall have: name=peer-url,…; by default those it had. When resuming, members that have not joined can be
    /// changed or left out
    #[arg(long, help_heading = "Target")]
    pub(super) initial_cluster: Option<String>,
    /// Where clients reach each member: name=client-url,…; by default as they were
    #[arg(long, help_heading = "Target")]
    pub(super) client_urls: Option<String>,
    /// Data directory to make for the first member; absent or empty
    #[arg(long, help_heading = "Target")]
    pub(super) data_dir: Option<PathBuf>,
    /// Seed of the new ids; by default made anew
    #[arg(long, help_heading = "Target")]
    pub(super) initial_cluster_token: Option<String>,
    /// Raise the revision by this much and mark everything before as compacted; 0 leaves it. By default 1000000000, and 0 from the only
    /// member of a cluster
    #[arg(long, help_heading = "Target")]
    pub(super) bump_revision: Option<u64>,

    /// Directory for the journal and everything made on the way
    #[arg(long, env = "QUORATE_BACKUP_RECOVER_DIR", default_value = "quorate-recovery")]
    pub(super) work_dir: PathBuf,
    /// Quota of the members in bytes; by default theirs, or what the data needs where that is more
    #[arg(long, value_name = "BYTES", help_heading = "Target")]
    pub(super) quota_backend_bytes: Option<u64>,
    /// Server that the start lines name; by default etcd for a survivor of etcd, else quorate-server
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    pub(super) server_binary: Option<PathBuf>,
    /// Shell command that starts a member, told which by QUORATE_RECOVER_NAME, _DATA_DIR (first member only),
    /// _PEER_URLS, _CLIENT_URLS, _LISTEN_PEER_URLS, _LISTEN_CLIENT_URLS, _INITIAL_CLUSTER,
    /// _INITIAL_CLUSTER_STATE and _QUOTA_BACKEND_BYTES. Without it the start lines are shown
    #[arg(long)]
    pub(super) start_hook: Option<String>,
    /// Seconds to wait for each member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    pub(super) wait: u64,
    /// Do not probe whether the old members are off: you have made sure
    #[arg(long)]
    pub(super) others_are_off: bool,
    /// Go on although a server has run on the survivor's data since they were read: what it took then is lost
    #[arg(long)]
    pub(super) without_later_writes: bool,
    /// Only show the plan
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask
    #[arg(long)]
    pub(super) yes: bool,
    /// Take back what the recovery in --work-dir has done
    #[arg(long)]
    pub(super) undo: bool,
    #[command(flatten)]
    pub(super) store: OptionalStoreFlags,
    #[command(flatten)]
    pub(super) access: AccessFlags,
}

#[derive(Serialize)]
struct Printed<'a> {
    /// What was compared; absent where an earlier run has decided.
    sources: Option<&'a Comparison>,
    plan: &'a Plan,
    /// One line per step that was done; absent for a dry run.
    done: Option<Vec<String>>,
    /// What was lost, how long it took; absent for a dry run.
    report: Option<&'a RecoveryReport>,
}

impl RecoverCommand {
    /// Runs the command.
    pub async fn run(mut self, output: Output) -> Result<()> {
        self.from_data_dir.iter_mut().for_each(step_out);
        let store = self.store.open().await?;
        let begun = self.begun(store.is_some()).await?;
        if self.undo && begun.is_none() {
            return Err(AgentError::refused(
                format!("there is no recovery in {}", self.work_dir.display()),
                "Name the directory of its journal with --work-dir.",
            ));
        }
        let (chosen, sources) = self.choose(store.as_deref(), begun.as_ref(), output).await?;
        let inventory = self.take_inventory(store.as_deref(), &chosen).await?;
        let request = match begun {
            // Whatever flags it had: they are in its journal.
            Some(begun) if self.undo => begun,
            begun => self.request(&chosen, &inventory, begun.as_ref())?,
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
                "nobody can be asked: this is no terminal",
                "Look at the plan with --dry-run, then say --yes.",
            ));
        }
        let question = if self.undo {
            "This takes back what the recovery has done."
        } else {
            "Are all old members off, and shall this be done?"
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
            say,
            left_running: Mutex::default(),
            seen: Seen::default(),
            keys: self.store.keys()?,
        })
    }
}

/// `…/member` is where the files are, and what many name; the data directory is the one above.
pub(super) fn step_out(path: &mut PathBuf) {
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
