//! `--dry-run` prints the plan for a cluster change; `--guarded` applies it only if its safety
//! checks pass. The checks are in `quorate_cluster::plan`. Without these flags, commands run
//! unchecked, as in etcdctl.

use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Output;
use quorate_cluster::audit::compare_voters;
use quorate_cluster::plan::{ConfirmedPlan, Plan, PlanError, StepOutput, Verdict};
use quorate_observe::{ClusterSnapshot, Collector, UnmatchedState};
use std::sync::Arc;

#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub struct Guard {
    /// Print the safety checks and planned steps without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Apply the change only if all safety checks pass
    #[arg(long)]
    guarded: bool,
}

impl Guard {
    /// Inspects the cluster, builds the plan and prints its warnings. A dry run prints the whole plan
    /// and returns `None`. There is no prompt: a plan is confirmed if no check blocks it.
    ///
    /// # Errors
    /// The cluster is unreachable, or a check blocks the change.
    pub async fn confirm(
        self,
        session: &Session,
        plan: impl FnOnce(&ClusterSnapshot) -> Plan,
    ) -> Outcome<Option<ConfirmedPlan>> {
        self.confirm_comparing(session, |_| false, plan).await
    }

    /// Like [`Guard::confirm`], but first compares the voters' hashes if `needs_comparison` returns true.
    pub async fn confirm_comparing(
        self,
        session: &Session,
        needs_comparison: impl FnOnce(&ClusterSnapshot) -> bool,
        plan: impl FnOnce(&ClusterSnapshot) -> Plan,
    ) -> Outcome<Option<ConfirmedPlan>> {
        let cluster = inspect(session, needs_comparison).await?;
        self.confirm_with_warnings(session, plan(&cluster))
    }

    /// Like [`Guard::confirm`], for a plan that is already built.
    pub fn confirm_with_warnings(
        self,
        session: &Session,
        plan: Plan,
    ) -> Outcome<Option<ConfirmedPlan>> {
        // A dry run shows warnings in the plan, and a blocked plan reports only why it is blocked.
        if !self.dry_run && !plan.is_blocked() {
            let warnings = plan.checks.iter().filter(|check| check.verdict == Verdict::Warns);
            warnings.for_each(|check| session.ui().warn(&check.found));
        }
        self.confirm_plan(session, plan)
    }

    /// Like [`Guard::confirm_with_warnings`], but prints no warnings.
    pub fn confirm_plan(self, session: &Session, plan: Plan) -> Outcome<Option<ConfirmedPlan>> {
        if self.dry_run {
            print_dry_run(&plan, session)?;
            return match plan.is_blocked() {
                true => Err(Failure::new(exit::ERROR, "the plan is blocked")),
                false => Ok(None),
            };
        }
        let confirmed = plan.confirm().map_err(failure)?;
        session.ui().survive_closed_stdout();
        Ok(Some(
            confirmed
                .with_metrics_urls(session.metrics_urls.clone())
                .with_place(session.place().clone()),
        ))
    }

    /// Whether either flag was given.
    pub fn is_enabled(self) -> bool {
        self.dry_run || self.guarded
    }
}

/// Runs the plan, unless this is a dry run, and returns the output of each step.
pub async fn outputs(
    confirmed: Option<ConfirmedPlan>,
    session: &Session,
) -> Outcome<Vec<StepOutput>> {
    let mut outputs = Vec::new();
    if let Some(confirmed) = confirmed {
        confirmed.run(&session.client, |_, output| outputs.push(output)).await.map_err(failure)?;
    }
    Ok(outputs)
}

/// Runs the plan, and prints each finished step.
pub async fn run_steps(confirmed: ConfirmedPlan, session: &Session) -> Outcome {
    let mut done = Vec::new();
    let run = confirmed.run(&session.client, |step, _| {
        session.printer.print_text(format!("Done: {}", step.what));
        done.push(step.what.clone());
    });
    run.await.map_err(failure)?;
    session.printer.print(&Output::Plain { lines: Vec::new(), fields: vec![("done", done.into())] })
}

/// Collects the cluster's current state to plan with. Also compares the voters' hashes if
/// `needs_comparison` returns true.
pub async fn inspect(
    session: &Session,
    needs_comparison: impl FnOnce(&ClusterSnapshot) -> bool,
) -> Outcome<Arc<ClusterSnapshot>> {
    let (config, metrics_urls) = (session.client.config().clone(), &session.metrics_urls);
    let collector =
        Collector::start_once(config, metrics_urls, session.place(), session.command_timeout());
    let cluster = collector.settle().await;
    if cluster.members.is_empty() {
        return Err(no_member_list(&cluster));
    }
    match needs_comparison(&cluster) {
        true => Ok(Arc::new(Box::pin(compare_voters(&session.client, &collector)).await)),
        false => Ok(cluster),
    }
}

/// The error for a cluster whose member list could not be fetched from any endpoint.
fn no_member_list(cluster: &ClusterSnapshot) -> Failure {
    let reasons =
        cluster.unmatched_endpoints.iter().filter_map(|unmatched| match &unmatched.state {
            UnmatchedState::Silent { reason } | UnmatchedState::Refused { reason, .. } => {
                Some(format!("{}: {reason}", unmatched.endpoint))
            }
            // These endpoints respond, so they are not why the member list is missing.
            UnmatchedState::OtherCluster { .. } | UnmatchedState::NotListed { .. } => None,
        });
    let reasons: Vec<String> = reasons.collect();
    let text = format!(
        "cannot plan the change: failed to fetch the member list ({}). Check --endpoints and \
         --user, and that the members are running.",
        if reasons.is_empty() { "no response in time".to_owned() } else { reasons.join("; ") }
    );
    Failure::new(exit::ERROR, text)
}

pub fn failure(error: PlanError) -> Failure {
    Failure::new(exit::ERROR, error.to_string())
}

/// The plan as text, with its impact first.
pub fn describe(plan: &Plan) -> Vec<String> {
    let mut lines = vec![format!("Plan: {}", plan.title), String::new(), "Impact".to_owned()];
    lines.extend(plan.effects.iter().map(|effect| format!("  {effect}")));
    lines.push(format!("Rollback\n  {}", plan.undo));
    lines.push("Checks".to_owned());
    for check in &plan.checks {
        lines.push(format!("  {:<8} {}", check.verdict.label(), check.found));
    }
    lines.push("Steps".to_owned());
    for (index, step) in plan.steps.iter().enumerate() {
        lines.push(format!("  {}. {}", index + 1, step.what));
        lines.push(format!("     {}", step.command));
    }
    lines
}

fn print_dry_run(plan: &Plan, session: &Session) -> Outcome {
    let mut lines = describe(plan);
    lines.push("Nothing was changed.".to_owned());
    let json = serde_json::to_value(plan).unwrap_or_default();
    let field = |name: &'static str| (name, json[name].clone());
    let mut fields: Vec<_> = ["title", "checks", "steps", "effects", "undo"].map(field).to_vec();
    fields.insert(1, ("blocked", plan.is_blocked().into()));
    session.printer.print(&Output::Plain { lines, fields })
}
