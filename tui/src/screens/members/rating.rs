//! Rates members and their values. A rating is the severity of the related finding, so a colour always agrees with the
//! rules and their thresholds.

use ratatui::style::Style;
use ratatui::text::Span;

use quorate_cluster::findings::{Finding, Rule, Severity};
use quorate_observe::{Measure, MemberSnapshot, MemberState};

use crate::app::World;
use crate::style::{measure_text, short_age};

/// The rule that judges each metric.
const RULES: [(Measure, Rule); 5] = [
    (Measure::Fsync, Rule::Fsync),
    (Measure::Commit, Rule::Commit),
    (Measure::Read, Rule::ReadLatency),
    (Measure::Lag, Rule::MemberLag),
    (Measure::OpenFiles, Rule::Files),
];

/// The worst severity among the relevant findings about the member. This includes `explained`, the latency findings
/// that are reported only as evidence of a load finding.
fn worst(
    member: &MemberSnapshot,
    world: &World,
    is_relevant: impl Fn(&Finding) -> bool,
) -> Option<Severity> {
    let findings = world.report.findings.iter().chain(&world.report.explained);
    let about_it = findings.filter(|finding| finding.members.contains(&member.id));
    about_it.filter(|finding| is_relevant(finding)).map(|finding| finding.severity).min()
}

/// The severity of one of the member's values, or `None` if no rule flags it.
pub fn severity(measure: Measure, member: &MemberSnapshot, world: &World) -> Option<Severity> {
    // A finding may rest on older measurements while the current value is unknown.
    measure.of(member)?;
    worst(member, world, |finding| RULES.contains(&(measure, finding.rule)))
}

/// The member's current value, preceded by a symbol if a rule flags it.
pub fn rated(measure: Measure, member: &MemberSnapshot, world: &World) -> Span<'static> {
    let look = &world.look;
    let Some(value) = measure.of(member) else {
        return Span::styled(look.symbols.unknown, look.theme.quiet);
    };
    let text = measure_text(measure, value);
    match severity(measure, member, world) {
        Some(severity) => {
            let (sign, style) = look.severity_sign(severity);
            Span::styled(format!("{sign} {text}"), style)
        }
        None => Span::styled(text, look.theme.text),
    }
}

/// The symbol before a member's name. A responding member is green only if no warning or rated value concerns it.
pub fn mark(member: &MemberSnapshot, world: &World) -> (&'static str, Style) {
    let (look, symbols, theme) = (&world.look, &world.look.symbols, &world.look.theme);
    let is_relevant = |finding: &Finding| {
        finding.severity < Severity::Info || RULES.iter().any(|(_, rule)| *rule == finding.rule)
    };
    match &member.state {
        MemberState::Healthy => match worst(member, world, is_relevant) {
            Some(severity) => look.severity_sign(severity),
            None => (symbols.good, theme.good),
        },
        MemberState::Impaired { .. }
            if worst(member, world, is_relevant) == Some(Severity::Critical) =>
        {
            (symbols.critical, theme.critical)
        }
        MemberState::Impaired { .. }
        | MemberState::AccessDenied { .. }
        | MemberState::NotReady { .. } => (symbols.warning, theme.warning),
        MemberState::Dead { .. } | MemberState::Hung { .. } | MemberState::Lost { .. } => {
            (symbols.critical, theme.critical)
        }
        MemberState::Unreachable { .. } => (symbols.unsure, theme.info),
        // The member does not respond, and whether it is down is unknown until a peer has been polled.
        MemberState::Silent { .. } => (symbols.stale, theme.quiet),
        MemberState::NeverStarted | MemberState::NotPolled => (symbols.waiting, theme.quiet),
    }
}

/// Names the period that these members' percentiles cover. `None` if they have no percentiles.
pub fn percentile_window<'a>(members: impl Iterator<Item = &'a MemberSnapshot>) -> Option<String> {
    let measured =
        members.filter(|member| member.fsync_p99.known().or(member.commit_p99.known()).is_some());
    let windows: Vec<_> = measured.map(|member| member.latency_window).collect();
    let (shortest, longest) =
        (short_age(*windows.iter().min()?), short_age(*windows.iter().max()?));
    Some(match shortest == longest {
        true => format!("over {longest}"),
        false => format!("over {shortest} to {longest}"),
    })
}
