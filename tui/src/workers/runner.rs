//! Runs confirmed plans with the cluster crate's runner, and writes an audit line before and after each step.
//!
//! The audit log is permanent. An action's journal stays on disk only if the action is left unfinished.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use jiff::Timestamp;
use quorate_client::{Client, Config, Credentials};
use quorate_cluster::plan::{self, AuditRecord, Outcome, Plan, Progress, StepRecord, shell_word};
use quorate_observe::Recorder;
use tokio::sync::{mpsc, watch};

use super::past::{self, PlannedWrites};
use crate::actions::{Audit, AuditLine, Head, Journal, LoggedState};
use crate::app::{Message, Mode, World};
use crate::files::give_to_sudo_user;
use crate::past::{NOTHING_WRITTEN, resume_command};

/// Capacity of the progress queue.
const PROGRESS_MAX: usize = 64;

/// Runs one action at a time.
pub struct Runner {
    client: Client,
    metrics_urls: Vec<String>,
    to_app: mpsc::Sender<Message>,
    recorder: Recorder,
    audit: Audit,
    stop: watch::Sender<bool>,
    in_flight: InFlight,
}

/// The audit line of the step that is waiting for its response.
type InFlight = Arc<Mutex<Option<AuditLine>>>;

/// Quitting with a request in flight logs its outcome as unknown.
impl Drop for Runner {
    fn drop(&mut self) {
        let line = self.in_flight.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(line) = line {
            let error = Some("the dashboard exited before the response arrived".to_owned());
            let (time, state) = (Timestamp::now(), LoggedState::Unknown);
            // The dashboard is exiting, so an error could not be shown.
            let _ = self.audit.write(&AuditLine { time, state, error, ..line });
        }
    }
}

impl Runner {
    /// Progress goes to `to_app`, and finished actions are recorded.
    pub fn new(
        client: Client,
        metrics_urls: Vec<String>,
        to_app: mpsc::Sender<Message>,
        recorder: Recorder,
    ) -> Self {
        let stop = watch::channel(false).0;
        let (audit, in_flight) = (Audit::of_environment(), InFlight::default());
        Self { client, metrics_urls, to_app, recorder, audit, stop, in_flight }
    }

    /// Starts an action. In read-only mode, plans that change the cluster are rejected here too.
    pub fn begin(&mut self, id: u64, plan: Plan, world: &World) {
        let RunContext { config, is_read_only, progress, stopped, sink } =
            self.start_reporting(id, &plan, world);
        let metrics_urls = self.metrics_urls.clone();
        let place = world.settings.place.clone();
        tokio::spawn(async move {
            let record = async {
                let client = Client::connect(config).await.map_err(|error| error.message())?;
                let confirmed = plan.confirm().map_err(|error| error.to_string())?;
                let runner =
                    plan::Runner::new(&client).with_metrics_urls(metrics_urls).with_place(place);
                let runner = if is_read_only { runner.read_only() } else { runner };
                Ok(runner.run(confirmed, progress.clone(), stopped).await.0)
            };
            match record.await {
                Ok(record) => sink.record(record).await,
                Err(reason) => _ = progress.send(Progress::Stopped { step: 0, reason }).await,
            }
        });
    }

    /// Like [`Runner::begin`], for the single step of a restore.
    pub fn restore(&mut self, id: u64, plan: Plan, writes: Option<PlannedWrites>, world: &World) {
        let RunContext { config, is_read_only, progress, stopped, sink } =
            self.start_reporting(id, &plan, world);
        tokio::spawn(async move {
            let began = Timestamp::now();
            let sender = progress.clone();
            // If the queue is full, this report is dropped. The next one supersedes it anyway.
            let report = move |text| drop(sender.try_send(Progress::Doing { step: 0, text }));
            let result = async {
                let writes = writes.filter(|_| !is_read_only && !plan.is_blocked());
                let writes = writes.ok_or_else(|| {
                    format!("{NOTHING_WRITTEN}: read-only mode, or the plan is blocked")
                })?;
                let _ = progress.send(Progress::Begun { step: 0 }).await;
                let client = Client::connect(config)
                    .await
                    .map_err(|error| format!("{NOTHING_WRITTEN}: {}", error.message()))?;
                past::execute(writes, &client, report, stopped).await
            };
            let result = Box::pin(result).await;
            let final_reports = match result.clone() {
                Ok(text) => vec![Progress::Done { step: 0, text, revision: None }, Progress::Ended],
                Err(reason) => vec![Progress::Stopped { step: 0, reason }],
            };
            for report in final_reports {
                let _ = progress.send(report).await;
            }
            sink.record(restore_record(plan, began, result)).await;
        });
    }

    /// Starts the task that logs and forwards an action's progress.
    fn start_reporting(&mut self, id: u64, plan: &Plan, world: &World) -> RunContext {
        let (stop, stopped) = watch::channel(false);
        self.stop = stop;
        let mut audit_writer = AuditWriter {
            journal: self.begin_journal(plan, world),
            audit: self.audit.clone(),
            plan: plan.clone(),
            line: AuditLine {
                time: Timestamp::now(),
                act: id,
                step: String::new(),
                state: LoggedState::Begun,
                ms: None,
                by: self.audit.by().to_owned(),
                as_user: match &self.client.config().credentials {
                    Some(Credentials::Password { user, .. }) => Some(user.clone()),
                    _ => None,
                },
                cluster: plan.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
                name: world.name(),
                what: String::new(),
                line: String::new(),
                error: None,
            },
            step_begun_at: None,
            n_done: 0,
            in_flight: Arc::clone(&self.in_flight),
        };
        let (progress, mut reports) = mpsc::channel(PROGRESS_MAX);
        let to_app = self.to_app.clone();
        tokio::spawn(async move {
            while let Some(progress) = reports.recv().await {
                audit_writer.note(&progress);
                if let Some(file) = saved_snapshot(&audit_writer.plan, &progress) {
                    give_to_sudo_user(file);
                }
                let _ = to_app.send(Message::Operation { id, progress }).await;
            }
        });
        RunContext {
            // Use all endpoints, since any member may be the one that survives.
            config: Config { endpoints: world.readers(), ..self.client.config().clone() },
            is_read_only: world.mode == Mode::ReadOnly,
            progress,
            stopped,
            sink: RecordSink { to_app: self.to_app.clone(), recorder: self.recorder.clone() },
        }
    }

    /// Creates the journal that reveals an interrupted action. A write error must not block a repair.
    fn begin_journal(&self, plan: &Plan, world: &World) -> Option<Journal> {
        let dir = self.audit.journal_dir()?;
        let step = |step: &plan::Step| {
            let line = match &step.action {
                // Omit the command. Its value is not logged, so pasting it would write the wrong value.
                plan::Action::Put { .. } => String::new(),
                plan::Action::RestoreKeys { undo_file } => {
                    resume_command(undo_file, world.newest())
                }
                _ => step.command.clone(),
            };
            (step.what.clone(), line)
        };
        let head = Head {
            title: plan.title.clone(),
            cluster: plan.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
            begun: Timestamp::now(),
            by: self.audit.by().to_owned(),
            steps: plan.steps.iter().map(step).collect(),
        };
        plan.changes_cluster().then(|| Journal::begin(&dir, &head).ok()).flatten()
    }

    /// Stops the action before its next step. A restore stops immediately.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }
}

/// What the task of an action needs.
struct RunContext {
    config: Config,
    is_read_only: bool,
    progress: mpsc::Sender<Progress>,
    stopped: watch::Receiver<bool>,
    sink: RecordSink,
}

/// Where the record of a finished action goes.
struct RecordSink {
    to_app: mpsc::Sender<Message>,
    recorder: Recorder,
}

impl RecordSink {
    async fn record(self, record: AuditRecord) {
        self.recorder.act(&record);
        let _ = self.to_app.send(Message::ActionEnded(Box::new(record))).await;
    }
}

/// The file that a step has just completed. After a failure, the path may name somebody else's file.
fn saved_snapshot<'a>(plan: &'a Plan, progress: &Progress) -> Option<&'a Path> {
    let Progress::Done { step, .. } = progress else { return None };
    let plan::Action::SaveSnapshot { file, .. } = &plan.steps.get(*step)?.action else {
        return None;
    };
    Some(file.as_path())
}

fn restore_record(plan: Plan, began: Timestamp, result: Result<String, String>) -> AuditRecord {
    let (ended, is_complete) = (Timestamp::now(), result.is_ok());
    let text = result.unwrap_or_else(|reason| reason).replace('\n', "; ");
    let step = |step: plan::Step| StepRecord {
        what: step.what,
        line: step.command,
        outcome: if is_complete { Outcome::Done } else { Outcome::NotDone },
        text: text.clone(),
        began,
        took: ended.duration_since(began).unsigned_abs(),
    };
    let steps = plan.steps.into_iter().map(step).collect();
    AuditRecord { title: plan.title, cluster: plan.cluster, began, ended, steps, is_complete }
}

/// Writes the audit lines and the journal of one action.
struct AuditWriter {
    audit: Audit,
    journal: Option<Journal>,
    plan: Plan,
    /// The latest audit line, which is the template for the next.
    line: AuditLine,
    step_begun_at: Option<Timestamp>,
    n_done: usize,
    in_flight: InFlight,
}

impl AuditWriter {
    /// Whether the action stopped partway through a membership change.
    fn leaves_membership_change_unfinished(&self) -> bool {
        use plan::Action::{AddMember, RemoveMember};
        let changes =
            |step: &plan::Step| matches!(step.action, AddMember { .. } | RemoveMember { .. });
        self.n_done < self.plan.steps.len() && self.plan.steps[..self.n_done].iter().any(changes)
    }

    /// Without a journal, the next start reports no interrupted action.
    fn delete_journal(&mut self) {
        if let Some(journal) = self.journal.take() {
            journal.end();
        }
    }

    /// Writes a progress report to the journal and the audit log.
    fn note(&mut self, progress: &Progress) {
        let (step, state, error) = match progress {
            Progress::Begun { step } => (*step, LoggedState::Begun, None),
            Progress::Done { step, .. } => {
                self.n_done = step + 1;
                (*step, LoggedState::Done, None)
            }
            Progress::Unknown { step, text } => (*step, LoggedState::Unknown, Some(text.clone())),
            Progress::Stopped { step, reason } => {
                (*step, LoggedState::Failed, Some(reason.clone()))
            }
            Progress::Doing { .. } | Progress::Waits { .. } => return,
            Progress::Ended => return self.delete_journal(),
        };
        if let Some(journal) = &mut self.journal {
            // As with the audit log, a write error must not block the action.
            let _ = journal.note(step, state);
        }
        if matches!(progress, Progress::Stopped { .. }) {
            if self.leaves_membership_change_unfinished() {
                // Leave the journal on disk, so that the next start reports the remaining steps.
                self.journal = None;
            } else {
                self.delete_journal();
            }
        }
        let Some(planned) = self.plan.steps.get(step) else { return };
        let now = Timestamp::now();
        let is_begun = state == LoggedState::Begun;
        let since = if is_begun { None } else { self.step_begun_at };
        self.line = AuditLine {
            time: now,
            step: format!("{}/{}", step + 1, self.plan.steps.len()),
            state,
            ms: since.map(|since| now.duration_since(since).as_millis().unsigned_abs() as u64),
            what: planned.what.clone(),
            line: command_without_value(planned),
            error,
            ..self.line.clone()
        };
        if is_begun {
            self.step_begun_at = Some(now);
        }
        let in_flight = is_begun.then(|| self.line.clone());
        *self.in_flight.lock().unwrap_or_else(PoisonError::into_inner) = in_flight;
        // A full local disk must not block a cluster repair.
        let _ = self.audit.write(&self.line);
    }
}

/// A step's command for the audit log. The value of a put is never logged.
fn command_without_value(step: &plan::Step) -> String {
    match &step.action {
        plan::Action::Put { key, .. } => format!("etcdctl put -- {}", shell_word(key)),
        _ => step.command.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_observe::{Collector, CollectorOptions, samples};

    use super::*;
    use crate::app::Settings;
    use crate::style::{Appearance, Colours, ThemeName};

    #[test]
    fn only_a_completed_snapshot_is_given_away() {
        let save = plan::Operation::SaveSnapshot { file: "new.db".into(), member: None };
        let plan = plan::plan(&samples::healthy(), &save);
        let done = Progress::Done { step: 0, text: String::new(), revision: None };
        assert_eq!(saved_snapshot(&plan, &done), Some(Path::new("new.db")));
        let failed = Progress::Stopped { step: 0, reason: "the file exists".into() };
        assert_eq!(saved_snapshot(&plan, &failed), None);
    }

    #[tokio::test]
    async fn a_plan_that_cannot_start_fails_at_its_first_step() {
        let (config, second) = (Config::new([testbed::free_url()]), Duration::from_secs(1));
        let collector = Collector::start(CollectorOptions::new(config.clone(), second, second));
        let (to_app, mut messages) = mpsc::channel(1);
        let client = Client::connect(config).await.unwrap();
        let mut runner = Runner::new(client, Vec::new(), to_app, collector.recorder().clone());
        runner.audit = Audit::default();
        let defragment = plan::Operation::Defragment { members: Vec::new() };
        let plan = plan::plan(&samples::healthy(), &defragment);
        assert!(plan.steps.len() > 1);
        // This world has no endpoints.
        let look = Appearance::new(ThemeName::Plain, Colours::Sixteen, true);
        runner.begin(1, plan, &World::new(Settings::new(Vec::new()), look, Timestamp::now()));
        let Some(Message::Operation { progress, .. }) = messages.recv().await else { panic!() };
        assert!(matches!(progress, Progress::Stopped { step: 0, .. }), "{progress:?}");
    }
}
