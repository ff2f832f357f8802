//! Runs confirmed plans by the cluster crate's runner, and writes a line before and after each step into the audit file.

use std::sync::{Arc, Mutex, PoisonError};

use jiff::Timestamp;
use quorate_client::{Client, Config, Credentials};
use quorate_cluster::model::Tape;
use quorate_cluster::plan::{self, Plan, Progress, shell_word};
use tokio::sync::{mpsc, watch};

use crate::actions::{Audit, AuditLine, Head, Journal};
use crate::app::{Message, Mode, World};

/// Progress that may wait to be told.
const PROGRESS_MAX: usize = 64;

/// Runs one act at a time.
pub struct Runner {
    client: Client,
    answers: mpsc::Sender<Message>,
    tape: Tape,
    audit: Audit,
    stop: watch::Sender<bool>,
    in_flight: InFlight,
}

/// The line of the step whose answer is not there yet.
type InFlight = Arc<Mutex<Option<AuditLine>>>;

/// Who leaves while a call is in flight leaves a line that says so.
impl Drop for Runner {
    fn drop(&mut self) {
        let line = self.in_flight.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(line) = line {
            let error = Some("the dashboard exited before the response arrived".to_owned());
            // There is nobody left to tell.
            let _ = self.audit.write(&AuditLine {
                time: Timestamp::now(),
                state: "unknown",
                error,
                ..line
            });
        }
    }
}

impl Runner {
    /// A runner that tells its progress into `answers` and keeps what it did on the tape.
    pub fn new(client: Client, answers: mpsc::Sender<Message>, tape: Tape) -> Self {
        let stop = watch::channel(false).0;
        let in_flight = InFlight::default();
        Self { client, answers, tape, audit: Audit::of_environment(), stop, in_flight }
    }

    /// Begins an act. While the session is read-only, plans that change the cluster are refused here as well.
    pub fn begin(&mut self, id: u64, plan: Plan, world: &World) {
        let (stop, stopped) = watch::channel(false);
        self.stop = stop;
        // Any member may be the one that is left.
        let config = Config { endpoints: world.readers(), ..self.client.config().clone() };
        let is_read_only = world.mode == Mode::ReadOnly;
        let mut book = Book {
            journal: self.journal(&plan),
            audit: self.audit.clone(),
            plan: plan.clone(),
            line: AuditLine {
                time: Timestamp::now(),
                act: id,
                step: String::new(),
                state: "begun",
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
            begun: None,
            n_done: 0,
            in_flight: Arc::clone(&self.in_flight),
        };
        let (answers, tape) = (self.answers.clone(), self.tape.clone());
        let (tell, mut told) = mpsc::channel(PROGRESS_MAX);
        let telling = answers.clone();
        tokio::spawn(async move {
            while let Some(progress) = told.recv().await {
                book.note(&progress);
                let _ = telling.send(Message::Act { id, progress }).await;
            }
        });
        tokio::spawn(async move {
            let last = plan.steps.len().saturating_sub(1);
            let stop = |reason: String| Progress::Stopped { step: last, reason };
            let client = match Client::connect(config).await {
                Ok(client) => client,
                Err(error) => {
                    let _ = tell.send(stop(error.message())).await;
                    return;
                }
            };
            let runner = plan::Runner::new(&client);
            let runner = if is_read_only { runner.read_only() } else { runner };
            match plan.confirm() {
                Ok(confirmed) => {
                    let (record, _) = runner.run(confirmed, tell, stopped).await;
                    tape.act(&record);
                    let _ = answers.send(Message::ActEnded(Box::new(record))).await;
                }
                Err(error) => {
                    let _ = tell.send(stop(error.to_string())).await;
                }
            }
        });
    }

    /// The file that tells of the act if it is broken off. What cannot be written must not stop a repair.
    fn journal(&self, plan: &Plan) -> Option<Journal> {
        let folder = self.audit.acts_folder()?;
        let step = |step: &plan::Step| {
            let has_value = matches!(step.action, plan::Action::Put { .. });
            // Half a line would write something else when it is pasted.
            let line = if has_value { String::new() } else { step.command.clone() };
            (step.what.clone(), line)
        };
        let head = Head {
            title: plan.title.clone(),
            cluster: plan.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
            begun: Timestamp::now(),
            by: self.audit.by().to_owned(),
            steps: plan.steps.iter().map(step).collect(),
        };
        plan.changes_cluster().then(|| Journal::begin(&folder, &head).ok()).flatten()
    }

    /// Makes no further step.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }
}

/// Writes the audit lines of one act.
struct Book {
    audit: Audit,
    journal: Option<Journal>,
    plan: Plan,
    line: AuditLine,
    begun: Option<Timestamp>,
    n_done: usize,
    in_flight: InFlight,
}

impl Book {
    /// Whether the act stops between the removal or addition of a member and the end of it.
    fn leaves_members_half(&self) -> bool {
        use plan::Action::{AddMember, RemoveMember};
        let n_done = self.n_done;
        let steps = || self.plan.steps.iter().enumerate();
        let changes =
            |step: &plan::Step| matches!(step.action, AddMember { .. } | RemoveMember { .. });
        n_done < self.plan.steps.len() && steps().any(|(at, step)| at < n_done && changes(step))
    }

    /// The act has an end: there is nothing to tell at the next start.
    fn close(&mut self) {
        if let Some(journal) = self.journal.take() {
            journal.end();
        }
    }

    fn note(&mut self, progress: &Progress) {
        let (step, state, error) = match progress {
            Progress::Begun { step } => (*step, "begun", None),
            Progress::Done { step, .. } => {
                self.n_done = step + 1;
                (*step, "done", None)
            }
            Progress::Unknown { step, text } => (*step, "unknown", Some(text.clone())),
            Progress::Stopped { step, reason } => (*step, "failed", Some(reason.clone())),
            Progress::Doing { .. } | Progress::Waits { .. } => return,
            Progress::Ended => return self.close(),
        };
        if let Some(journal) = &mut self.journal {
            // As with the audit file.
            let _ = journal.note(step, state);
        }
        if matches!(progress, Progress::Stopped { .. }) {
            if self.leaves_members_half() {
                // Without its end the file tells at the next start what is left.
                self.journal = None;
            } else {
                self.close();
            }
        }
        let Some(planned) = self.plan.steps.get(step) else { return };
        let now = Timestamp::now();
        let since = if state == "begun" { None } else { self.begun };
        self.line = AuditLine {
            time: now,
            step: format!("{}/{}", step + 1, self.plan.steps.len()),
            state,
            ms: since.map(|since| now.duration_since(since).as_millis().unsigned_abs() as u64),
            what: planned.what.clone(),
            line: without_value(planned),
            error,
            ..self.line.clone()
        };
        let is_begun = state == "begun";
        if is_begun {
            self.begun = Some(now);
        }
        let in_flight = is_begun.then(|| self.line.clone());
        *self.in_flight.lock().unwrap_or_else(PoisonError::into_inner) = in_flight;
        // A full disk here must not stop a repair there.
        let _ = self.audit.write(&self.line);
    }
}

/// The line of a step. What was put is nobody's business but the cluster's.
fn without_value(step: &plan::Step) -> String {
    match &step.action {
        plan::Action::Put { key, .. } => format!("etcdctl put -- {}", shell_word(key)),
        _ => step.command.clone(),
    }
}
