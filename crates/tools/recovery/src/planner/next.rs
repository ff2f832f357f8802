//! The planner's entry point: from the options to a plan, or to the next question.

use quorate_advice::text::short_id;

use super::context::Task;
use super::{mode, pods};
use crate::decision::Decision;
use crate::error::{RecoveryError, Result};
use crate::operator::Operator;
use crate::options::{Options, WalChoice, Wanted};
use crate::question::{Planning, Question, Stop};
use crate::recovery::Recovery;
use crate::sources::{Comparison, Trust};

pub enum Next {
    Plan(Task),
    /// There is no plan without an answer. The command fails with the error unless somebody gives one.
    Ask(Box<Question>, RecoveryError),
    /// There is a choice, which only a person gets.
    Offer(Offer),
}

/// An offer has the plan for the recommended answer, because planning again can take minutes.
pub enum Offer {
    /// Which of these sources to recover from. The plan has the first.
    States(Box<Recovery>, Comparison),
    /// The same, for a manual recovery.
    ManualSources(Box<Recovery>, Comparison),
    /// Whether to apply the member's WAL to the snapshot file. The plan does.
    FileWithWal(Task),
    /// The WAL cannot be applied to the snapshot file. The reason is absent if it is of no interest.
    FileAlone(Option<RecoveryError>),
}

/// Plans the recovery, or returns the next question. Changes nothing.
///
/// # Errors
/// No answer to a question would lead to a plan.
pub async fn plan(options: &Options, operator: &dyn Operator) -> Result<Next> {
    let is_in_place = !options.is_rollback() && !options.is_manual();
    if options.wal == WalChoice::Open && options.file().is_some() && is_in_place {
        let with_wal = Options { wal: WalChoice::With, ..options.clone() };
        return Ok(offer_wal(attempt(&with_wal, operator).await));
    }
    match attempt(options, operator).await {
        Ok(Task::Recovery(recovery)) => Ok(offer_sources(recovery, options, operator)),
        Ok(task) => Ok(Next::Plan(task)),
        Err(Stop { question: Some(question), refusal }) => {
            Ok(match report_start(&question, options) {
                Some(report) => Next::Plan(Task::Nothing(report)),
                None => Next::Ask(question, refusal),
            })
        }
        Err(stop) => Err(stop.refusal),
    }
}

async fn attempt(options: &Options, operator: &dyn Operator) -> Planning<Task> {
    if options.place.is_exec() {
        Box::pin(pods::prepare(options, operator)).await
    } else {
        Box::pin(mode::prepare(options, operator)).await
    }
}

/// `planned` is the attempt to plan for the file together with the WAL.
fn offer_wal(planned: Planning<Task>) -> Next {
    let offer = match planned {
        Ok(task) => Offer::FileWithWal(task),
        // The plan for the file alone reports an error that affects it too.
        Err(Stop { question: None, .. }) => Offer::FileAlone(None),
        Err(Stop { question: Some(question), refusal }) => match *question {
            Question::Source { .. } => Offer::FileAlone(Some(refusal)),
            // The cluster serves, so its WAL has nothing to add to a file.
            Question::Purpose { .. } => Offer::FileAlone(None),
            Question::Situation(ref it) if !matches!(it.decision, Decision::Examine(_)) => {
                Offer::FileAlone(None)
            }
            _ => return Next::Ask(question, refusal),
        },
    };
    Next::Offer(offer)
}

fn offer_sources(recovery: Box<Recovery>, options: &Options, operator: &dyn Operator) -> Next {
    let Some(compared) = recovery.sources.clone() else {
        return Next::Plan(Task::Recovery(recovery));
    };
    if recovery.is_manual() {
        let is_open = options.manual.picked.is_none() && !options.names_backup();
        if is_open && compared.sources.len() != 1 && operator.is_present() {
            return Next::Offer(Offer::ManualSources(recovery, compared));
        }
    } else if is_state_open(options) && has_real_choice(&compared) {
        return Next::Offer(Offer::States(recovery, compared));
    }
    Next::Plan(Task::Recovery(recovery))
}

fn is_state_open(options: &Options) -> bool {
    let is_unnamed =
        matches!(options.source, Wanted::Open) && !options.with_wal() && !options.without_wal();
    is_unnamed && options.is_guided && !options.is_undo()
}

/// With an intact survivor that has the newest data, there is nothing to ask.
fn has_real_choice(compared: &Comparison) -> bool {
    compared.sources.first().is_some_and(|best| best.trust != Trust::Read || best.base.is_some())
}

/// Nothing is left to ask if the members that the operator has started give the cluster a quorum.
fn report_start(question: &Question, options: &Options) -> Option<String> {
    let Question::Situation(situation) = question else { return None };
    let Decision::Serves(cluster) = &situation.decision else { return None };
    let started = options.hosts.started.as_ref()?;
    Some(format!("Started {started}. Cluster {} has a quorum.", short_id(&cluster.cluster_id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::question::ask;

    fn refusal() -> RecoveryError {
        RecoveryError::refused("the reason", "The hint.")
    }

    fn source() -> Question {
        Question::Source { cluster_id: None, has_survivor: false }
    }

    #[test]
    fn a_wal_that_does_not_fit_leaves_the_file_alone() {
        let Next::Offer(Offer::FileAlone(Some(reason))) = offer_wal(Err(ask(source(), refusal())))
        else {
            panic!("the reason is not reported");
        };
        assert_eq!(reason.to_string(), "the reason");
        let serves = Question::Purpose { cluster_id: "1".into() };
        for stop in [ask(serves, refusal()), refusal().into()] {
            assert!(matches!(offer_wal(Err(stop)), Next::Offer(Offer::FileAlone(None))));
        }
    }

    #[test]
    fn a_missing_key_is_asked_for_before_the_wal_is_given_up() {
        let stop = ask(Question::Identity, refusal()).or_ask(source());
        let Next::Ask(question, refusal) = offer_wal(Err(stop)) else { panic!("nothing is asked") };
        assert!(matches!(*question, Question::Identity));
        assert_eq!(refusal.exit_code(), 7);
    }
}
