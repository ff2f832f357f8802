//! Rules about a member's host: clock skew and open files.

use super::{Finding, Rule, Severity, Thresholds, Verdict, all_unknown, limits};
use quorate_observe::{ClusterSnapshot, Measure, MemberSnapshot};

/// The members' clocks agree with the local clock.
pub(super) fn clock(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|m| &m.clock_ahead_seconds)) {
        return Verdict::NoInput(reason);
    }
    let clocks = snapshot.members.iter().filter_map(|m| Some((m, *m.clock_ahead_seconds.known()?)));
    let clocks: Vec<(&MemberSnapshot, i64)> = clocks.collect();
    let is_off = |seconds: i64| seconds.unsigned_abs() > limits::CLOCK_SECONDS;
    let finding = |whose: &str, ahead: i64, reference: &str, advice: &str| {
        let side = if ahead > 0 { "ahead of" } else { "behind" };
        let title = format!("clock of {whose} is {}s {side} {reference}", ahead.unsigned_abs());
        Finding::new(Rule::Clock, Severity::Info, title)
            .evidence("based on the Date header of the responses, accurate to one second")
            .advice(format!(
                "{advice} Certificate validity and log timestamps depend on the clock."
            ))
    };
    // If several members agree with each other, this host is the one that is off.
    if let [(_, first), _, ..] = clocks[..]
        && clocks.iter().all(|(_, ahead)| is_off(*ahead) && !is_off(ahead - first))
    {
        let advice = "The members agree with each other. Check NTP on this host.";
        return Verdict::Checked(vec![finding("this host", -first, "the members", advice)]);
    }
    let off = clocks.iter().filter(|(_, ahead)| is_off(*ahead)).map(|(member, ahead)| {
        let advice = "Check NTP on the member and on this host.";
        finding(&member.label(), *ahead, "this host", advice).about([member.id])
    });
    Verdict::Checked(off.collect())
}

/// No member is running out of file descriptors.
pub(super) fn files(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|m| &m.open_files)) {
        return Verdict::NoInput(reason);
    }
    let findings = snapshot.members.iter().filter_map(|member| {
        let (open, limit) = (*member.open_files.known()?, *member.files_limit.known()?);
        if open as f64 / limit.max(1) as f64 <= limits::FILES_SHARE {
            return None;
        }
        let title = format!("{} is close to its open file limit", member.label());
        let finding = Finding::new(Rule::Files, Severity::Warning, title)
            .about([member.id])
            .evidence(format!("{open} of {limit} file descriptors in use; at the limit it stops accepting connections"))
            .advice("Raise LimitNOFILE in its systemd unit, and check for clients that leak connections.")
            .chart(Measure::OpenFiles);
        Some(finding)
    });
    Verdict::Checked(findings.collect())
}
