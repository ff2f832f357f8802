//! Turns one member's last attempt, and what this host shows now, into findings. The cause comes first.

use super::certificates::{self, CLIENTS};
use super::fault::Fault;
use super::fix::Context;
use super::log::{Clue, Log};
use super::reasons::{Next, PEER_TLS, TIMEOUT, UNRESOLVED_PEER};
use super::{data, flags, listeners, redact};
use jiff::Timestamp;
use quorate_cluster::findings::{Finding, Severity};
use quorate_cluster::text::ago;
use quorate_installation::{
    Control, Ending, HELD_BY_RECOVERY, client_files, host_root, is_held_by_recovery,
};
use std::path::PathBuf;

const RULE: &str = "local-member";
/// A longer log line is cut, so that the fix stays on the screen.
const QUOTE_CHARS_MAX: usize = 280;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Its process runs, but it does not serve.
    Waiting,
    Stopped,
    Failed,
}

pub(super) struct Explanation {
    pub state: State,
    /// Whether the first finding says why the member does not serve.
    pub has_cause: bool,
    /// All are warnings. Only the caller knows what the member's absence means for the cluster.
    pub findings: Vec<Finding>,
}

/// `is_listed` says that the cluster expects a member at this one's peer URL.
pub(super) fn explain(context: &Context<'_>, is_listed: bool) -> Explanation {
    let Context { member, attempt, .. } = context;
    let log = Log::of(attempt, Timestamp::now());
    let exit = log.exit();
    let state = match (&attempt.ending, &exit) {
        (Ending::Running, None) => State::Waiting,
        (Ending::Stopped, None) => State::Stopped,
        _ => State::Failed,
    };
    // systemd's timeout is only the consequence of whatever the member was waiting for.
    let has_waited =
        state == State::Waiting || exit.as_ref().is_some_and(|exit| exit.reason == Some(&TIMEOUT));
    let mut wait = has_waited.then(|| log.wait()).flatten();
    // A lost peer can take its name with it, so this is never the cause.
    let unresolved = wait.take_if(|clue| clue.reason == Some(&UNRESOLVED_PEER));
    let clue = wait.or(exit);
    let (mut faults, denied) = inspect(context, is_listed, state, clue.as_ref());
    // A peer certificate is not checked when the member starts. It explains only a member that has never joined.
    let explains = |fault: &Fault| match fault.id {
        CLIENTS => false,
        id if id == PEER_TLS.id => has_waited && !log.was_ready,
        _ => true,
    };
    let logged = clue.as_ref().and_then(|clue| clue.reason);
    let at = match logged.filter(|reason| **reason != TIMEOUT) {
        Some(reason) => faults.iter().position(|fault| fault.id == reason.id),
        None => faults.iter().position(explains).filter(|_| state != State::Stopped),
    };
    let mut cause = at.map(|at| faults.remove(at)).or(logged.map(Fault::of));
    faults.extend(
        unresolved.map(|it| Fault::of(&UNRESOLVED_PEER).evidence(quote(context, Some(&it)))),
    );
    if state != State::Waiting && is_held_by_recovery(&host_root()) {
        let held = Fault::new("recovery", "an unfinished recovery keeps it stopped");
        (cause, faults) =
            (Some(Fault { next: Next::Nothing, ..held.fix(HELD_BY_RECOVERY) }), Vec::new());
    }
    let name = if member.name.is_empty() { "this host's member" } else { &member.name };
    let has_cause = cause.is_some() || state != State::Waiting;
    let first = has_cause.then(|| {
        let title = match (state, &cause) {
            (State::Waiting, Some(fault)) => {
                format!("{name} is running but cannot join: {}", fault.cause)
            }
            (_, Some(fault)) => format!("{name} is down: {}", fault.cause),
            (State::Stopped, None) => format!("{name} is stopped, and has not failed"),
            (_, None) if attempt.log.is_err() => {
                format!("{name} is down, and its log cannot be read")
            }
            (_, None) => format!("{name} is down for an unknown reason"),
        };
        let fault = cause.unwrap_or_else(|| without_cause(context, state));
        let evidence =
            [fault.evidence.clone(), quote(context, clue.as_ref()), gaps(context, &denied)];
        finding(context, title, &fault, &evidence)
    });
    let others = faults.into_iter().map(|mut fault| {
        // Certificates are read again for each connection.
        if fault.id == CLIENTS {
            fault.next = Next::Nothing;
        }
        finding(
            context,
            format!("{name}: {}", fault.cause),
            &fault,
            std::slice::from_ref(&fault.evidence),
        )
    });
    Explanation { state, has_cause, findings: first.into_iter().chain(others).collect() }
}

/// The faults that this host shows now, and the files that could not be read.
fn inspect(
    context: &Context<'_>,
    is_listed: bool,
    state: State,
    clue: Option<&Clue<'_>>,
) -> (Vec<Fault>, Vec<PathBuf>) {
    let member = context.member;
    let logged = clue.and_then(|clue| Some((clue.reason?, clue.message.text.as_str())));
    let mut faults = Vec::new();
    if state != State::Waiting {
        faults.extend(logged.and_then(|(reason, message)| flags::check(member, reason, message)));
        faults.extend(listeners::check(member, logged.map(|(reason, _)| reason)));
        faults.extend(data::check(member, logged));
    }
    faults.extend(data::membership(member, context.cluster, is_listed));
    let checked = certificates::check(member, &client_files());
    faults.extend(checked.faults);
    (faults, checked.denied)
}

fn without_cause(context: &Context<'_>, state: State) -> Fault {
    let fault = Fault::new(if state == State::Stopped { "stopped" } else { "unknown" }, "");
    match (&context.attempt.ending, &context.member.control) {
        (Ending::Stopped, _) if state == State::Stopped => fault.fix("If it should run, start it."),
        (_, Control::StaticPod { .. }) => fault.fix("Read its log, and `journalctl -u kubelet`."),
        (Ending::Failed(how), _) => {
            fault.evidence(format!("It ended with {how}")).fix("Read its log.")
        }
        _ => fault.fix("Read its log."),
    }
}

fn quote(context: &Context<'_>, clue: Option<&Clue<'_>>) -> String {
    let Some(Clue { message, .. }) = clue else { return String::new() };
    let mut text = redact::scrub(&message.text);
    if let Some((cut, _)) = text.char_indices().nth(QUOTE_CHARS_MAX) {
        text.replace_range(cut.., "…");
    }
    format!("From {}, {}: {text}", context.attempt.source, ago(message.at, Timestamp::now()))
}

/// What could not be checked, in one sentence.
fn gaps(context: &Context<'_>, denied: &[PathBuf]) -> String {
    let Context { member, attempt, .. } = context;
    let gaps = [
        attempt.log.as_ref().err().map(|reason| format!("{} ({reason})", attempt.source)),
        denied.first().map(|file| format!("{} (unreadable)", file.display())),
        member
            .has_unknown_settings
            .then(|| "its settings (its start command is not understood)".to_owned()),
    ];
    let gaps = Vec::from_iter(gaps.into_iter().flatten()).join(", ");
    if gaps.is_empty() { gaps } else { format!("Not checked: {gaps}") }
}

fn finding(context: &Context<'_>, title: String, fault: &Fault, evidence: &[String]) -> Finding {
    let sentences =
        evidence.iter().map(|part| part.trim_end_matches('.')).filter(|part| !part.is_empty());
    let finding = Finding::new(RULE, Severity::Warning, title)
        .subject(format!("{} {}", context.member.name, fault.id))
        .evidence(Vec::from_iter(sentences).join(". "));
    context.advise(finding, fault)
}
