//! Reports what a pod does and why it waits, in its log and in Kubernetes events.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use quorate_advice::{Flag, Hint, Place};
use quorate_advice::{PodStep, Step};
use quorate_recovery::chart::{Kubernetes, Pod};
use quorate_recovery::error::RecoveryError;
use serde_json::json;

use super::decision::Reason;
use super::situation::{Situation, Unconfirmed};

/// A delay becomes an event only after this long, because installations and restarts cause short ones.
const QUIET_PERIOD: Duration = Duration::from_secs(15);
/// The quiet period for a problem whose text keeps changing, as with the name of a temporary file.
const QUIET_PERIOD_MAX: Duration = Duration::from_secs(45);
/// Kubernetes forgets an event after an hour.
const REPEAT_EVERY: Duration = Duration::from_secs(600);

/// Why a pod cannot make progress yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    cause: String,
    /// Shown only if the delay lasts.
    advice: Option<Hint>,
    is_problem: bool,
}

impl From<RecoveryError> for Delay {
    fn from(error: RecoveryError) -> Self {
        use quorate_backup::error::BackupError::{Cluster, Denied, Io};
        // These errors' hints are about a host's flags and services, which do not apply in a pod.
        let is_for_hosts =
            matches!(error, RecoveryError::Backup(Cluster { .. } | Denied { .. } | Io { .. }));
        let advice = if is_for_hosts { None } else { error.hint() };
        Self { advice, ..Self::problem(error.to_string()) }
    }
}

impl Delay {
    /// A delay that normally ends without the operator's help.
    pub fn routine(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), advice: None, is_problem: false }
    }

    pub fn problem(cause: impl Into<String>) -> Self {
        Self { is_problem: true, ..Self::routine(cause) }
    }

    fn advise(self, advice: impl Into<Hint>) -> Self {
        Self { advice: Some(advice.into()), ..self }
    }

    pub fn explain(reason: &Reason, situation: &Situation, pod: &Pod) -> Self {
        let (release, name) = (&pod.release, pod.name());
        let on_pod = |step| Step::OnPod(step).line(&release.place()).unwrap_or_default();
        let [doctor, recover] = ["doctor", "recover"].map(|verb| release.kubectl_quorate(verb));
        let replace = format!(
            "The others have a quorum. To replace this member, run `{}`.",
            on_pod(PodStep::DiscardData(name.to_string()))
        );
        // By default, a recovery uses the data of the recorded cluster.
        let unrecorded = situation.volume.cluster_id().filter(|id| !situation.record.admits(*id));
        let scope = unrecorded.map(|id| format!(" {} {id}", Flag::ClusterId)).unwrap_or_default();
        match reason {
            Reason::Recovery(pod) => Self::routine(format!("a recovery is under way in {pod}"))
                .advise(format!("If it was interrupted, run `{recover}` again.")),
            Reason::Unreadable(cause) => {
                let problem = Self::problem(format!("cannot read the member's data: {cause}"));
                problem.advise(match situation.quorum {
                    Ok(_) => replace,
                    Err(_) => format!("No quorum responds either. Run `{doctor}`."),
                })
            }
            Reason::Foreign(foreign) => {
                let problem = Self::problem(format!("the data on this volume {foreign}"));
                problem.advise(match situation.quorum {
                    Ok(_) => replace,
                    Err(_) => {
                        format!("To make it a new, separate cluster, run `{recover}{scope}`.")
                    }
                })
            }
            Reason::Unrecorded(id) => Self::problem(format!(
                "no quorum responds, and the volume holds cluster {id}, which the ConfigMap \
                 {}-cluster does not name",
                release.name
            ))
            .advise(format!(
                "`{doctor}` shows which members run. If the ConfigMap is out of date, or only this \
                 cluster's data is left, run `{recover}{scope}`."
            )),
            Reason::Surplus => Self::routine("the release is being scaled down"),
            Reason::Founding(ordinal) => {
                let other = release.pod_name(*ordinal);
                Self::routine(format!("waiting for {other} before the cluster is founded"))
                    .advise(format!("To see why, run `{}`.", on_pod(PodStep::ReadEvents(other))))
            }
            Reason::SnapshotFile => Self::problem("waiting for a snapshot (restore.waitForFile)")
                .advise(format!("Run `{recover} {} FILE`.", Flag::FromFile)),
            Reason::NoQuorum if matches!(situation.quorum, Err(Unconfirmed::AuthFailed)) => {
                Self::problem("the cluster rejects the login").advise(
                    "Put root's password into a Secret, set auth.enabled, auth.existingSecret and \
                     auth.existingSecretPasswordKey, and delete this pod.",
                )
            }
            Reason::NoQuorum
                if matches!(situation.quorum, Err(Unconfirmed::CertificateRejected)) =>
            {
                Self::problem("cannot verify the members' certificate").advise(format!(
                    "The certificate in the TLS Secret must be current, signed by its ca.crt, and \
                     valid for *.{}.",
                    release.domain
                ))
            }
            Reason::NoQuorum => Self::problem("no quorum responds").advise(format!(
                "It returns once a majority of the members run with their data, and `{doctor}` \
                 shows which do. If the StatefulSet was scaled down, scale it up again. If their \
                 volumes are lost, run `{recover}`."
            )),
        }
    }
}

/// Decides when a delay becomes an event.
#[derive(Default)]
struct DelayTimer {
    /// The last delay, and when it is due if it stays the same.
    current: Option<(Delay, Instant)>,
    /// When any problem is due. A change of the delay does not postpone it.
    problem_due_at: Option<Instant>,
}

impl DelayTimer {
    /// Logs the delay if it is new, and returns it if its event is due.
    fn observe(&mut self, delay: Option<Delay>, now: Instant) -> Option<Delay> {
        let Some(delay) = delay else {
            *self = Self::default();
            return None;
        };
        self.current.take_if(|(last, _)| *last != delay);
        let (_, due_at) = self.current.get_or_insert_with(|| {
            tracing::info!("{}", delay.cause);
            (delay.clone(), now + QUIET_PERIOD)
        });
        let is_overdue =
            delay.is_problem && now >= *self.problem_due_at.get_or_insert(now + QUIET_PERIOD_MAX);
        if now < *due_at && !is_overdue {
            return None;
        }
        *due_at = now + REPEAT_EVERY;
        self.problem_due_at = delay.is_problem.then_some(*due_at);
        Some(delay)
    }
}

pub struct Events<'a> {
    pod: &'a Pod,
    api: &'a Kubernetes,
    place: &'a Place,
    timer: DelayTimer,
}

impl<'a> Events<'a> {
    pub fn new(pod: &'a Pod, api: &'a Kubernetes, place: &'a Place) -> Self {
        Self { pod, api, place, timer: DelayTimer::default() }
    }

    /// Logs a completed action, and posts it as an event. `reason` is one word, such as `Promoted`.
    pub async fn report(&self, reason: &str, message: &str) {
        tracing::info!("{message}");
        self.create("Normal", reason, message).await;
    }

    /// Call this after every attempt. A new delay is logged, and a lasting delay becomes an event.
    pub async fn set_delay(&mut self, delay: Option<Delay>) {
        let due = self.timer.observe(delay, Instant::now());
        let Some(Delay { cause, advice, is_problem }) = due else { return };
        let message = advice
            .map_or(cause.clone(), |advice| format!("{cause}. {}", advice.render(self.place)));
        tracing::info!("{message}");
        self.create(if is_problem { "Warning" } else { "Normal" }, "Waiting", &message).await;
    }

    async fn create(&self, kind: &str, reason: &str, message: &str) {
        let (pod, now) = (self.pod, format!("{:.0}", Timestamp::now()));
        let event = json!({
            "metadata": {"generateName": format!("{}-", pod.name())},
            "involvedObject": {
                "apiVersion": "v1", "kind": "Pod",
                "namespace": pod.release.namespace, "name": pod.name(), "uid": pod.uid,
            },
            "type": kind, "reason": reason, "message": message,
            "source": {"component": "quorate"},
            "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        });
        if let Err(error) = self.api.create_event(event).await {
            tracing::info!("cannot create an event: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which events are posted, with one attempt per second.
    fn event_times(delay_at: impl Fn(u64) -> Option<Delay>) -> Vec<u64> {
        let (mut timer, start) = (DelayTimer::default(), Instant::now());
        let is_posted = |second: &u64| {
            timer.observe(delay_at(*second), start + Duration::from_secs(*second)).is_some()
        };
        (0..700).filter(is_posted).collect()
    }

    #[test]
    fn a_problem_whose_text_keeps_changing_becomes_an_event() {
        let times = event_times(|second| Some(Delay::problem(format!("create /tmp/{second}"))));
        assert_eq!(times, [45, 645]);
    }

    #[test]
    fn only_lasting_delays_become_events() {
        let two_causes = |second| Some(Delay::problem(if second < 50 { "one" } else { "other" }));
        assert_eq!(event_times(two_causes), [15, 65, 665]);
        assert!(
            event_times(|second| (second % 10 > 0).then(|| Delay::problem("brief"))).is_empty()
        );
    }
}
