//! Runs or undoes a list of steps, and journals each before the next action.
//!
//! A step that an earlier run verified is skipped. A step that was only started is repeated, so each
//! step first cleans up after an interrupted attempt.

use std::time::Duration;

use quorate_advice::progress::{self, report_step};

use super::Step;
use super::step::SKIPPED;
use crate::error::Result;
use crate::journal::{Journal, Progress};

/// A step that takes longer gets a spinner.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// Returns what each step found. Without a journal, every step runs.
pub async fn execute(
    steps: Vec<Step<'_>>,
    mut journal: Option<&mut Journal>,
    is_verbose: bool,
) -> Result<Vec<String>> {
    let (n_steps, mut evidence) = (steps.len(), Vec::new());
    for (number, step) in (1..).zip(steps) {
        let (id, heading) =
            (&step.planned.id, format!("[{number}/{n_steps}] {}", step.planned.title));
        let is_done = journal.as_ref().is_some_and(|journal| {
            journal.is_done(id) && step.repeats_until.iter().all(|later| journal.is_done(later))
        });
        if is_done {
            if let Some(recheck) = step.recheck {
                recheck.await?;
            }
            if is_verbose {
                report_step(&format!("{heading}: already done"));
            }
            continue;
        }
        let mut note = |progress, detail: &str| {
            journal.iter_mut().try_for_each(|journal| journal.note(id, progress, detail))
        };
        note(Progress::Begun, "")?;
        if is_verbose {
            report_step(&heading);
        }
        let found = match with_progress(&step.planned.title, step.run).await {
            Ok(found) => found,
            Err(error) => return note(Progress::Failed, &error.to_string()).and(Err(error)),
        };
        note(Progress::Checked, &found)?;
        match step.brief {
            _ if found.starts_with(SKIPPED) => report_step(&format!("  ! {found}")),
            _ if is_verbose => report_step(&format!("      checked: {found}")),
            Some(brief) => report_step(&format!("  ✓ {}", brief.replace("{}", &found))),
            None => {}
        }
        evidence.push(format!("{id}: {found}"));
    }
    Ok(evidence)
}

async fn with_progress<T>(title: &str, mut run: impl Future<Output = T> + Unpin) -> T {
    if let Ok(result) = tokio::time::timeout(QUIET_PERIOD, &mut run).await {
        return result;
    }
    let _spinner = progress::Progress::work(format!("    {title:.66}"));
    run.await
}

/// Undoes the steps that have begun, in reverse order. Returns what each has done.
pub async fn undo(steps: Vec<Step<'_>>, journal: &mut Journal) -> Result<Vec<String>> {
    let mut undone = Vec::new();
    for step in steps.into_iter().rev() {
        let id = &step.planned.id;
        let needs_undo = journal.progress(id).is_some_and(|progress| progress != Progress::Undone);
        let Some(undo) = step.undo.filter(|_| needs_undo) else { continue };
        let done = undo.await?;
        journal.note(id, Progress::Undone, &done)?;
        report_step(&format!("  ✓ {done}"));
        undone.push(format!("{id}: {done}"));
    }
    Ok(undone)
}
