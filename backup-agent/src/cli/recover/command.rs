//! `recover`: the guided recovery, interactive on a terminal or driven by flags.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_advice::{Call, Flag, Place};
use quorate_backup::error::BackupError;
use quorate_context::{Context, Output, Ui};
use quorate_host::installation::{configured_user_recovery_dir, user_recovery_dir};
use quorate_recovery::chart::Pod;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::pods::{discard_upload, with_chart_hint};
use quorate_recovery::{
    Comparison, Options, Outcome, Plan, Question, Recovery, RecoveryReport, Task,
    may_use_service_store,
};
use serde::Serialize;

use super::backups::AfterRecovery;
use super::dialogue::Dialogue;
use super::flags::RecoverCommand;
use super::screen::{command_line, comparison_text, next_text, plan_text, say, warnings};
use super::terminal::Terminal;
use super::wizard;
use crate::cli::setup::HostOutcome;

#[derive(Serialize)]
struct Printed<'a> {
    /// Absent if an earlier run has already chosen the source.
    sources: Option<&'a Comparison>,
    plan: &'a Plan,
    /// One line per step that was done or undone; absent for a dry run.
    done: Option<&'a [String]>,
    /// What was lost, how long it took; absent for a dry run and a rollback.
    report: Option<&'a RecoveryReport>,
    /// The hosts whose backups were to be set up afterwards.
    backups: &'a [HostOutcome],
}

/// Makes `call` find this recovery. After a user recovery, `sudo` would select the host's instead.
fn as_caller(call: Call) -> Call {
    match configured_user_recovery_dir() {
        Some(dir) => Call { variable: Some(("QUORATE_USER_RECOVERY_DIR", dir)), ..call },
        None if user_recovery_dir().is_some() => call,
        None => call.as_root(),
    }
}

impl RecoverCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let place = &context.place;
        self.check()?;
        context.connection.require_this_host().await.map_err(crate::cli::cluster::convert)?;
        let options = &self.options(place.clone());
        let terminal = &Terminal::new(context, Some(&self.store), self.yes);
        if options.is_manual() || Pod::from_env()?.is_none() {
            return self.guide(options, terminal).await;
        }
        let result = self.guide(options, terminal).await;
        if self.from_file.is_some() {
            discard_upload();
        }
        result.map_err(with_chart_hint)
    }

    async fn guide(&self, options: &Options, terminal: &Terminal) -> Result<()> {
        let mut dialogue = Dialogue::new(options, terminal);
        loop {
            match Box::pin(self.recover(&mut dialogue)).await {
                // A backup's users are known only once it is downloaded. Nothing has been stopped by then.
                Err(RecoveryError::Credentials(refusal)) => {
                    Box::pin(wizard::ask(&mut dialogue, Question::Credentials, *refusal)).await?;
                }
                result => return result,
            }
        }
    }

    async fn recover(&self, dialogue: &mut Dialogue<'_>) -> Result<()> {
        let terminal = dialogue.terminal;
        let ui = &terminal.ui;
        let planned = wizard::plan(dialogue).await;
        let recovery = match planned.map_err(|error| dialogue.with_answers(error))? {
            Task::Recovery(recovery) => recovery,
            Task::Nothing(reason) => {
                if !reason.is_empty() {
                    ui.note(reason);
                }
                return Ok(());
            }
        };
        Box::pin(self.carry_out(recovery, dialogue)).await
    }

    /// Shows the plan, and runs it once it is confirmed.
    async fn carry_out(&self, recovery: Box<Recovery>, dialogue: &Dialogue<'_>) -> Result<()> {
        let terminal = dialogue.terminal;
        let ui = &terminal.ui;
        let mut plan = recovery.plan()?;
        let sources = recovery.sources.clone();
        // Standard output is reserved for the JSON document.
        let show = |text: &str| match ui.format() {
            Output::Table => ui.print(text.trim_end()),
            Output::Json if self.yes || self.dry_run => {}
            Output::Json => ui.note(text.trim_end()),
        };
        let options = &dialogue.options;
        let is_undo = options.is_undo() && (options.abandon || !recovery.undoes_rollback());
        let mut backups = None;
        if is_undo {
            show(&undo_text(ui, &plan));
        } else {
            backups = Box::pin(AfterRecovery::plan(&mut plan, terminal, &options.place)).await;
            show(&self.plan_text(ui, &plan, sources.as_ref(), &dialogue.answers()));
        }
        let print_json = |done: Option<&[String]>,
                          report: Option<&RecoveryReport>,
                          backups: &[HostOutcome]| {
            if ui.is_json() {
                ui.json(&Printed { sources: sources.as_ref(), plan: &plan, done, report, backups });
            }
        };
        if self.dry_run {
            print_json(None, None, &[]);
            return Ok(());
        }
        let cluster_id = &plan.summary.cluster_id;
        if is_undo {
            let undone = Box::pin(recovery.undo(|| terminal.confirm(cluster_id))).await?;
            undone.closing.iter().for_each(|line| say(ui, line));
            print_json(Some(&undone.done), None, &[]);
            return Ok(());
        }
        // A rollback stops a working cluster, so it is not confirmed by the same word as a recovery.
        let prefix = if plan.summary.is_rollback { "rollback-" } else { "" };
        terminal.confirm_with(prefix, cluster_id)?;
        ui.note("");
        let is_finished = Arc::new(AtomicBool::new(false));
        tokio::spawn(explain_interruption(ui.clone(), Arc::clone(&is_finished)));
        let outcome = Box::pin(recovery.run(&plan, terminal.time_worked(), self.verbose)).await?;
        is_finished.store(true, Ordering::Relaxed);
        show(&self.outcome_text(ui, &plan, &outcome, &options.place));
        // The clients come first, so the operator has the next steps while the backups are set up.
        let backups = match backups {
            Some(backups) => Box::pin(backups.run(options, terminal)).await?,
            None => Vec::new(),
        };
        print_json(Some(&outcome.done), Some(&outcome.report), &backups);
        outcome.failure.map_or(Ok(()), Err)?;
        let Some(growth) = &outcome.growth else { return Ok(()) };
        Box::pin(dialogue.offer_growth(growth)).await
    }

    /// Whether the installed backup service's settings, such as its store, may apply to this recovery.
    pub fn may_use_service_store(&self) -> bool {
        may_use_service_store(&self.options(Place::default()))
    }

    pub fn is_manual(&self) -> bool {
        self.options(Place::default()).is_manual()
    }

    fn plan_text(
        &self,
        ui: &Ui,
        plan: &Plan,
        sources: Option<&Comparison>,
        answers: &[String],
    ) -> String {
        let summary = &plan.summary;
        let mut notes = warnings(&summary.warnings);
        notes.extend(summary.precaution.clone());
        let mut details = String::new();
        if self.verbose {
            details = format!("{}{plan}\n", sources.map(comparison_text).unwrap_or_default());
        } else {
            let flags = command_line(&[answers, &[Flag::DryRun.into(), "-v".into()]].concat());
            notes.push(format!("Add {flags} to see every source, edit and step."));
        }
        let source = std::slice::from_ref(&summary.source);
        let rows = [
            ("Recover from", source),
            ("Data loss", &summary.losses),
            ("Changes", &summary.changes),
        ];
        details + &plan_text(ui, &summary.verdict, &rows, &notes)
    }

    fn outcome_text(&self, ui: &Ui, plan: &Plan, outcome: &Outcome, place: &Place) -> String {
        let report = &outcome.report;
        let mut text = if self.verbose { report.to_string() } else { String::new() };
        text += &format!("\n{}{}", ui.wrap("", &report.verdict), next_text(ui, &plan.next));
        text.extend(outcome.report_file.iter().map(|path| format!("Report: {}", path.display())));
        if !self.undo && report.is_in_place {
            let mut undo = Call::new(["recover"]).with(Flag::Undo).with_store();
            if let Some(path) = &self.work_dir {
                undo = undo.with(format!("{}={}", Flag::WorkDir, path.display()));
            }
            text += &format!("\nTo undo: {}", as_caller(undo).line(place));
        } else if !self.undo && plan.summary.is_rollback {
            text += "To undo, run `recover --undo` for this release.";
        }
        text
    }
}

/// Every step is safe to interrupt, but the operator must know that the job is not done.
async fn explain_interruption(ui: Ui, is_finished: Arc<AtomicBool>) {
    if tokio::signal::ctrl_c().await.is_ok() {
        ui.note(if is_finished.load(Ordering::Relaxed) {
            "\nInterrupted. The cluster is recovered. To add hosts, run `recover` again.\n\
             If backups were still being set up, run `backup setup --ssh`."
        } else {
            "\nInterrupted. Members may stay stopped until you run `recover` again, or `recover --undo`."
        });
        std::process::exit(BackupError::Cancelled.exit_code().into());
    }
}

fn undo_text(ui: &Ui, plan: &Plan) -> String {
    let text = if plan.summary.is_rehearsal {
        "This ends the rehearsal, and brings back this host's old data and settings."
    } else if plan.summary.is_rollback {
        "This undoes the rollback, and brings back the old data and settings. Clients lose any writes since the rollback."
    } else {
        "This rolls back the recovery, and brings back the old data and settings. Clients \
         lose every write since the recovery, and the cluster is again as damaged or as lost as it was."
    };
    ui.wrap("", text)
}
