//! Leads a person to a plan: plan, ask, apply the answer, and plan again.
//!
//! The planner works as it does for a script. Whoever leaves a question gets the refusal that a script would get.

use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::{Next, Operator, Question, Task};

use super::dialogue::{Dialogue, Reply};

pub async fn plan(dialogue: &mut Dialogue<'_>) -> Result<Task> {
    loop {
        Box::pin(dialogue.offer_rebuild()).await?;
        let next = Box::pin(quorate_recovery::plan(&dialogue.options, dialogue.terminal)).await;
        // Files that are put back change the plan.
        if let Reply::Done(task) = Box::pin(respond(dialogue, next)).await?
            && !Box::pin(dialogue.puts_files_back(&task)).await
        {
            return Ok(task);
        }
    }
}

async fn respond(dialogue: &mut Dialogue<'_>, next: Result<Next>) -> Result<Reply> {
    let reply = match next {
        Ok(Next::Ask(question, refusal)) => {
            return Box::pin(ask(dialogue, *question, refusal)).await;
        }
        Ok(Next::Offer(offer)) => Box::pin(dialogue.choose(offer)).await,
        Ok(Next::Plan(task)) => Ok(Box::pin(dialogue.regain_store(task)).await),
        Err(error) => Err(error),
    };
    match reply {
        Ok(reply) => Ok(reply),
        Err(error) => Box::pin(remedy(dialogue, error)).await,
    }
}

/// A question becomes its refusal if nobody can answer, or if the operator leaves.
pub async fn ask(
    dialogue: &mut Dialogue<'_>,
    question: Question,
    refusal: RecoveryError,
) -> Result<Reply> {
    if dialogue.may_repair_store(&refusal) {
        Box::pin(dialogue.repair_store(refusal)).await
    } else if may_ask(dialogue, &question) {
        Box::pin(dialogue.ask(question, refusal)).await
    } else {
        Err(refusal)
    }
}

/// A dry run on a terminal is asked only what it cannot do without.
fn may_ask(dialogue: &Dialogue<'_>, question: &Question) -> bool {
    let options = &dialogue.options;
    let is_essential = match question {
        Question::Source { has_survivor, .. } => !has_survivor && !dialogue.flags.names_backup(),
        Question::Credentials => !options.place.is_exec(),
        Question::Survivors(_) | Question::NewDataDir(_) => true,
        _ => false,
    };
    options.is_guided || (is_essential && dialogue.terminal.is_present())
}

/// The planner knows neither the store's settings nor the files that a backup includes, but either may fix an error.
async fn remedy(dialogue: &mut Dialogue<'_>, error: RecoveryError) -> Result<Reply> {
    if dialogue.may_repair_store(&error) {
        Box::pin(dialogue.repair_store(error)).await
    } else if Box::pin(dialogue.offer_missing_files()).await {
        Ok(Reply::Retry)
    } else {
        Err(error)
    }
}
