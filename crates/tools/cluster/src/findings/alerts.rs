//! Selects the findings that are worth a notification, and decides when each has ended.
//!
//! A finding also disappears when its rule lacks input. An alert therefore ends only on evidence.

use serde::{Deserialize, Serialize};

use super::certificates::is_expiry_of;
use super::{Finding, Report, Rule, Severity, Thresholds, evaluate};
use quorate_observe::{
    AlarmKind, CertificateRole, ClusterSnapshot, MemberId, MemberSnapshot, MemberState, Reach,
};

/// The observer's client certificate is left out, because no other observer could see its renewal.
const CLUSTER_CERTIFICATES: [CertificateRole; 3] =
    [CertificateRole::Server, CertificateRole::Peer, CertificateRole::Ca];

/// Identifies a fault for as long as it lasts, whoever observes it and however severe it becomes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Alert {
    NoQuorum,
    MemberDown(MemberId),
    Alarm(AlarmKind),
    Quota,
    Certificate(CertificateRole),
}

/// The alerts of one snapshot.
pub struct Alerts<'a> {
    cluster: &'a ClusterSnapshot,
    report: Report,
}

impl<'a> Alerts<'a> {
    pub fn of(cluster: &'a ClusterSnapshot) -> Self {
        Self { cluster, report: evaluate(cluster, &Thresholds::default()) }
    }

    /// In the report's order. An alert can have several findings. An outage includes the members that are down.
    pub fn found(&self) -> Vec<(Alert, &Finding)> {
        let problems = self.report.findings.iter().filter(|it| it.severity < Severity::Info);
        let mut found = Vec::from_iter(problems.filter_map(|it| Some((self.classify(it)?, it))));
        if found.iter().any(|(alert, _)| *alert == Alert::NoQuorum) {
            found.retain(|(alert, _)| !matches!(alert, Alert::MemberDown(_)));
        }
        found
    }

    fn classify(&self, finding: &Finding) -> Option<Alert> {
        let cluster = self.cluster;
        match finding.rule {
            Rule::Quorum | Rule::Leader | Rule::Reachable => {
                let is_outage = finding.severity == Severity::Critical
                    && self.report.reachability.quorum != Reach::Working
                    && !cluster.denies_access();
                is_outage.then_some(Alert::NoQuorum)
            }
            Rule::MemberUp => {
                let member = cluster.member(*finding.members.first()?)?;
                // A member that is only unreachable from here may be fine.
                let is_down = member.state.is_removable()
                    || matches!(member.state, MemberState::NotReady { .. })
                    || cluster.is_left_behind(member);
                is_down.then_some(Alert::MemberDown(member.id))
            }
            Rule::Alarm => {
                let mut alarms = cluster.alarms.known()?.iter();
                let alarm = alarms.find(|it| finding.subject.starts_with(it.kind.label()))?;
                Some(Alert::Alarm(alarm.kind.clone()))
            }
            Rule::Quota => Some(Alert::Quota),
            Rule::Certificate => {
                let mut roles = CLUSTER_CERTIFICATES.into_iter();
                let role = roles.find(|role| is_expiry_of(finding, *role))?;
                // A finding about both roles must not end while the peer port is unread.
                let is_for_peers = finding.topic == Some(super::Topic::PeerCertificate);
                Some(Alert::Certificate(if is_for_peers { CertificateRole::Peer } else { role }))
            }
            _ => None,
        }
    }

    pub fn has_ended(&self, alert: &Alert) -> bool {
        let cluster = self.cluster;
        let found = self.found();
        if found.iter().any(|(other, _)| other == alert) {
            return false;
        }
        let is_serving = self.report.reachability.quorum == Reach::Working;
        match alert {
            Alert::NoQuorum => is_serving,
            Alert::MemberDown(id) => match cluster.member(*id) {
                Some(member) => is_serving && self.is_working(member),
                None => is_serving && !cluster.members.is_empty(),
            },
            Alert::Alarm(kind) => cluster.alarms.known().is_some() && !cluster.has_alarm(kind),
            Alert::Quota => {
                let is_measured = |member: &MemberSnapshot| {
                    member.db_quota.last().is_some() || member.has_no_quota()
                };
                !cluster.has_alarm(&AlarmKind::Nospace) && self.holds_for_all(is_measured)
            }
            // They are renewed together, and one message reports that.
            Alert::Certificate(role) => {
                found.iter().all(|(other, _)| !matches!(other, Alert::Certificate(_)))
                    && self.holds_for_all(|member| self.is_certificate_read(member, *role))
            }
        }
    }

    fn is_working(&self, member: &MemberSnapshot) -> bool {
        let reach = self.report.reachability.member(member.id);
        reach.is_some_and(|reach| reach.state == Reach::Working && !reach.is_left_behind)
    }

    /// Whether all members work, and `holds` is true of those that respond here.
    fn holds_for_all(&self, holds: impl Fn(&MemberSnapshot) -> bool) -> bool {
        let members = &self.cluster.members;
        let responding = Vec::from_iter(members.iter().filter(|it| it.term.known().is_some()));
        members.iter().all(|member| self.is_working(member))
            && !responding.is_empty()
            && responding.into_iter().all(holds)
    }

    fn is_certificate_read(&self, member: &MemberSnapshot, role: CertificateRole) -> bool {
        let Some(audit) = &self.cluster.audit.certificates else { return false };
        let urls =
            if role == CertificateRole::Peer { &member.peer_urls } else { &member.client_urls };
        let mut found = audit.result.found.iter();
        found.any(|it| it.role == role && it.member.is_none_or(|id| id == member.id))
            || urls.iter().all(|url| !url.starts_with("https://"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_observe::samples::{self, IDS};

    use super::*;

    fn found(cluster: &ClusterSnapshot) -> Vec<Alert> {
        let mut all = Vec::from_iter(Alerts::of(cluster).found().into_iter().map(|it| it.0));
        all.dedup();
        all
    }

    #[test]
    fn each_fault_is_one_alert() {
        assert_eq!(found(&samples::healthy()), []);
        assert_eq!(found(&samples::unreachable()), []);
        assert_eq!(found(&samples::never_started()), []);
        assert!(matches!(found(&samples::one_down())[..], [Alert::MemberDown(_)]));
        assert_eq!(found(&samples::no_quorum()), [Alert::NoQuorum]);
        assert_eq!(found(&samples::nospace()), [Alert::Alarm(AlarmKind::Nospace)]);
    }

    #[test]
    fn an_alert_ends_only_on_evidence() {
        let all = [
            Alert::NoQuorum,
            Alert::MemberDown(IDS[2]),
            Alert::Alarm(AlarmKind::Nospace),
            Alert::Quota,
            Alert::Certificate(CertificateRole::Server),
        ];
        for alert in &all {
            assert!(Alerts::of(&samples::healthy()).has_ended(alert), "{alert:?}");
            assert!(!Alerts::of(&samples::nobody()).has_ended(alert), "{alert:?}");
        }
        assert!(!Alerts::of(&samples::no_quorum()).has_ended(&all[1]));
        assert!(!Alerts::of(&samples::nospace()).has_ended(&Alert::Quota));
        // The member that is down may be the full one, or have the old certificate.
        for alert in &all[3..] {
            assert!(!Alerts::of(&samples::one_down()).has_ended(alert), "{alert:?}");
        }
    }
}
