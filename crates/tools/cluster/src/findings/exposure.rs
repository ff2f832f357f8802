//! Rules about what the members expose: their keys to anonymous clients, and their metrics to this program.

use super::coverage::{PASS_METRICS_URLS, names, not_audited};
use super::{Finding, Rule, Severity, Thresholds, Verdict};
use quorate_observe::{ClusterSnapshot, MemberSnapshot, is_loopback};

/// No member serves a client that has neither a password nor a certificate.
pub(super) fn anonymous_access(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(audit) = &cluster.audit.anonymous_access else {
        return Verdict::NotChecked(not_audited(cluster));
    };
    let access = &audit.result;
    let open: Vec<_> = cluster.members.iter().filter(|m| access.open.contains(&m.id)).collect();
    let is_local = |url: &String| is_loopback(url) || url.starts_with("unix");
    let is_exposed = |m: &&MemberSnapshot| !m.client_urls.iter().chain(&m.endpoint).all(is_local);
    let exposed: Vec<_> = open.iter().copied().filter(is_exposed).collect();
    if exposed.is_empty() {
        let is_unprobed =
            |m: &MemberSnapshot| m.term.known().is_some() && !access.closed.contains(&m.id);
        return match (open.is_empty(), access.gaps.is_empty()) {
            (_, false) => Verdict::PartlyChecked(Vec::new(), access.gaps.clone()),
            (true, true) if cluster.members.iter().any(is_unprobed) => {
                Verdict::NotChecked(not_audited(cluster))
            }
            (true, true) => Verdict::fine(),
            (false, true) => Verdict::NotApplicable(
                "no credentials are required, but only local addresses are advertised".into(),
            ),
        };
    }
    let title = format!("anyone who can connect to {} can read and write", names(exposed.clone()));
    // Informational, because a firewall may be the intended protection.
    let finding = Finding::new(Rule::AnonymousAccess, Severity::Info, title)
        .about(exposed.iter().map(|member| member.id))
        .subject("")
        .evidence("a read with neither a password nor a client certificate succeeded")
        .advice(
            "Give the clients certificates. Then restart the members one at a time with https client URLs, \
             --client-cert-auth and --trusted-ca-file. Until then, restrict the client port with a firewall.",
        );
    Verdict::PartlyChecked(vec![finding], access.gaps.clone())
}

/// The metrics of every responding member can be read.
pub(super) fn metrics(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let mut responding = cluster.members.iter().filter(|m| m.term.known().is_some()).peekable();
    if responding.peek().is_none() {
        return Verdict::NoInput("no member is responding".into());
    }
    let unreadable: Vec<_> = responding
        .filter(|member| member.metrics_url.known().is_none() && !member.metrics_url.is_pending())
        .collect();
    if unreadable.is_empty() {
        return Verdict::fine();
    }
    let causes = unreadable.iter().map(|member| {
        let cause = member.metrics_url.reason().unwrap_or("the page has stopped responding");
        format!("{}: {cause}", member.label())
    });
    let lacks_quota = unreadable.iter().any(|member| member.db_quota.known().is_none());
    let quota = if lacks_quota { "the quota, " } else { "" };
    let title = format!("cannot read the metrics of {}", names(unreadable.clone()));
    let finding = Finding::new(Rule::Metrics, Severity::Info, title)
        .about(unreadable.iter().map(|member| member.id))
        .subject("")
        .evidence(causes.collect::<Vec<_>>().join("; "))
        .advice(format!(
            "Without metrics, {quota}disk latency, past elections and hung peers cannot be seen. {PASS_METRICS_URLS} \
             If those listen only on loopback, as on k3s and RKE2, run this on each member's host."
        ));
    Verdict::Checked(vec![finding])
}
