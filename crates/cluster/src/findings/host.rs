//! Rules about a member's host: certificate expiry, clock skew and open files.

use std::time::Duration;

use jiff::Timestamp;

use super::{Finding, Severity, Thresholds, Verdict, all_unknown};
use crate::model::{ClusterSnapshot, Measure, MemberSnapshot};

/// No server certificate is about to expire.
pub(super) fn certificate(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|m| &m.certificate_ends)) {
        return Verdict::NotKnown(reason);
    }
    let mut ending: Vec<(Severity, Vec<(&MemberSnapshot, Timestamp)>)> = Vec::new();
    for member in &snapshot.members {
        let Some(ends) = member.certificate_ends.last().copied() else { continue };
        let left = Duration::try_from(ends.duration_since(snapshot.at)).unwrap_or_default();
        if left >= thresholds.certificate_warning {
            continue;
        }
        let is_critical = left < thresholds.certificate_critical;
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        match ending.iter_mut().find(|(other, _)| *other == severity) {
            Some((_, members)) => members.push((member, ends)),
            None => ending.push((severity, vec![(member, ends)])),
        }
    }
    Verdict::Checked(
        ending.iter().map(|(severity, members)| ends_soon(snapshot, *severity, members)).collect(),
    )
}

/// One finding per severity: certificates are usually issued and renewed together.
fn ends_soon(
    snapshot: &ClusterSnapshot,
    severity: Severity,
    members: &[(&MemberSnapshot, Timestamp)],
) -> Finding {
    let names: Vec<String> = members.iter().map(|(member, _)| member.label()).collect();
    let first = members.iter().map(|(_, ends)| *ends).min().unwrap_or(snapshot.at);
    let left = Duration::try_from(first.duration_since(snapshot.at)).unwrap_or_default();
    let when = match left.as_secs() / 3600 {
        _ if first <= snapshot.at => "has expired".to_owned(),
        hours @ 0..48 => format!("expires in {hours}h"),
        hours => format!("expires in {}d", hours / 24),
    };
    let title = match &names[..] {
        [only] => format!("certificate of {only} {when}"),
        all => format!("certificates of {}: the earliest {when}", all.join(", ")),
    };
    let each = members.iter().map(|(member, ends)| format!("{}: {ends}", member.label()));
    Finding::new("certificate", severity, title)
        .about(members.iter().map(|(member, _)| member.id))
        .subject(severity.word())
        .evidence(each.collect::<Vec<_>>().join(", "))
        .advice("Renew the certificate: once it expires, clients and peers cannot connect. Servers reload the file without a restart.")
}

/// The members' clocks agree with the local clock.
pub(super) fn clock(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|m| &m.clock_ahead_seconds)) {
        return Verdict::NotKnown(reason);
    }
    let findings = snapshot.members.iter().filter_map(|member| {
        let ahead = *member.clock_ahead_seconds.known()?;
        if ahead.unsigned_abs() <= thresholds.clock_seconds {
            return None;
        }
        let side = if ahead > 0 { "ahead of" } else { "behind" };
        let seconds = ahead.unsigned_abs();
        let title = format!("clock of {} is {seconds}s {side} this host", member.label());
        let finding = Finding::new("clock", Severity::Info, title)
            .about([member.id])
            .evidence("based on the Date header of its responses, accurate to one second")
            .advice("Check NTP on the member and on this host. Certificate validity and log timestamps depend on the clock.");
        Some(finding)
    });
    Verdict::Checked(findings.collect())
}

/// No member is running out of file descriptors.
pub(super) fn files(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|m| &m.open_files)) {
        return Verdict::NotKnown(reason);
    }
    let findings = snapshot.members.iter().filter_map(|member| {
        let (open, limit) = (*member.open_files.known()?, *member.files_limit.known()?);
        if open as f64 / limit.max(1) as f64 <= thresholds.files_share {
            return None;
        }
        let title = format!("{} is close to its open file limit", member.label());
        let finding = Finding::new("files", Severity::Warning, title)
            .about([member.id])
            .evidence(format!("{open} of {limit} file descriptors in use; at the limit it stops accepting connections"))
            .advice("Raise LimitNOFILE in its systemd unit, and check for clients that leak connections.")
            .chart(Measure::OpenFiles);
        Some(finding)
    });
    Verdict::Checked(findings.collect())
}
