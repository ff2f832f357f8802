//! For a program that starts a member: what would stop the start, and why it has failed.

use crate::installation::{Ending, Installation, last_attempt};
use jiff::Timestamp;

use crate::examination::certificates::Checker;
use crate::examination::fault::Fault;
use crate::examination::log::Log;
use crate::examination::member::{Examined, State, Symptom, examine, examine_with};
use crate::examination::reasons::PERMISSION;
use crate::examination::reasons::{NO_PEERS, START_TIMEOUT};

/// The reasons that have nothing to do with the member's data or its peers. The kubelet is left out, because it is started with the member.
const OF_THE_HOST: [&str; 13] = [
    "address",
    "advertise-url",
    "binary",
    "dependency",
    "flag-and-variable",
    "invalid-setting",
    "listen-name",
    "no-certificate",
    "port",
    "read-only",
    "stray-argument",
    "unknown-flag",
    "user",
];
/// The reasons that may pass when the supervisor tries again, because they depend on the other members.
const PASSING: [&str; 3] = [NO_PEERS, "not-added", START_TIMEOUT];

/// What would stop the member's next start, even with new data and a new member list.
pub fn obstacle(member: &Installation, is_running: bool) -> Option<Fault> {
    let unloadable = Checker::new(member).unloadable().next();
    if unloadable.is_some() || is_running {
        return unloadable;
    }
    let Examined { cause, faults, .. } =
        examine_with(member, Symptom::default(), Timestamp::now(), false);
    cause.into_iter().chain(faults).filter(|fault| !fault.is_past).find(|fault| {
        OF_THE_HOST.contains(&fault.id.as_str())
            || (fault.id == PERMISSION.id && !fault.repairs.is_empty())
    })
}

/// Why a start after `since` has failed, if one has and waiting will not help.
pub fn failed_start(member: &Installation, since: Timestamp) -> Option<Fault> {
    let member = &Installation { pid: None, ..member.clone() };
    let attempt = last_attempt(member, since);
    let has_failed = matches!(attempt.ending, Ending::Failed(_))
        || Log::of(&attempt, Timestamp::now()).exit().is_some();
    if !has_failed || attempt.started < Some(since) {
        return None;
    }
    let Examined { state, cause, quote, failure, .. } = examine(member, Symptom::default(), since);
    let mut fault = cause.or_else(|| Some(Fault::new("exit", failure?)))?;
    if let Some(quote) = quote.filter(|_| fault.evidence.is_empty()) {
        fault.evidence = quote.text;
    }
    (state == State::Failed && !PASSING.contains(&fault.id.as_str())).then_some(fault)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examination::reasons::EXITS;

    #[test]
    fn every_listed_reason_exists() {
        for id in OF_THE_HOST.iter().chain(&PASSING) {
            assert!(EXITS.iter().any(|reason| reason.id == *id), "{id}");
        }
    }
}
