//! `repair`: replaces a member whose data differs from the majority's. The plan is in
//! `quorate_cluster::plan`.

use super::guard::{self, Guard};
use super::member_name;
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::print::Output;
use quorate_advice::Place;
use quorate_cluster::plan::{self, Action, Operation, Progress, Runner, Step};
use quorate_observe::{ClusterSnapshot, MemberId};
use tokio::sync::{mpsc, watch};

/// Capacity of the queue of progress reports.
const PROGRESS_MAX: usize = 64;

/// Replaces a member whose data differs from the majority's, and clears the CORRUPT alarm
///
/// Compares the voters' hashes, and stops unless the member differs from a majority that agrees.
/// Then removes the member, adds it again as a learner, and waits until you have started it with
/// an empty data directory. Finally promotes it, compares the hashes again and disarms the alarm.
///
/// To resume an interrupted repair, pass the learner that it added: `quorate ctl repair ID --name
/// NAME --guarded`. A learner cannot be hashed, so one that has already started is replaced again.
///
/// If the member was removed but no learner was added, first run `quorate ctl member add NAME
/// --learner --peer-urls URL --guarded`. Then resume with the ID that it prints.
#[derive(clap::Args, Debug)]
#[command(override_usage = "quorate ctl repair <MEMBER> --dry-run    (show the plan)\n       \
                            quorate ctl repair <MEMBER> --guarded    (run it)")]
pub struct Args {
    /// Name or hexadecimal ID of the member to replace, as `doctor` names it
    #[arg(value_name = "MEMBER")]
    member: String,
    /// The replacement's name. Needed to resume with a learner that has never started [default: the member's name]
    #[arg(long)]
    name: Option<String>,
    /// Replace a member that is down and has lost its data. Its hashes are not compared, and no alarm is disarmed
    #[arg(long)]
    lost: bool,
    #[command(flatten)]
    guard: Guard,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    if !args.guard.is_enabled() {
        return Err(Failure::bad_args(
            "repair removes a member from the cluster: pass --dry-run to see the plan, or \
             --guarded to run it",
        ));
    }
    // With `--lost`, the remaining voters' data is compared before planning.
    let cluster = guard::inspect(session, |_| args.lost).await?;
    let member = find_member(&cluster, args.member.trim())?;
    // Without peer URLs, the replacement keeps those of the old member.
    let (name, peer_urls) = (args.name, Vec::new());
    let operation = match args.lost {
        true if cluster.member(member).is_some_and(|found| found.state.is_reached()) => {
            return Err(Failure::bad_args(
                "--lost replaces only a member that is down, and this one responds",
            ));
        }
        true => Operation::Replace { member, name, peer_urls },
        false => Operation::RepairMember { member, name, peer_urls },
    };
    let plan = plan::plan(&cluster, &operation);
    let Some(confirmed) = args.guard.confirm_plan(session, plan.clone())? else { return Ok(()) };
    // If stdout carries structured output, messages go to stderr, because the operator still has to
    // see the command that starts the member.
    let is_structured = session.printer.is_structured();
    let print = |line: String| {
        if is_structured { session.ui().note(line) } else { session.ui().print(line) }
    };
    // Print the whole plan first. If this process is interrupted, the operator can finish the
    // repair by running the remaining commands.
    guard::describe(&plan).into_iter().chain([String::new()]).for_each(print);
    let (progress_tx, progress) = mpsc::channel(PROGRESS_MAX);
    let (_never_stopped, stop) = watch::channel(false);
    let runner = Runner::new(&session.client)
        .with_metrics_urls(session.metrics_urls.clone())
        .with_place(session.place().clone());
    let ((record, result), ()) = tokio::join!(
        runner.run(confirmed, progress_tx, stop),
        print_progress(progress, &plan.steps, print)
    );
    if let Err(error) = result {
        let n_done = record.steps.iter().filter(|step| step.outcome == plan::Outcome::Done).count();
        let hint = how_to_resume(session.place(), &plan.steps[..n_done]);
        return Err(Failure { hint, ..guard::failure(error) });
    }
    let done: Vec<String> = record.steps.into_iter().map(|step| step.what).collect();
    let lines = vec!["The repair is complete.".to_owned()];
    session.printer.print(&Output::Plain { lines, fields: vec![("done", done.into())] })
}

/// What to do about a repair that stopped after the steps in `done`. Empty if they left the membership unchanged.
fn how_to_resume(place: &Place, done: &[Step]) -> String {
    let doctor = place.doctor();
    let ctl = place.ctl();
    let hint = |step: &Step| match step.action {
        Action::RemoveMember { .. } => Some(format!(
            "The member was removed, and any CORRUPT alarm is still active. To resume, see `{ctl} repair --help`."
        )),
        Action::AddMember { .. } | Action::WaitForStart { .. } => Some(format!(
            "The new member is a learner, and any CORRUPT alarm is still active. Find its ID with `{ctl} member \
             list`, and resume with `{ctl} repair ID --name NAME --guarded`."
        )),
        Action::PromoteAdded { .. } => Some(format!(
            "The new member is a voter, so do not repeat the repair. Any CORRUPT alarm is still active. Run `{doctor}` \
             on a host that reaches every member."
        )),
        _ => None,
    };
    done.iter().rev().find_map(hint).unwrap_or_default()
}

fn find_member(cluster: &ClusterSnapshot, wanted: &str) -> Outcome<MemberId> {
    let ctl = cluster.place().ctl();
    let members = cluster.members.iter().map(|member| (member.id.0, member.name.as_str()));
    member_name::find(wanted, members).map(MemberId).map_err(|problem| {
        Failure::bad_args(format!(
            "{problem}. To resume an interrupted repair, see `{ctl} repair --help`"
        ))
    })
}

/// Prints each finished step, what a step is waiting for, and the command for a step that the operator has to run.
async fn print_progress(
    mut progress: mpsc::Receiver<Progress>,
    steps: &[Step],
    print: impl Fn(String),
) {
    let mut waiting_for = String::new();
    while let Some(progress) = progress.recv().await {
        match progress {
            Progress::Doing { step, text } if text != waiting_for => {
                print(format!("In progress: {}: {text}", steps[step].what));
                waiting_for = text;
            }
            Progress::Begun { step } if steps[step].action.is_manual() => {
                print(format!("Waiting for the {}:\n  {}", steps[step].what, steps[step].command));
            }
            Progress::Done { step, text, .. } => {
                print(format!("Done: {}: {text}", steps[step].what))
            }
            _ => {}
        }
    }
}
