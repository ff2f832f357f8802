//! Makes one report of what `doctor --ssh` has seen on several hosts.

use quorate_advice::Hosts;

use super::two_clusters::{self, is_about_replacement};
use super::{Finding, Nature, NotChecked, Report, Rule, Severity, Thresholds, Topic, evaluate};
use crate::audit::GapKind;
use quorate_observe::{ClusterSnapshot, OtherHost, Reach};

/// The rules that read a host. All others see the same cluster from everywhere.
const OF_A_HOST: [Rule; 2] = [Rule::LocalMember, Rule::Backup];

/// `report` has what the rules have found in `cluster` itself.
pub(super) fn add(report: &mut Report, cluster: &ClusterSnapshot, thresholds: &Thresholds) {
    if let Some(name) = &cluster.audit.seen_from {
        report.findings = report.findings.drain(..).map(|finding| finding.on_host(name)).collect();
    }
    for OtherHost { name, view, failure } in &cluster.audit.other_hosts {
        report.not_checked.extend(failure.iter().map(|gap| NotChecked {
            rule: Rule::LocalMember,
            reason: gap.reason.clone(),
            remedy: gap.remedy.clone(),
            kind: GapKind::MayHideWarning,
        }));
        let Some(view) = view else { continue };
        let mut there = evaluate(view, thresholds);
        // The note about hosts without an agent is made from all views together.
        there.findings.retain(|it| (it.rule, it.severity) != (Rule::Backup, Severity::Info));
        // An agent on any host backs up the whole cluster.
        if let Some(backup) = there.passed.iter().find(|passed| passed.rule == Rule::Backup)
            && report.not_applicable.extract_if(.., |it| it.rule == Rule::Backup).count() > 0
        {
            report.passed.push(backup.clone());
        }
        let is_of_host =
            |it: &Finding| OF_A_HOST.contains(&it.rule) || it.topic == Some(Topic::Separation);
        for finding in there.findings.into_iter().filter(is_of_host) {
            let finding = if !is_about_replacement(&finding) {
                finding
            } else if report.findings.iter().any(is_about_replacement) {
                continue;
            } else {
                two_clusters::finding(view, name_beside(view, cluster).as_deref())
                    .unwrap_or(finding)
            };
            let finding = in_cluster(finding, view, cluster);
            let is_repeated =
                |known: &Finding| known.rule != Rule::LocalMember && known.title == finding.title;
            if !report.findings.iter().any(is_repeated) {
                let subject =
                    format!("{} {}", finding.subject, name.as_deref().unwrap_or_default());
                let finding = finding.subject(subject.trim());
                report.findings.push(match name {
                    Some(name) => finding.on_host(name),
                    None => finding,
                });
            }
        }
    }
    if cluster.audit.is_over_ssh {
        put_causes_first(&mut report.findings);
    }
    let Report { findings, not_checked, passed, not_applicable, .. } = report;
    let is_open = |rule| {
        findings.iter().any(|it| it.rule == rule) || not_checked.iter().any(|it| it.rule == rule)
    };
    passed.retain(|it| !OF_A_HOST.contains(&it.rule) || !is_open(it.rule));
    not_applicable.retain(|it| !OF_A_HOST.contains(&it.rule) || !is_open(it.rule));
}

/// The name of the cluster in `view`, unless that is the one shown.
fn name_beside(view: &ClusterSnapshot, shown: &ClusterSnapshot) -> Option<String> {
    let id = view.cluster_id.last()?;
    if shown.cluster_id.last() == Some(id) {
        return None;
    }
    Some(format!("cluster {id}"))
}

/// A finding that only points to another host follows what that host shows, which takes on its severity.
fn put_causes_first(findings: &mut Vec<Finding>) {
    let (mut pointers, mut rest): (Vec<_>, Vec<_>) =
        findings.drain(..).partition(|it| it.points_elsewhere());
    let mut causes = Vec::from_iter(
        rest.extract_if(.., |it| pointers.iter().any(|pointer| it.is_cause_for(pointer))),
    );
    for cause in &mut causes {
        for pointer in &mut pointers {
            if !cause.is_cause_for(pointer) {
                continue;
            }
            cause.severity = cause.severity.min(pointer.severity);
            if pointer.topic == Some(Topic::Stranger) {
                pointer.explained_by = Some(cause.id());
            }
        }
    }
    findings.extend(causes.into_iter().chain(pointers).chain(rest));
}

/// A host whose member is down may know neither that member's ID, nor that the others serve.
fn in_cluster(mut finding: Finding, view: &ClusterSnapshot, cluster: &ClusterSnapshot) -> Finding {
    finding.explained_by = None;
    if finding.nature != Nature::Cause || !view.members.is_empty() {
        return finding;
    }
    if let [local] = Vec::from_iter(view.local_members())[..] {
        let is_own =
            |urls: &[String]| urls.iter().any(|url| local.examined.peer_urls.contains(url));
        finding
            .members
            .extend(cluster.members.iter().filter(|it| is_own(&it.peer_urls)).map(|it| it.id));
    }
    if cluster.reachability().quorum == Reach::Working {
        finding.severity = finding.severity.max(Severity::Warning);
    }
    finding
}

impl Finding {
    fn points_elsewhere(&self) -> bool {
        match self.topic {
            Some(Topic::Stranger | Topic::WaitsForPeers) => true,
            Some(Topic::PeerCertificate) => self.rule == Rule::LocalMember,
            _ => false,
        }
    }

    fn is_cause_for(&self, pointer: &Self) -> bool {
        let is_related = if pointer.topic == Some(Topic::Stranger) {
            self.topic == Some(Topic::Separation)
        } else {
            self.rule == Rule::LocalMember && self.nature == Nature::Cause
        };
        is_related && self.severity < Severity::Info && self.next_step().is_some()
    }

    /// For a finding that was made on another host than the operator's.
    fn on_host(mut self, name: &str) -> Self {
        if OF_A_HOST.contains(&self.rule) && !self.advice.is_empty() {
            self.advice = format!("On the host of {name}: {}", self.advice);
        }
        self.with_steps_on(name, 0)
    }

    /// Names the host of the remedies from `first` on.
    pub(super) fn with_steps_on(mut self, name: &str, first: usize) -> Self {
        for remedy in self.remedies[first..].iter_mut().filter(|it| !it.commands.is_empty()) {
            let title = &mut remedy.title;
            // Such a title has its place already.
            if !title.action.starts_with("on ") && !title.action.contains(" on the host of ") {
                title.hosts.get_or_insert_with(|| Hosts::Of(name.to_owned()));
            }
        }
        self
    }
}
