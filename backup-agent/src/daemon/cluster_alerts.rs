//! Examines the cluster by `doctor`'s rules, and raises an alert for a fault that lasts.
//!
//! Only the active agent does this, and only if some agent has a webhook. The election gives that role to an agent that
//! reaches a quorum, so if the active one keeps finding none, no agent does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_advice::{Call, Hint};
use quorate_backup::notify::{Event, Kind};
use quorate_cluster::audit::read_certificates;
use quorate_cluster::findings::{Alert, Alerts, Finding, doctor_command};
use quorate_observe::{AlarmKind, ClusterId, ClusterSnapshot, Collector, CollectorOptions};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::alert_ledger::{Effect, Problem};
use super::election::Decision;
use super::members::MembersFile;
use super::notifications::Notifications;
use super::probe::Reachability;
use super::reload::Connections;
use super::state::DaemonOptions;
use super::status_file::{Role, StatusFile};

const POLL_PAUSE_MIN: Duration = Duration::from_secs(1);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(15);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Members log each handshake at their peer port that they reject.
const CERTIFICATE_PAUSE: Duration = Duration::from_hours(1);
/// Leaves room for the fix in a chat message.
const EVIDENCE_BYTES_MAX: usize = 400;

pub(super) struct ClusterAlerts {
    pub(super) connections: watch::Receiver<Arc<Connections>>,
    pub(super) decisions: watch::Receiver<Decision>,
    pub(super) status: StatusFile,
    pub(super) notifications: Notifications,
    pub(super) options: DaemonOptions,
}

/// When this agent first saw each fault, and the end of each.
#[derive(Default)]
struct Timers {
    began: BTreeMap<Alert, Instant>,
    ended: BTreeMap<Alert, Instant>,
}

impl ClusterAlerts {
    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let mut timers = Timers::default();
        loop {
            match self.cluster_to_examine() {
                Some(id) => Box::pin(self.examine(id, &mut timers)).await,
                None => timers = Timers::default(),
            }
            sleep(POLL_PAUSE_MIN).await;
        }
    }

    fn cluster_to_examine(&self) -> Option<ClusterId> {
        self.notifications.open_problems()?;
        let decision = self.decisions.borrow();
        decision.cluster_id.filter(|_| decision.role.is_working()).map(ClusterId)
    }

    /// Returns when the role, the cluster or the connection settings change.
    async fn examine(&self, id: ClusterId, timers: &mut Timers) {
        let connections = Arc::clone(&self.connections.borrow());
        let config = connections.client.config();
        let pause = (self.options.overdue_after / 4).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX);
        // One collector remembers the other members while the configured endpoint is down.
        let mut polled = config.clone();
        if self.decisions.borrow().reach == Reachability::Nothing {
            // This one could not learn of them, and would take its own member's outage for the cluster's.
            let others = self.options.members.iter().flat_map(MembersFile::others);
            polled.endpoints.extend(others.filter(|url| !config.endpoints.contains(url)));
        }
        let collector = Collector::start(CollectorOptions {
            place: self.options.place.clone(),
            ..CollectorOptions::new(polled, pause, PROBE_TIMEOUT)
        });
        let mut snapshots = collector.snapshots();
        let mut certificates = None;
        let mut read_at: Option<Instant> = None;
        let mut is_read_complete = false;
        while !matches!(timeout(pause, snapshots.changed()).await, Ok(Err(_)))
            && self.cluster_to_examine() == Some(id)
            && Arc::ptr_eq(&connections, &self.connections.borrow())
        {
            let mut cluster = ClusterSnapshot::clone(&snapshots.borrow_and_update());
            if !self.may_judge(&cluster, id) {
                *timers = Timers::default();
                continue;
            }
            let open = self.open_alerts();
            let is_urgent = !is_read_complete
                || timers.began.keys().chain(&open).any(|it| matches!(it, Alert::Certificate(_)));
            // A certificate that is renewed automatically is read again before its alert is due.
            let read_every = if is_urgent { self.long_delay() / 2 } else { CERTIFICATE_PAUSE };
            let is_polled = !cluster.members.is_empty()
                && cluster.members.iter().all(|member| !member.state.is_undecided());
            if is_polled && read_at.is_none_or(|at| at.elapsed() >= read_every) {
                certificates = Some(read_certificates(config, &cluster, PROBE_TIMEOUT).await);
                read_at = Some(Instant::now());
                is_read_complete = cluster.members.iter().all(|member| member.state.is_alive());
            }
            cluster.audit.certificates.clone_from(&certificates);
            let alerts = Alerts::of(&cluster);
            self.raise(&alerts, &open, timers);
            self.end(&alerts, &open, timers, &cluster);
        }
    }

    fn may_judge(&self, cluster: &ClusterSnapshot, id: ClusterId) -> bool {
        let is_conclusive = match cluster.cluster_id.last() {
            Some(polled) => *polled == id,
            // Without the election, nothing shows that the other agents reach no member either.
            None => self.decisions.borrow().role == Role::Active,
        };
        is_conclusive && !self.status.status().report().is_defragmenting()
    }

    fn open_alerts(&self) -> BTreeSet<Alert> {
        let open = self.notifications.open_problems().unwrap_or_default();
        let alerts = open.into_iter().filter_map(|problem| match problem {
            Problem::Cluster(alert) => Some(alert),
            Problem::Backups | Problem::Recording | Problem::Standby(_) => None,
        });
        alerts.collect()
    }

    /// Time for a host to reboot.
    fn long_delay(&self) -> Duration {
        (10 * self.options.overdue_after).max(self.options.cluster_outage_min())
    }

    fn delay(&self, alert: &Alert) -> Duration {
        match alert {
            Alert::NoQuorum => self.options.cluster_outage_min(),
            Alert::MemberDown(_) | Alert::Certificate(_) => self.long_delay(),
            Alert::Alarm(_) | Alert::Quota => Duration::ZERO,
        }
    }

    /// Alerts of one kind that are due together share a message.
    fn raise(&self, alerts: &Alerts<'_>, open: &BTreeSet<Alert>, timers: &mut Timers) {
        let found = alerts.found();
        let is_outage = found.iter().any(|(alert, _)| *alert == Alert::NoQuorum);
        timers.began.retain(|alert, _| match alert {
            // The members return one after the other.
            Alert::MemberDown(_) if is_outage => false,
            _ => !alerts.has_ended(alert),
        });
        let mut due: BTreeMap<Kind, Vec<(Alert, &Finding)>> = BTreeMap::new();
        let now = Instant::now();
        for (alert, finding) in found {
            let began = *timers.began.entry(alert.clone()).or_insert(now);
            if now - began >= self.delay(&alert) && !open.contains(&alert) {
                due.entry(kinds(&alert).0).or_default().push((alert, finding));
            }
        }
        for (kind, mut group) in due {
            group.dedup_by(|later, earlier| later.0 == earlier.0);
            let findings = Vec::from_iter(group.iter().map(|(_, finding)| *finding));
            let problems = group.into_iter().map(|(alert, _)| Problem::Cluster(alert)).collect();
            let event = self.describe(kind, &findings);
            self.notifications.send_cluster_alert(event, Effect::Opens(problems));
        }
    }

    /// The commands are left to `doctor`, which also examines the host, and knows the state by the time that they are run.
    fn describe(&self, kind: Kind, findings: &[&Finding]) -> Event {
        let mut message = Vec::from_iter(findings.iter().map(|it| it.title.as_str())).join("; ");
        if let [only] = findings
            && (1..=EVIDENCE_BYTES_MAX).contains(&only.evidence.len())
        {
            message += &format!(" ({})", only.evidence);
        }
        let mut advice = Vec::from_iter(findings.iter().map(|it| it.advice.as_str()));
        advice.dedup();
        let doctor = doctor_line(&self.connections.borrow());
        let hint = format!("{} For the next step, run `{doctor}`.", advice.join(" "));
        Event { hint: Some(Hint::from(hint)), ..Event::new(kind, message) }
    }

    /// An end has to last too, so that a member in a crash loop sends one message.
    fn end(
        &self,
        alerts: &Alerts<'_>,
        open: &BTreeSet<Alert>,
        timers: &mut Timers,
        cluster: &ClusterSnapshot,
    ) {
        let ended = Vec::from_iter(open.iter().filter(|alert| alerts.has_ended(alert)));
        timers.ended.retain(|alert, _| ended.contains(&alert));
        let mut due: BTreeMap<Kind, Vec<&Alert>> = BTreeMap::new();
        let now = Instant::now();
        for alert in ended {
            let since = *timers.ended.entry(alert.clone()).or_insert(now);
            if now - since >= self.options.overdue_after {
                due.entry(kinds(alert).1).or_default().push(alert);
            }
        }
        for (kind, group) in due {
            let texts = Vec::from_iter(group.iter().map(|alert| describe_end(alert, cluster)));
            let problems = group.into_iter().cloned().map(Problem::Cluster).collect();
            let event = Event::new(kind, texts.join("; "));
            self.notifications.send_cluster_alert(event, Effect::Closes(problems));
        }
    }
}

pub(super) fn doctor_line(connections: &Connections) -> String {
    let place = &connections.notifier.place;
    // `doctor` reads the service's settings itself.
    if place.flags.cluster.iter().all(|flag| flag.is_supplied) {
        return Call::new(["doctor"]).as_root().line(place);
    }
    doctor_command(connections.client.config(), place)
}

/// The events at an alert's beginning and at its end.
fn kinds(alert: &Alert) -> (Kind, Kind) {
    match alert {
        Alert::NoQuorum => (Kind::NoQuorum, Kind::QuorumRecovered),
        Alert::MemberDown(_) => (Kind::MemberDown, Kind::MemberRecovered),
        Alert::Alarm(_) => (Kind::AlarmRaised, Kind::AlarmCleared),
        Alert::Quota => (Kind::SpaceLow, Kind::SpaceRecovered),
        Alert::Certificate(_) => (Kind::CertificateExpiring, Kind::CertificateRenewed),
    }
}

fn describe_end(alert: &Alert, cluster: &ClusterSnapshot) -> String {
    match alert {
        Alert::NoQuorum => cluster.reachability().headline().unwrap_or_default(),
        Alert::MemberDown(id) => match cluster.member(*id) {
            Some(member) => format!("{} is running again", member.label()),
            None => format!("member {id} has left the cluster"),
        },
        // Its name is text from the store.
        Alert::Alarm(AlarmKind::Other(_)) => "an unknown alarm is no longer active".to_owned(),
        Alert::Alarm(kind) => format!("{} is no longer active", kind.label()),
        Alert::Quota => "no database is close to its quota".to_owned(),
        Alert::Certificate(role) => format!("no {} certificate is about to expire", role.label()),
    }
}
