//! Tells a pod that is in trouble from one that is ready, starting or being replaced, by its status alone.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::json::{items, text};

/// A pod may wait this long for a node, and a container for its peers.
const START_TIME: SignedDuration = SignedDuration::from_mins(1);
/// A volume first has to be detached from the pod's previous node.
const MOUNT_TIME: SignedDuration = SignedDuration::from_mins(2);
/// The kubelet ends its back-off once a container has run this long.
const LOOP_MAX: SignedDuration = SignedDuration::from_mins(10);
/// A single restart is no loop.
const LOOP_RESTARTS: u64 = 2;

/// Which run of a container has the log to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Run {
    Current,
    Previous,
}

/// A pod that needs to be examined.
pub struct Trouble<'a> {
    pub(super) pod: &'a Value,
    /// The container that holds the pod up.
    pub container: &'a str,
    pub(super) is_init: bool,
    pub(super) stage: Stage<'a>,
}

/// Each has its part of the pod's status.
#[derive(Clone, Copy)]
pub(super) enum Stage<'a> {
    Unscheduled(&'a Value),
    /// The kubelet has not got as far as the container.
    Preparing,
    NoImage(&'a Value),
    NotCreated(&'a Value),
    Exited(&'a Value, Run),
    /// It runs again, after several exits.
    Restarted(&'a Value),
    Unready,
}

impl<'a> Trouble<'a> {
    /// `pod` is as `kubectl get` prints it, and `main` names the container that runs the member.
    pub fn of(pod: &'a Value, main: &'a str, now: Timestamp) -> Option<Self> {
        if pod["metadata"]["deletionTimestamp"].is_string() {
            return None;
        }
        let status = &pod["status"];
        let has_lasted = |limit| age(&pod["metadata"]["creationTimestamp"], now) > limit;
        if let Some(condition) =
            items(&status["conditions"]).find(|it| it["reason"] == "Unschedulable")
        {
            let stage = Stage::Unscheduled(condition);
            return has_lasted(START_TIME).then_some(Self {
                pod,
                container: main,
                is_init: false,
                stage,
            });
        }
        let own = items(&status["containerStatuses"]).find(|it| it["name"] == main)?;
        if own["ready"] == true {
            return None;
        }
        // After a reboot of the node, the init containers run again.
        let state = &own["state"];
        let is_past_init =
            state["running"].is_object() || state["waiting"]["reason"] == "CrashLoopBackOff";
        let init =
            items(&status["initContainerStatuses"]).find(|it| !is_past_init && !is_done(pod, it));
        let blocking = init.unwrap_or(own);
        let stage = Stage::of(blocking, status["phase"] == "Failed", now)?;
        if matches!(stage, Stage::Preparing) && !has_lasted(MOUNT_TIME) {
            return None;
        }
        Some(Self { pod, container: text(&blocking["name"]), is_init: init.is_some(), stage })
    }

    /// `None` if no log can explain it.
    pub fn log_to_read(&self) -> Option<Run> {
        match self.stage {
            Stage::Exited(_, run) => Some(run),
            Stage::Restarted(_) => Some(Run::Previous),
            Stage::Unready if !self.is_init => Some(Run::Current),
            _ => None,
        }
    }
}

impl<'a> Stage<'a> {
    fn of(container: &'a Value, is_final: bool, now: Timestamp) -> Option<Self> {
        let state = &container["state"];
        let last = &container["lastState"]["terminated"];
        let n_restarts = container["restartCount"].as_u64().unwrap_or(0);
        if state["terminated"].is_object() {
            // The kubelet makes its first restart at once.
            return (n_restarts > 0 || is_final)
                .then_some(Self::Exited(&state["terminated"], Run::Current));
        }
        if state["running"].is_object() {
            let uptime = age(&state["running"]["startedAt"], now);
            if n_restarts >= LOOP_RESTARTS && last.is_object() && uptime < LOOP_MAX {
                return Some(Self::Restarted(last));
            }
            return (uptime > START_TIME).then_some(Self::Unready);
        }
        let waiting = &state["waiting"];
        Some(match text(&waiting["reason"]) {
            "CrashLoopBackOff" => Self::Exited(last, Run::Previous),
            "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
                Self::NoImage(waiting)
            }
            "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
                Self::NotCreated(waiting)
            }
            _ => Self::Preparing,
        })
    }
}

/// Whether the next container may start. A sidecar only has to run for that.
fn is_done(pod: &Value, init: &Value) -> bool {
    let is_sidecar = items(&pod["spec"]["initContainers"])
        .any(|spec| spec["name"] == init["name"] && spec["restartPolicy"] == "Always");
    if is_sidecar {
        init["state"]["running"].is_object()
    } else {
        init["state"]["terminated"]["exitCode"] == 0
    }
}

/// Zero if the time is missing.
fn age(since: &Value, now: Timestamp) -> SignedDuration {
    now.duration_since(time(since).unwrap_or(now))
}

pub(super) fn time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}
