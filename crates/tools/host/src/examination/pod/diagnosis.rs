//! Finds out why a pod is down. Its log has the same reasons as a host's, and its status and events add the kubelet's.

use crate::installation::{Attempt, Ending, LogLine, Writer};
use jiff::{SignedDuration, Timestamp};
use quorate_advice::text::printable;
use serde_json::Value;

use super::down::Diagnosis;
use super::status::{Stage, Trouble, time};
use crate::examination::fault::Fault;
use crate::examination::log::Log;
use crate::examination::member::{Quote, excerpt, quote};
use crate::examination::reasons::{
    DATA_LOST, MEMORY, Next, PERMISSION, READ_ONLY, Reason, SPACE, UNRESOLVED_PEER,
};
use crate::json::{items, text};

/// The IDs of the faults that the rules treat specially.
pub const UNSCHEDULABLE: &str = "unschedulable";
pub const NO_VOLUME: &str = "volume";
pub const PROBE: &str = "probe";
pub const INIT_WAITS: &str = "init-waits";

/// The kubelet limits the rate of a pod's events, so the last one may be about an earlier run.
const EVENT_LAG: SignedDuration = SignedDuration::from_mins(15);

impl Trouble<'_> {
    /// `events` is the list of the pod's events. `log` is the one that [`Trouble::log_to_read`] names, with timestamps, or
    /// else empty. Returns `None` if the pod may only be slow to start.
    pub fn diagnose(
        &self,
        events: Result<Value, String>,
        log: Result<String, String>,
        now: Timestamp,
    ) -> Option<Diagnosis> {
        let mut found = Diagnosis {
            container: self.container.to_owned(),
            log_error: log.as_ref().err().map(|error| displayable(error)),
            events_error: events.as_ref().err().map(|error| displayable(error)),
            ..Diagnosis::default()
        };
        let events = events.unwrap_or_default();
        let log = log.unwrap_or_default();
        let cause = match self.stage {
            Stage::Unscheduled(condition) => Fault { next: Next::Nothing, ..reported(UNSCHEDULABLE, "no node can run its pod", condition) }
                .fix("Give it a node with enough room that matches its affinity, its tolerations and its volume."),
            Stage::Preparing => unmounted(&events)?,
            Stage::NoImage(waiting) => Fault { next: Next::Recreate, ..reported("image", "its image cannot be pulled", waiting) }
                .fix("Correct the image's name or the pull secret, or restore the node's access to the registry."),
            Stage::NotCreated(waiting) => not_created(waiting),
            Stage::Unready if self.is_init => init_waits(&events)?,
            Stage::Unready => return Some(self.with_log(found, &Value::Null, &log, now)),
            Stage::Exited(exit, _) | Stage::Restarted(exit) => {
                found = self.with_log(found, exit, &log, now);
                found.cause = self.cause_of_exit(exit, found.cause.take(), &events);
                found.failure = matches!(self.stage, Stage::Exited(..)).then(|| how_it_ended(exit));
                return Some(found);
            }
        };
        Some(Diagnosis { cause: Some(cause), ..found })
    }

    /// `exit` is null for a container that still runs.
    fn with_log(&self, found: Diagnosis, exit: &Value, log: &str, now: Timestamp) -> Diagnosis {
        let ending = match exit["exitCode"].as_i64() {
            _ if matches!(self.stage, Stage::Unready) => Ending::Running,
            Some(0) => Ending::Stopped,
            Some(_) => Ending::Failed(how_it_ended(exit)),
            None => Ending::Unknown,
        };
        let end = time(&exit["finishedAt"]).unwrap_or(now);
        let lines = log.lines().map(|printed| log_line(printed, end)).collect();
        let source = "the log of its pod".to_owned();
        let attempt = Attempt { ending, started: None, source, log: Ok(lines) };
        // Bitnami's script starts etcd several times in one container.
        let log = Log::of_last_run(&attempt, now);
        let exit = log.exit();
        // A probe stops a member that waits for its peers. A lost peer takes its name with it, so that is never the cause.
        let is_waiting = log.signal().is_some() || attempt.ending == Ending::Running;
        let wait = log.wait().filter(|clue| is_waiting && clue.reason != Some(&UNRESOLVED_PEER));
        let clue = exit.or(wait).or_else(|| log.signal());
        let cause = clue.as_ref().and_then(|clue| clue.reason).map(|reason| self.fault(reason));
        let quote = clue.map(|clue| quote(&attempt, &clue));
        let quote = quote.map(|quote| Quote { text: printable(quote.text.as_bytes()), ..quote });
        Diagnosis { cause, quote, ..found }
    }

    fn cause_of_exit(&self, exit: &Value, logged: Option<Fault>, events: &Value) -> Option<Fault> {
        if exit["reason"] == "OOMKilled" {
            let specs = ["containers", "initContainers"]
                .into_iter()
                .flat_map(|list| items(&self.pod["spec"][list]));
            let mut limits = specs
                .filter(|spec| spec["name"] == self.container)
                .map(|spec| &spec["resources"]["limits"]["memory"]);
            let limit = limits
                .find_map(Value::as_str)
                .map_or("no memory limit".to_owned(), |limit| format!("a limit of {limit}"));
            return Some(self.fault(&MEMORY).evidence(format!(
                "The container {} was OOMKilled, with {limit}",
                self.container
            )));
        }
        if exit["reason"] == "StartError" {
            return Some(not_created(exit));
        }
        // Its messages are not the server's, and must not condemn the member's data.
        if self.is_init {
            let cause = format!("its init container {} fails", self.container);
            return Some(Fault::new("init", cause).fix("Fix what that container's log names."));
        }
        logged.or_else(|| killed_by_probe(exit, events))
    }

    /// Replaces a fix that is meant for a host. A static pod is repaired on its host.
    fn fault(&self, reason: &Reason) -> Fault {
        let fault = Fault::of(reason);
        if self.pod["metadata"]["ownerReferences"][0]["kind"] == "Node" {
            return fault;
        }
        let (fix, next) = match reason.id {
            id if id == MEMORY.id => {
                ("Raise the container's memory limit, or free memory on its node.", Next::Recreate)
            }
            id if id == PERMISSION.id => (
                "Give the container's user access to the file. For a volume, set the pod's `fsGroup`.",
                Next::Recreate,
            ),
            id if id == SPACE.id => {
                ("Expand its volume, and never delete files under `member/`.", Next::Start)
            }
            id if id == READ_ONLY.id => {
                ("Mount its volume read-write, and check the storage for errors.", Next::Start)
            }
            id if id == DATA_LOST.id => (
                "If the pod has the wrong volume or `--data-dir`, correct only that.",
                Next::Replace,
            ),
            "unresolved" => (
                "Check the name, and that its headless Service has `publishNotReadyAddresses: true`.",
                Next::Start,
            ),
            "log-conflict" => (
                "Members were restored from different times. Copy its volume before you replace any member.",
                Next::Nothing,
            ),
            _ if reason.next == Next::Replace => {
                ("It has to join again as a new member.", Next::Replace)
            }
            _ => return fault,
        };
        Fault { next, ..fault.fix(fix) }
    }
}

/// A fault whose evidence is the message of an event, a condition or a container's state.
fn reported(id: &str, cause: impl Into<String>, source: &Value) -> Fault {
    Fault::new(id, cause).evidence(displayable(text(&source["message"])))
}

fn not_created(state: &Value) -> Fault {
    let fault = reported("container", "its container cannot be started", state);
    Fault { next: Next::Recreate, ..fault.fix("Create or correct what that message names.") }
}

fn unmounted(events: &Value) -> Option<Fault> {
    let last_of =
        |reasons: &[&str]| latest(events, |event| reasons.contains(&text(&event["reason"])));
    // The kubelet pulls the image only once it has mounted every volume.
    let last = last_of(&[
        "FailedAttachVolume",
        "FailedMount",
        "SuccessfulAttachVolume",
        "Pulling",
        "Pulled",
    ])?;
    if last["type"] != "Warning" {
        return None;
    }
    // While a volume is not attached, the kubelet reports only that it has waited for it.
    let attachment = last_of(&["FailedAttachVolume", "SuccessfulAttachVolume"]);
    let event = attachment.filter(|event| event["type"] == "Warning").unwrap_or(last);
    let fault = reported(NO_VOLUME, "one of its volumes cannot be attached or mounted", event)
        .fix("Fix what that message names. A volume stays attached to a failed node until that node is deleted or marked out of service.");
    Some(Fault { next: Next::Nothing, ..fault })
}

/// Our chart's init container posts why it waits. The advice after its first sentence may be minutes old, and is left out.
fn init_waits(events: &Value) -> Option<Fault> {
    let event = latest(events, |event| event["reason"] == "Waiting")
        .filter(|event| event["type"] == "Warning")?;
    let why = displayable(text(&event["message"]).split(". ").next()?);
    let fault = Fault::new(INIT_WAITS, format!("its pod waits: {why}"))
        .fix("The pod's last event says what to do.");
    Some(Fault { next: Next::Nothing, ..fault })
}

fn killed_by_probe(exit: &Value, events: &Value) -> Option<Fault> {
    // Any other status is the server's own. etcd exits with 0 after SIGTERM if it is the container's first process.
    exit["exitCode"].as_i64().filter(|code| [0, 137, 143].contains(code))?;
    let started = time(&exit["startedAt"])?;
    let is_kill =
        |event: &Value| event["reason"] == "Killing" && text(&event["message"]).contains(" probe");
    let kill = latest(events, is_kill)
        .filter(|kill| started.duration_since(event_time(kill)) < EVENT_LAG)?;
    let probe = if text(&kill["message"]).contains("startup") { "startup" } else { "liveness" };
    let failure = latest(events, |event| {
        event["reason"] == "Unhealthy" && text(&event["message"]).to_lowercase().starts_with(probe)
    });
    let fault = reported(PROBE, format!("the kubelet stops it, because its {probe} probe fails"), failure.unwrap_or(kill))
        .fix("Bring back any other member that is down first, because a probe may need a quorum. Otherwise correct the probe, or give it more time.");
    Some(Fault { next: Next::Recreate, ..fault })
}

fn latest(events: &Value, is_wanted: impl Fn(&Value) -> bool) -> Option<&Value> {
    items(&events["items"]).filter(|event| is_wanted(event)).max_by_key(|event| event_time(event))
}

fn event_time(event: &Value) -> Timestamp {
    let times =
        [&event["series"]["lastObservedTime"], &event["lastTimestamp"], &event["eventTime"]];
    times.into_iter().find_map(time).unwrap_or_default()
}

fn how_it_ended(exit: &Value) -> String {
    exit["exitCode"]
        .as_i64()
        .map_or("an unknown status".to_owned(), |code| format!("exit status {code}"))
}

/// Parses `TIME TEXT`. A line without a time counts as written at the `end`.
fn log_line(printed: &str, end: Timestamp) -> LogLine {
    let timed = printed.split_once(' ').filter(|(at, _)| at.contains('T'));
    let timed = timed.and_then(|(at, text)| Some((at.parse().ok()?, text)));
    let (at, text) = timed.unwrap_or((end, printed));
    LogLine { at, writer: Writer::Process, text: without_colours(text) }
}

/// Bitnami's scripts colour their messages. Any other escape sequence is shown as text.
fn without_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ';');
        plain += &rest.strip_prefix('m').map_or_else(|| format!("\x1b[{part}"), str::to_owned);
    }
    plain
}

/// An event can quote a probe's output, which is as untrusted as a log.
fn displayable(message: &str) -> String {
    printable(excerpt(&Vec::from_iter(message.split_whitespace()).join(" ")).as_bytes())
}
