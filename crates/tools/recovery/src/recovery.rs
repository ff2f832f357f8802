//! A planned recovery, ready to be confirmed and run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::progress::report_step;
use quorate_advice::{Call, Flag};
use quorate_backup::store::SnapshotStore;
use quorate_control::config_file::{remove, with_suffix};
use quorate_files::durable::create_private_dir;
use quorate_observe::member_address::ListedBy;

use crate::addresses::address_of;
use crate::error::{RecoveryError, Result};
use crate::in_pods::state_dir;
use crate::journal::{Journal, Phase, Progress, StepId};
use crate::options::Options;
use crate::plan::Plan;
use crate::preflight::find_old_members;
use crate::prober::Reply;
use crate::rejoin::Rejoin;
use crate::report::RecoveryReport;
use crate::request::{Mode, Succession};
use crate::rollback::prune_saved_states;
use crate::situation::Growth;
use crate::sources::{Choice, Comparison, Examined};
use crate::steps::{check_dropped, execute, steps_of};
use crate::workspace::{JOURNAL, Workspace};
use crate::write_test::{WriteProblem, write_problem};

pub struct Recovery {
    pub(super) workspace: Workspace,
    /// `None` if an earlier run has chosen the source, or if it is a file.
    pub sources: Option<Comparison>,
    /// The survivor's export that the planner made, which `run` reuses as the snapshot.
    examined: Option<Examined>,
    /// An earlier recovery, whose work directory is archived before this recovery runs.
    earlier: Option<Journal>,
}

pub struct Outcome {
    /// One line for each step that this run has done.
    pub done: Vec<String>,
    pub report: RecoveryReport,
    /// `None` in a pod, whose image cannot display a file.
    pub report_file: Option<PathBuf>,
    /// `None` unless the operator should be offered to add hosts.
    pub growth: Option<Growth>,
    /// Set if the test write has failed.
    pub failure: Option<RecoveryError>,
}

impl Recovery {
    pub fn plan(&self) -> Result<Plan> {
        Plan::of(&self.workspace, self.sources.as_ref())
    }

    pub fn is_manual(&self) -> bool {
        matches!(self.workspace.request.mode(), Mode::Manual)
    }

    /// `None` without a store.
    pub fn store(&self) -> Option<&dyn SnapshotStore> {
        self.workspace.store.as_deref()
    }

    /// Whether `--undo` is carried out by [`Self::run`], and not by [`Self::undo`].
    pub fn undoes_rollback(&self) -> bool {
        self.workspace.request.undoes_rollback()
    }

    pub(super) fn new(
        options: &Options,
        workspace: Workspace,
        Choice { compared, examined, objection, .. }: Choice,
        earlier: Option<Journal>,
    ) -> Result<Self> {
        // `--yes` confirms a plan, and does not choose between sources. Its dry run refuses too.
        if options.yes
            && let Some(objection) = objection
        {
            return Err(objection);
        }
        Ok(Self { workspace, sources: compared, examined, earlier })
    }

    pub(super) fn resumed(workspace: Workspace) -> Self {
        Self { workspace, sources: None, examined: None, earlier: None }
    }

    /// `planning` is the time since the launch, less the time spent on questions.
    pub async fn run(
        mut self,
        plan: &Plan,
        planning: Duration,
        is_verbose: bool,
    ) -> Result<Outcome> {
        let confirmed_at = Timestamp::now();
        let workspace = &mut self.workspace;
        // A snapshot takes up a pod's volume, and nobody else can delete it there.
        let is_on_host = !matches!(workspace.request.mode(), Mode::Pods(_));
        if let Some(earlier) = self.earlier.take() {
            if !is_on_host {
                remove(&workspace.snapshot())?;
            }
            archive(&workspace.directory, &earlier)?;
        }
        create_private_dir(&workspace.directory)?;
        check_dropped(workspace).await?;
        if let Some(examined) = self.examined {
            workspace.adopt(examined)?;
        }
        let mut journal = Journal::open(&workspace.directory.join(JOURNAL), &workspace.request)?;
        let result = execute(steps_of(workspace), Some(&mut journal), is_verbose).await;
        let recover = Call::new(["recover"]).line(&workspace.place);
        let resume = format!("The recovery is not finished. Run `{recover}` to resume it");
        match (workspace.request.mode(), journal.phase()) {
            (Mode::Manual, _) => {}
            (mode, _) if result.is_ok() => {
                journal.note(&StepId::Finish, Progress::Checked, "")?;
                if !matches!(mode, Mode::Pods(_)) {
                    Rejoin::forget()?;
                }
            }
            (Mode::Pods(_), Phase::Restoring | Phase::Serving) => {
                report_step("The recovery is not finished. Run this command again to resume it.");
            }
            (_, Phase::Restoring) => {
                let flags = if workspace.request.undoes_rollback() {
                    format!("{} {}", Flag::Undo, Flag::Abandon)
                } else {
                    Flag::Undo.to_string()
                };
                report_step(&format!("{resume}, or add {flags} to roll it back."));
            }
            (_, Phase::Serving) => report_step(&format!("{resume}.")),
            _ => {}
        }
        let done = result?;
        let problem = match journal.is_done(&StepId::StartFirst) {
            true => Box::pin(write_problem(workspace)).await,
            false => None,
        };
        // A resumed run is timed from the journal's start.
        let began = journal.started_at();
        let began = if began < confirmed_at { began } else { confirmed_at - planning };
        let failure = problem.as_ref().and_then(WriteProblem::error);
        let report = RecoveryReport::make(workspace, (&journal, began), plan, problem)?;
        if !is_on_host {
            remove(&workspace.snapshot())?;
            prune_saved_states(&state_dir())?;
        }
        let report_file = Some(report.write(workspace, plan)?).filter(|_| is_on_host);
        let growth = growth_after(workspace).await;
        Ok(Outcome { done, report, report_file, growth, failure })
    }
}

/// `None` unless a finished recovery has left out members that other hosts could replace. A survivor whose
/// peers are all off is not kept waiting for an answer.
async fn growth_after(workspace: &Workspace) -> Option<Growth> {
    let Mode::InPlace(plan) = workspace.request.mode() else { return None };
    if workspace.request.succession == Succession::Rehearsal {
        return None;
    }
    if plan.members().count() >= plan.old_members.len() || !plan.first().accepts_other_hosts() {
        return None;
    }
    let others = find_old_members(&workspace.access, &workspace.prober, plan).await;
    let up = others.iter().filter(|other| other.reply > Reply::Silent && !other.is_local);
    let addresses = up.map(|other| address_of(other.member, ListedBy::Data));
    let returned = Vec::from_iter(addresses.filter_map(|it| it.login_host().parse().ok()));
    let request = &workspace.request;
    if returned.is_empty() && request.source_member() == Some(&request.first().name) {
        return None;
    }
    let endpoint = plan.first().client_url()?.clone();
    Some(Growth { endpoint, cluster_id: request.cluster_id().ok()?.to_string(), returned })
}

fn archive(work_dir: &Path, earlier: &Journal) -> Result<()> {
    let suffix = earlier.started_at().strftime(".%Y%m%dT%H%M%SZ").to_string();
    let mut name = with_suffix(work_dir, &suffix).into_os_string();
    while Path::new(&name).exists() {
        name.push("+");
    }
    std::fs::rename(work_dir, &name).map_err(RecoveryError::io("rename", work_dir))?;
    report_step(&format!("  ✓ moved the earlier recovery's files to {}", name.display()));
    Ok(())
}
