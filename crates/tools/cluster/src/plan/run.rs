//! Runs a confirmed plan step by step, repeating the checks before each. Stops at the first failure, or between two
//! steps on request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_client::{Client, ClientError, Config};
use tokio::sync::{mpsc, watch};

use super::execute::{StepError, StepOutput, execute};
use super::preconditions::{blocking_reason, retry_timeout, step_checks};
use super::progress::Progress;
use super::{Action, AuditRecord, Outcome, Plan, Step, StepRecord, lost_response, wait};
use crate::membership::is_transient;
use quorate_observe::{ClusterSnapshot, Collector, MemberId};

/// The first step skips the repeated checks if the plan's snapshot is younger than this.
const PLAN_FRESH_FOR: Duration = Duration::from_secs(2);

/// Timeout for taking a snapshot between two steps.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay before a step polls the cluster again or repeats a request.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Why a plan did not start or did not finish.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// A check blocks the plan.
    #[error("{reason}. Nothing was changed.")]
    Blocked {
        /// The failed check.
        reason: String,
    },
    /// The health read before a step failed, so the step did not run.
    #[error("stopped before step {number} ({what}): the cluster no longer serves reads: {cause}")]
    Unhealthy {
        /// The step number, starting at 1.
        number: usize,
        what: String,
        cause: Box<ClientError>,
    },
    /// A check that passed during planning now fails, or the operator stopped the plan.
    #[error("stopped before step {number} ({what}): {reason}")]
    Stopped {
        /// The step number, starting at 1.
        number: usize,
        what: String,
        reason: String,
    },
    /// A step failed, and the remaining steps did not run.
    #[error("step {number} ({what}) failed: {}. The remaining steps were not run.", explain(cause, *outcome))]
    Failed {
        /// The step number, starting at 1.
        number: usize,
        what: String,
        cause: Box<StepError>,
        /// A step whose response was lost can take effect anyway.
        outcome: Outcome,
    },
}

/// The cause of a step's failure, and what it means for the cluster.
fn explain(cause: &StepError, outcome: Outcome) -> String {
    match outcome {
        Outcome::NotDone => cause.to_string(),
        Outcome::Done => format!("{cause}; the step took effect anyway"),
        Outcome::Unknown => {
            format!(
                "{cause}; the step can still take effect, so check the cluster before you retry"
            )
        }
    }
}

impl PlanError {
    /// The client error, if a request failed.
    pub fn call(&self) -> Option<&ClientError> {
        match self {
            PlanError::Unhealthy { cause, .. } => Some(cause),
            PlanError::Failed { cause, .. } => match &**cause {
                StepError::Call(error) | StepError::Defragment { cause: error, .. } => Some(error),
                _ => None,
            },
            PlanError::Blocked { .. } | PlanError::Stopped { .. } => None,
        }
    }

    /// The reason without the step, for displays that already show the step.
    pub fn reason(&self) -> String {
        match self {
            PlanError::Blocked { .. } => self.to_string(),
            PlanError::Unhealthy { cause, .. } => {
                format!("the cluster no longer serves reads: {cause}")
            }
            PlanError::Stopped { reason, .. } => reason.clone(),
            PlanError::Failed { cause, outcome, .. } => explain(cause, *outcome),
        }
    }

    /// Whether the cluster is certainly unchanged.
    pub fn changed_nothing(&self) -> bool {
        match self {
            PlanError::Blocked { .. } => true,
            PlanError::Unhealthy { number, .. } | PlanError::Stopped { number, .. } => *number == 1,
            PlanError::Failed { number, outcome, .. } => {
                *number == 1 && *outcome == Outcome::NotDone
            }
        }
    }
}

/// A plan that may be run. Only [`Plan::confirm`] creates one.
#[derive(Debug)]
pub struct ConfirmedPlan {
    plan: Plan,
    metrics_urls: Vec<String>,
    place: Place,
}

impl ConfirmedPlan {
    pub(super) fn new(plan: Plan) -> ConfirmedPlan {
        ConfirmedPlan { plan, metrics_urls: Vec::new(), place: Place::default() }
    }

    /// Sets [`Runner::with_metrics_urls`] for [`ConfirmedPlan::run`].
    pub fn with_metrics_urls(self, metrics_urls: Vec<String>) -> Self {
        Self { metrics_urls, ..self }
    }

    /// Sets [`Runner::with_place`] for [`ConfirmedPlan::run`].
    pub fn with_place(self, place: Place) -> Self {
        Self { place, ..self }
    }

    /// Runs the steps, calling `done` with each successful result. Dropping the future stops the plan and leaves the
    /// outcome of the step in flight unknown.
    ///
    /// # Errors
    /// The first step that failed or whose checks no longer passed.
    pub async fn run(
        self,
        client: &Client,
        done: impl FnMut(&Step, StepOutput),
    ) -> Result<(), PlanError> {
        let runner =
            Runner::new(client).with_metrics_urls(self.metrics_urls).with_place(self.place);
        runner.run_steps(&self.plan, &mut Listener { progress_tx: None, done }, None).await.1
    }
}

/// Runs plans against one cluster.
#[derive(Clone)]
pub struct Runner {
    client: Client,
    poll_config: Config,
    metrics_urls: Vec<String>,
    place: Place,
    is_read_only: bool,
}

impl Runner {
    /// A runner that sends changes through `client` and polls the same endpoints.
    pub fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            poll_config: client.config().clone(),
            metrics_urls: Vec::new(),
            place: Place::default(),
            is_read_only: false,
        }
    }

    /// Makes the runner reject every plan that changes the cluster.
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// Tells the runner where the members serve their metrics, which are needed to confirm that an unresponsive member is down.
    pub fn with_metrics_urls(self, metrics_urls: Vec<String>) -> Self {
        Self { metrics_urls, ..self }
    }

    /// Tells the runner where the operator types the commands that its errors name.
    pub fn with_place(self, place: Place) -> Self {
        Self { place, ..self }
    }

    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// Runs the plan and reports progress. Setting `stop` ends it before the next step, without interrupting a request
    /// in flight. Dropping the future does interrupt the request, and leaves its outcome unknown.
    pub async fn run(
        &self,
        plan: ConfirmedPlan,
        progress: mpsc::Sender<Progress>,
        stop: watch::Receiver<bool>,
    ) -> (AuditRecord, Result<(), PlanError>) {
        let mut listener =
            Listener { progress_tx: Some(progress), done: |_: &Step, _: StepOutput| {} };
        self.run_steps(&plan.plan, &mut listener, Some(stop)).await
    }

    async fn run_steps<F: FnMut(&Step, StepOutput)>(
        &self,
        plan: &Plan,
        listener: &mut Listener<F>,
        stop: Option<watch::Receiver<bool>>,
    ) -> (AuditRecord, Result<(), PlanError>) {
        let mut record = AuditRecord {
            title: plan.title.clone(),
            cluster: plan.cluster,
            began: Timestamp::now(),
            ended: Timestamp::now(),
            steps: Vec::new(),
            is_complete: false,
        };
        let mut result = Ok(());
        if self.is_read_only && plan.changes_cluster() {
            let reason = "this plan changes the cluster, but the session is read-only".to_owned();
            result = Err(PlanError::Blocked { reason });
        }
        let mut runner = self.clone();
        for (at, step) in plan.steps.iter().enumerate() {
            if result.is_err() {
                break;
            }
            if let Action::RemoveMember { id } = step.action {
                runner.stop_relying_on(id).await;
            }
            let mut run = StepRun { runner: &runner, plan, at, step, stop: stop.clone(), listener };
            result = run.execute_and_record(&mut record).await;
        }
        record.ended = Timestamp::now();
        record.is_complete = result.is_ok();
        match &result {
            Ok(()) => listener.report_progress(Progress::Ended).await,
            Err(error) => {
                let step = record.steps.len().saturating_sub(1);
                listener.report_progress(Progress::Stopped { step, reason: error.reason() }).await;
            }
        }
        (record, result)
    }

    /// Switches to the other voters, because the operator's only endpoint may be the member that is about to leave.
    async fn stop_relying_on(&mut self, leaving: MemberId) {
        let cluster = self.poll_except(Some(leaving)).await;
        let others = cluster.voters().filter(|voter| {
            voter.id != leaving && voter.state.is_reached() && cluster.is_dependable(voter)
        });
        let endpoints: Vec<String> = others.filter_map(|voter| voter.endpoint.clone()).collect();
        let polled = &mut self.poll_config.endpoints;
        polled.retain(|url| !endpoints.contains(url));
        polled.splice(..0, endpoints.iter().cloned());
        // This fails if no other voter responds. The error is ignored, because the removal step reports it.
        if let Ok(client) =
            Client::connect(Config { endpoints, ..self.client.config().clone() }).await
        {
            self.client = client;
        }
    }

    /// Takes a fresh cluster snapshot.
    pub(super) async fn poll(&self) -> Arc<ClusterSnapshot> {
        self.poll_except(None).await
    }

    /// Takes a fresh snapshot without waiting for the member `except`, whose state may therefore be undecided.
    pub(super) async fn poll_except(&self, except: Option<MemberId>) -> Arc<ClusterSnapshot> {
        let config = self.poll_config.clone();
        Collector::start_once(config, &self.metrics_urls, &self.place, SNAPSHOT_TIMEOUT)
            .settle_except(except)
            .await
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }
}

/// The receivers of progress reports.
struct Listener<F> {
    progress_tx: Option<mpsc::Sender<Progress>>,
    done: F,
}

impl<F> Listener<F> {
    /// A receiver that is gone or stuck must not hold up the plan.
    async fn report_progress(&self, progress: Progress) {
        if let Some(progress_tx) = &self.progress_tx {
            let _ = progress_tx.send_timeout(progress, Duration::from_secs(1)).await;
        }
    }
}

/// The execution of one step.
struct StepRun<'a, F> {
    runner: &'a Runner,
    plan: &'a Plan,
    /// The step's index in the plan.
    at: usize,
    step: &'a Step,
    stop: Option<watch::Receiver<bool>>,
    listener: &'a mut Listener<F>,
}

impl<F: FnMut(&Step, StepOutput)> StepRun<'_, F> {
    async fn execute_and_record(&mut self, record: &mut AuditRecord) -> Result<(), PlanError> {
        let (began, start) = (Timestamp::now(), Instant::now());
        let (outcome, text, result) = match self.wait_for_preconditions().await {
            Err(error) => (Outcome::NotDone, error.to_string(), Err(error)),
            Ok(()) => {
                self.listener.report_progress(Progress::Begun { step: self.at }).await;
                match self.execute().await {
                    Ok(output) => {
                        let (text, revision) = (output.to_string(), output.revision());
                        (self.listener.done)(self.step, output);
                        let done = Progress::Done { step: self.at, text: text.clone(), revision };
                        self.listener.report_progress(done).await;
                        (Outcome::Done, text, Ok(()))
                    }
                    Err(error) => self.classify_failure(error).await,
                }
            }
        };
        let (what, line) = (self.step.what.clone(), self.step.line_for_record());
        let took = start.elapsed();
        record.steps.push(StepRecord { what, line, outcome, text, began, took });
        result
    }

    /// Polls until the step's checks pass or their grace period ends.
    async fn wait_for_preconditions(&mut self) -> Result<(), PlanError> {
        let deadline = Instant::now() + retry_timeout(&self.step.action);
        loop {
            if self.is_stop_requested() {
                return Err(self.stopped_error("stopped by the operator".into()));
            }
            let Some(reason) = self.blocking_reason().await? else { return Ok(()) };
            if Instant::now() >= deadline {
                return Err(self.stopped_error(reason));
            }
            self.listener.report_progress(Progress::Doing { step: self.at, text: reason }).await;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// The first check that currently fails. A change whose checks are not repeated gets a health read instead.
    async fn blocking_reason(&self) -> Result<Option<String>, PlanError> {
        let age = Timestamp::now().duration_since(self.plan.looked_at);
        let is_fresh = self.at == 0 && age.unsigned_abs() <= PLAN_FRESH_FOR;
        // An empty snapshot is enough to learn whether the action has any checks.
        let needs_snapshot = !step_checks(&self.step.action, &ClusterSnapshot::empty()).is_empty();
        if needs_snapshot && !is_fresh {
            return Ok(blocking_reason(&self.step.action, &*self.runner.poll().await));
        }
        if !self.step.action.changes_cluster() {
            return Ok(None);
        }
        // This read is linearizable, so it verifies that the cluster has quorum before a step that may take a voter out
        // of service.
        match self.runner.client.kv().get("health").await {
            Err(cause) if cause.etcd() != Some(quorate_client::EtcdError::PermissionDenied) => {
                let (number, what) = (self.at + 1, self.step.what.clone());
                Err(PlanError::Unhealthy { number, what, cause: Box::new(cause) })
            }
            _ => Ok(None),
        }
    }

    async fn execute(&mut self) -> Result<StepOutput, StepError> {
        let (at, progress_tx) = (self.at, self.listener.progress_tx.clone());
        let mut report_progress = move |progress: Progress| {
            // Intermediate progress may be dropped, since the next report supersedes it.
            let _ = progress_tx.as_ref().map(|progress_tx| progress_tx.try_send(progress));
        };
        let action = &self.step.action;
        if wait::handles(action) {
            let stop = self.stop.clone();
            return wait::run(self.runner, action, at, stop, &mut report_progress).await;
        }
        let deadline = Instant::now() + retry_timeout(action);
        loop {
            let mut doing = |text| report_progress(Progress::Doing { step: at, text });
            match execute(action, self.runner, &mut doing).await {
                Err(StepError::Call(error))
                    if is_transient(&error) && Instant::now() < deadline =>
                {
                    doing(error.message());
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    /// Determines the outcome of a failed step, inspecting the cluster if the response was lost. The plan always stops.
    async fn classify_failure(
        &mut self,
        error: StepError,
    ) -> (Outcome, String, Result<(), PlanError>) {
        let mut outcome = Outcome::NotDone;
        if matches!(&error, StepError::Call(call) if call.is_outcome_unknown() && !is_transient(call))
        {
            let lost = Progress::Unknown { step: self.at, text: error.to_string() };
            self.listener.report_progress(lost).await;
            outcome = match lost_response::has_taken_effect(self.runner, &self.step.action).await {
                true => Outcome::Done,
                false => Outcome::Unknown,
            };
        }
        let (number, what, text) = (self.at + 1, self.step.what.clone(), explain(&error, outcome));
        (outcome, text, Err(PlanError::Failed { number, what, cause: Box::new(error), outcome }))
    }

    fn is_stop_requested(&self) -> bool {
        self.stop.as_ref().is_some_and(|stop| *stop.borrow())
    }

    fn stopped_error(&self, reason: String) -> PlanError {
        PlanError::Stopped { number: self.at + 1, what: self.step.what.clone(), reason }
    }
}

impl Step {
    /// The command for the audit record, without the value that was written.
    fn line_for_record(&self) -> String {
        match &self.action {
            Action::Put { .. } => format!("{} (the value is not recorded)", self.what),
            _ => self.command.clone(),
        }
    }
}
