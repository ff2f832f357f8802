//! Rule about certificates: validity period, names and key usage, for servers, peers, this client and their CAs.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::Step;
use quorate_host::examination::tls;

use super::coverage::{names, not_audited};
use super::{Finding, Nature, Rule, Severity, Thresholds, Topic, Verdict, limits};
use crate::audit::{Certificate, CertificateRole as Role};
use quorate_advice::text::ago;
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState};

/// What is wrong with a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Defect {
    Expiry,
    NotYetValid,
    Name,
    Usage,
}

pub(super) fn certificates(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(audit) = &cluster.audit.certificates else {
        let seen: Vec<_> = cluster.members.iter().filter_map(seen_while_polling).collect();
        return Verdict::PartlyChecked(findings(cluster, &seen), vec![not_audited(cluster)]);
    };
    let (found, gaps) = (&audit.result.found, &audit.result.gaps);
    let findings = findings(cluster, found);
    let Some(earliest) = found.iter().map(|certificate| certificate.not_after).min() else {
        return match gaps.is_empty() {
            true => Verdict::NotApplicable("the cluster does not use TLS".into()),
            false => Verdict::PartlyChecked(findings, gaps.clone()),
        };
    };
    if !findings.is_empty() || !gaps.is_empty() {
        return Verdict::PartlyChecked(findings, gaps.clone());
    }
    let mut roles: Vec<Role> = found.iter().map(|certificate| certificate.role).collect();
    roles.sort();
    roles.dedup();
    let caveat =
        if roles.contains(&Role::Ca) { "; the members' own CA files cannot be read" } else { "" };
    Verdict::Passed(format!(
        "the {} certificates are valid until {} or later (read {}){caveat}",
        roles.into_iter().map(Role::label).collect::<Vec<_>>().join(", "),
        earliest.strftime("%Y-%m-%d"),
        ago(audit.at, cluster.at)
    ))
}

/// Without an audit, as in older recordings, only the expiry of the server certificate is known.
fn seen_while_polling(member: &MemberSnapshot) -> Option<Certificate> {
    Some(Certificate {
        role: Role::Server,
        member: Some(member.id),
        source: member.endpoint.clone()?,
        subject: "the certificate".into(),
        issuer: String::new(),
        not_before: Timestamp::MIN,
        not_after: *member.certificate_ends.last()?,
        names: Vec::new(),
        missing_name: None,
        allows_server_auth: true,
        allows_client_auth: true,
        is_auto_generated: false,
    })
}

/// Whether `member` presents a peer certificate that the other members reject as outside its validity period.
pub(super) fn has_lapsed_peer_certificate(
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
) -> bool {
    let mut found = cluster.audit.certificates.iter().flat_map(|audit| &audit.result.found);
    found.any(|cert| {
        (cert.role, cert.member) == (Role::Peer, Some(member.id))
            && !cert.is_auto_generated
            && !(cert.not_before..cert.not_after).contains(&cluster.at)
    })
}

/// Certificates are usually issued and renewed together, so those with the same problem share a finding.
fn findings(cluster: &ClusterSnapshot, all: &[Certificate]) -> Vec<Finding> {
    let mut groups: BTreeMap<(Defect, Role, Severity), Vec<&Certificate>> = BTreeMap::new();
    for certificate in
        all.iter().filter(|cert| cert.member.is_none_or(|id| cluster.member(id).is_some()))
    {
        for (defect, severity) in defects(cluster, certificate) {
            groups.entry((defect, certificate.role, severity)).or_default().push(certificate);
        }
    }
    let findings = groups.into_iter().map(|((defect, role, severity), alike)| {
        let has_one =
            |member: &&MemberSnapshot| alike.iter().any(|cert| cert.member == Some(member.id));
        let owners: Vec<_> = cluster.members.iter().filter(has_one).collect();
        let of = if owners.is_empty() {
            String::new()
        } else {
            format!(" of {}", names(owners.clone()))
        };
        let title = format!(
            "{} certificate{of} {}",
            role.label(),
            title_suffix(defect, &alike, cluster.at)
        );
        let evidence: Vec<String> = alike.iter().map(|cert| evidence(defect, cert)).collect();
        let is_forecast =
            defect == Defect::Expiry && alike.iter().all(|it| it.not_after > cluster.at);
        let nature = if is_forecast { Nature::Forecast } else { Nature::Cause };
        let topic = (role == Role::Peer).then_some(Topic::PeerCertificate);
        let renewal = renewal(cluster, &owners, role).filter(|_| defect == Defect::Expiry);
        Finding { nature, topic, ..Finding::new(Rule::Certificate, severity, title) }
            .about(owners.iter().map(|member| member.id))
            .subject(subject(defect, role, severity))
            .evidence(evidence.join("; "))
            .advice(advice(defect, role))
            .and(&local_file(cluster, &owners, role).unwrap_or_default())
            .steps(cluster, "run", renewal)
    });
    findings.collect()
}

fn subject(defect: Defect, role: Role, severity: Severity) -> String {
    match (defect, role) {
        (Defect::Expiry, Role::Server) => severity.label().to_owned(),
        _ => format!("{} {defect:?} {}", role.label(), severity.label()).to_lowercase(),
    }
}

/// Whether a finding of this rule is about the expiry of certificates with this role.
pub(super) fn is_expiry_of(finding: &Finding, role: Role) -> bool {
    finding.subject == subject(Defect::Expiry, role, finding.severity)
}

/// The one step that renews all that is due on this host, if its installer has one.
fn renewal(cluster: &ClusterSnapshot, owners: &[&MemberSnapshot], role: Role) -> Option<Step> {
    let local = match role {
        Role::Ca => None,
        Role::Client => cluster.local_members().find(|local| local.has_detected_tls),
        Role::Server | Role::Peer => owners.iter().find_map(|owner| cluster.local_member(owner.id)),
    };
    local?.examined.renewal.clone().map(Step::Repair)
}

/// A sentence that names the file, if one of its owners is on this host.
fn local_file(cluster: &ClusterSnapshot, owners: &[&MemberSnapshot], role: Role) -> Option<String> {
    let local = &owners.iter().find_map(|owner| cluster.local_member(owner.id))?.examined;
    let file = local.certificates.get(if role == Role::Peer { tls::PEER } else { tls::SERVER })?;
    Some(format!("On this host, the certificate is {}.", file.display()))
}

/// The defects of one certificate, each with its severity.
fn defects(cluster: &ClusterSnapshot, certificate: &Certificate) -> Vec<(Defect, Severity)> {
    let is_peer = certificate.role == Role::Peer;
    // With --peer-auto-tls the members do not verify each other, and a single member has no peers.
    let is_unused = is_peer && (certificate.is_auto_generated || cluster.members.len() == 1);
    let owner = certificate.member.and_then(|id| cluster.member(id));
    // A working member may have a separate certificate for outgoing connections, or clients may use another name.
    let is_cut_off = |id| {
        let model = cluster.reachability();
        model.members.iter().any(|peer| model.is_cut(id, peer.id))
    };
    let works = |owner: &MemberSnapshot| {
        owner.state == MemberState::Healthy && !(is_peer && is_cut_off(owner.id))
    };
    let severity_by_health = match owner.is_none_or(works) {
        true => Severity::Info,
        false => Severity::Warning,
    };
    let is_usable = match certificate.role {
        Role::Server => certificate.allows_server_auth,
        Role::Peer => certificate.allows_server_auth && certificate.allows_client_auth,
        Role::Client => certificate.allows_client_auth,
        Role::Ca => true,
    };
    let lacks_name = certificate.missing_name.is_some() && !certificate.is_auto_generated;
    let all = [
        (Defect::Expiry, expiry(certificate, cluster.at)),
        (Defect::NotYetValid, (certificate.not_before > cluster.at).then_some(Severity::Critical)),
        (
            Defect::Name,
            lacks_name.then_some(if is_peer { Severity::Warning } else { severity_by_health }),
        ),
        (
            Defect::Usage,
            (!is_usable && !certificate.is_auto_generated).then_some(severity_by_health),
        ),
    ];
    let found = all.into_iter().filter_map(|(defect, severity)| Some((defect, severity?)));
    found
        .map(|(defect, severity)| (defect, if is_unused { Severity::Info } else { severity }))
        .collect()
}

fn expiry(certificate: &Certificate, now: Timestamp) -> Option<Severity> {
    let left = time_left(certificate.not_after, now);
    let (warning, critical) = match certificate.role {
        // An operator's certificate may be short-lived by design, and the cluster does not depend on it.
        Role::Client => {
            let lifetime = time_left(certificate.not_after, certificate.not_before);
            (limits::CERTIFICATE_WARNING.min(lifetime / 10), Duration::ZERO)
        }
        _ => (limits::CERTIFICATE_WARNING, limits::CERTIFICATE_CRITICAL),
    };
    match left {
        left if left <= critical => Some(Severity::Critical),
        left if left < warning => Some(Severity::Warning),
        _ => None,
    }
}

fn time_left(until: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(until.duration_since(now)).unwrap_or_default()
}

/// The end of the title for a group of certificates with the same defect. The earliest expiry counts.
fn title_suffix(defect: Defect, alike: &[&Certificate], now: Timestamp) -> String {
    let earliest = alike.iter().map(|cert| cert.not_after).min().unwrap_or(now);
    match (defect, time_left(earliest, now).as_secs() / 3600) {
        (Defect::Expiry, _) if earliest <= now => "has expired".into(),
        (Defect::Expiry, hours @ 0..48) => format!("expires in {hours}h"),
        (Defect::Expiry, hours) => format!("expires in {}d", hours / 24),
        (Defect::NotYetValid, _) => "is not valid yet".into(),
        (Defect::Name, _) => "does not match the member's address".into(),
        (Defect::Usage, _) => "lacks a key usage".into(),
    }
}

fn evidence(defect: Defect, certificate: &Certificate) -> String {
    let Certificate { subject, source, not_before, not_after, names, .. } = certificate;
    let fact = match defect {
        Defect::Expiry => format!("is valid until {not_after}"),
        Defect::NotYetValid => format!("is valid from {not_before}"),
        Defect::Name if names.is_empty() => "has no subject alternative names".into(),
        Defect::Name => format!("is valid only for {}", names.join(", ")),
        Defect::Usage if certificate.role == Role::Client || certificate.allows_server_auth => {
            "does not allow clientAuth".into()
        }
        Defect::Usage => "does not allow serverAuth".into(),
    };
    format!("{subject} at {source} {fact}")
}

fn advice(defect: Defect, role: Role) -> String {
    let problem = match (defect, role) {
        (Defect::Expiry, Role::Server) => "Clients cannot connect after it expires. Renew it.",
        (Defect::Expiry, Role::Peer) => {
            "Open connections outlive it, but the member cannot rejoin after a restart or a network failure. Renew it."
        }
        (Defect::Expiry, Role::Client) => "The members reject it after it expires. Renew it.",
        (Defect::Expiry, Role::Ca) => {
            "Every certificate that it signed fails after it expires. Renew it."
        }
        (Defect::NotYetValid, _) => {
            "Check the clocks of this host and of the issuer. If they are right, reissue it."
        }
        (Defect::Name, _) => "Reissue it with the host of that URL as a subject alternative name.",
        (Defect::Usage, Role::Peer) => {
            "Unless the member has a --peer-client-cert-file, it needs both serverAuth and clientAuth. Reissue it."
        }
        (Defect::Usage, _) => "Reissue it with that extended key usage.",
    };
    let install = match role {
        Role::Server => "Replace the files of --cert-file and --key-file. No restart is needed.",
        Role::Peer => {
            "Replace the files of --peer-cert-file and --peer-key-file. No restart is needed."
        }
        Role::Client => "Replace the files of --cert and --key.",
        Role::Ca => {
            "Add the new certificate to every --trusted-ca-file, --peer-trusted-ca-file and --cacert. Then restart \
             the members one at a time."
        }
    };
    format!("{problem} {install}")
}
