//! The final report: data loss, step durations and client actions. It is built from the journal, so it
//! also covers resumed runs.

use std::fmt;
use std::path::PathBuf;

use jiff::Timestamp;
use quorate_advice::Call;
use quorate_files::durable::write_atomic;
use serde::Serialize;

use crate::error::Result;
use crate::journal::{Journal, StepId};
use crate::losses::{known_losses, possible_loss, revision_change};
use crate::plan::Plan;
use crate::request::Mode;
use crate::summary::source_name;
use crate::text::section;
use crate::workspace::Workspace;
use crate::write_test::WriteProblem;

#[derive(Clone, Debug, Serialize)]
pub struct RecoveryReport {
    pub source: String,
    /// The last recovered revision.
    pub revision: i64,
    /// Empty if nothing was lost.
    pub lost: Vec<String>,
    /// Seconds from the launch, less the time spent on questions, until the cluster accepted writes.
    pub first_write_seconds: Option<f64>,
    /// Seconds until all members served.
    pub all_members_seconds: Option<f64>,
    pub steps: Vec<StepReport>,
    /// Actions for the owners of client applications.
    pub clients: Vec<String>,
    /// k3s or RKE2 still has to restore the snapshot.
    pub needs_cluster_reset: bool,
    /// Why clients may be unable to write, although the members run.
    pub write_problem: Option<String>,
    /// The closing line on the screen.
    #[serde(skip)]
    pub verdict: String,
    #[serde(skip)]
    pub is_in_place: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct StepReport {
    pub title: String,
    /// Duration of the last attempt.
    pub seconds: f64,
    pub n_tries: u32,
    /// The result of the step's check.
    pub found: String,
}

impl RecoveryReport {
    pub(super) fn make(
        workspace: &Workspace,
        (journal, began): (&Journal, Timestamp),
        plan: &Plan,
        write_problem: Option<WriteProblem>,
    ) -> Result<Self> {
        let request = &workspace.request;
        let revision = workspace.snapshot_revision()?;
        let seconds_to = |id| {
            let done = journal.record(&id).filter(|_| journal.is_done(&id))?;
            Some(done.ended_at.duration_since(began).as_secs_f64())
        };
        let steps = plan.steps.iter().filter_map(|step| {
            let record = journal.record(&step.id)?;
            let seconds = record.ended_at.duration_since(record.started_at).as_secs_f64();
            let (title, found) = (step.title.clone(), record.detail.clone());
            Some(StepReport { title, seconds, n_tries: record.n_tries, found })
        });
        let owner = request.source_member().map(|name| format!(" of {name}")).unwrap_or_default();
        let urls: Vec<_> =
            request.final_members().filter_map(|new| new.client_url.as_deref()).collect();
        let mut clients = vec![
            revision_change(workspace),
            "leases restart with their full TTL, so locks of dead clients are held until then"
                .into(),
        ];
        clients.extend((!urls.is_empty()).then(|| format!("client endpoints: {}", urls.join(","))));
        let first_write_seconds = seconds_to(StepId::StartFirst);
        let verdict = match (request.mode(), first_write_seconds, urls.len()) {
            (Mode::Embedded(_), ..) => {
                "The snapshot is ready, but the cluster is not recovered yet.".into()
            }
            (_, None, _) => {
                format!("Created {}, but started no member.", request.data_dir.display())
            }
            (mode, Some(seconds), n_members) => {
                // An operator who starts the members by hand is not timed.
                let is_timed = n_members > 1 && !matches!(mode, Mode::Manual);
                let seconds =
                    if is_timed { seconds_to(StepId::Confirm).unwrap_or(seconds) } else { seconds };
                let size = if n_members == 1 {
                    "but has only one member"
                } else {
                    &format!("and has {n_members} members")
                };
                let done = if request.rollback.is_some() { "Rolled back" } else { "Recovered" };
                match &write_problem {
                    None => {
                        format!("{done} in {seconds:.0} s. The cluster accepts writes, {size}.")
                    }
                    Some(WriteProblem::Failed(_)) => "The data is back.".to_owned(),
                    Some(WriteProblem::Untested(problem)) => format!(
                        "The data is back, but writes may fail: {problem}. Run `{}` next.",
                        Call::new(["doctor"]).line(&workspace.place)
                    ),
                }
            }
        };
        Ok(Self {
            source: format!("{}{owner}", source_name(&request.source)),
            revision,
            lost: known_losses(workspace).into_iter().chain(possible_loss(workspace)).collect(),
            first_write_seconds,
            all_members_seconds: seconds_to(StepId::Confirm),
            steps: steps.collect(),
            clients,
            needs_cluster_reset: matches!(request.mode(), Mode::Embedded(_)),
            write_problem: write_problem.map(|problem| problem.reason().to_owned()),
            verdict,
            is_in_place: request.in_place.is_some(),
        })
    }

    /// Writes the report and the full plan to the work directory.
    pub(super) fn write(&self, workspace: &Workspace, plan: &Plan) -> Result<PathBuf> {
        let path = workspace.directory.join("report.txt");
        Ok(write_atomic(&path, format!("{self}\nThe plan\n\n{plan}").as_bytes()).map(|()| path)?)
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.needs_cluster_reset { "Prepared a snapshot" } else { "Recovered" };
        let totals =
            [("first write", self.first_write_seconds), ("all members", self.all_members_seconds)];
        let totals = totals
            .iter()
            .filter_map(|(what, seconds)| Some(format!("{:>7.1} s  until {what}", (*seconds)?)));
        let steps = self.steps.iter().map(|StepReport { title, seconds, n_tries, found }| {
            let tries = if *n_tries > 1 { format!(" (try {n_tries})") } else { String::new() };
            format!("{seconds:>7.1} s  {title}{tries}\n         {found}")
        });
        writeln!(f, "{verb} from {}, up to revision {}", self.source, self.revision)?;
        f.write_str(&section("Lost", &self.lost))?;
        f.write_str(&section("Time", &totals.chain(steps).collect::<Vec<_>>()))?;
        f.write_str(&section("Clients", &self.clients))
    }
}
