//! Rules about a member's host: clock skew and open files.

use super::{Finding, Severity, Thresholds, Verdict, all_unknown};
use crate::model::{ClusterSnapshot, Measure};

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
