//! The cluster status in the header: a symbol, a label and the remaining fault tolerance.

use quorate_cluster::findings::{ClusterState, Finding, Severity, headline};
use quorate_observe::ClusterSnapshot;
use ratatui::style::Style;

use super::World;

/// The cluster status, ready to draw.
#[derive(Debug, Clone, PartialEq)]
pub struct Verdict {
    pub sign: &'static str,
    pub label: &'static str,
    pub style: Style,
}

pub fn verdict(world: &World) -> Verdict {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let of = |sign, label, style| Verdict { sign, label, style };
    let (cluster, state) = (&world.cluster, world.report.state);
    let is_connecting = cluster.members.is_empty() && world.report.findings.is_empty();
    if cluster.round == 0 || is_connecting {
        return of(symbols.waiting, "connecting", theme.quiet);
    }
    let critical = |label| of(symbols.critical, label, theme.critical);
    let is_critical = |finding: &Finding| finding.severity == Severity::Critical;
    match state {
        ClusterState::Healthy => of(symbols.good, state.label(), theme.good),
        ClusterState::Defragmenting => of(symbols.waiting, state.label(), theme.info),
        ClusterState::MembersUnconfirmed | ClusterState::Unconfirmed => {
            of(symbols.unsure, state.label(), theme.info)
        }
        ClusterState::Degraded if world.report.findings.iter().any(is_critical) => {
            critical("critical")
        }
        ClusterState::Degraded => of(symbols.warning, state.label(), theme.warning),
        ClusterState::NoQuorum | ClusterState::NoLeaderVisible => critical(state.label()),
        ClusterState::NoContact if cluster.denies_access() => {
            of(symbols.warning, "no access", theme.warning)
        }
        ClusterState::NoContact => of(symbols.unsure, state.label(), theme.info),
    }
}

/// Describes how many voters are alive and how many more can fail. `None` while that is unknown.
pub fn votes(cluster: &ClusterSnapshot) -> Option<String> {
    headline(cluster)
}
