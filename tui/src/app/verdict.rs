//! The cluster status in the header: a symbol, a label and the remaining fault tolerance.

use quorate_cluster::findings::{ClusterState, Severity};
use quorate_cluster::model::ClusterSnapshot;
use ratatui::style::Style;

use super::World;

/// The cluster status, ready to draw.
#[derive(Debug, Clone, PartialEq)]
pub struct Verdict {
    pub sign: &'static str,
    pub word: &'static str,
    pub style: Style,
}

pub fn verdict(world: &World) -> Verdict {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let of = |sign, word, style| Verdict { sign, word, style };
    let (cluster, state) = (&world.cluster, world.report.state);
    let is_asking = cluster.members.is_empty() && world.report.findings.is_empty();
    if cluster.round == 0 || is_asking {
        return of(symbols.waiting, "connecting", theme.quiet);
    }
    match state {
        ClusterState::Healthy => of(symbols.good, state.word(), theme.good),
        ClusterState::Degraded => {
            let is_critical = |finding: &quorate_cluster::findings::Finding| {
                finding.severity == Severity::Critical
            };
            match world.report.findings.iter().any(is_critical) {
                true => of(symbols.critical, "critical", theme.critical),
                false => of(symbols.warning, state.word(), theme.warning),
            }
        }
        ClusterState::NoQuorum | ClusterState::NoLeaderInSight => {
            of(symbols.critical, state.word(), theme.critical)
        }
        ClusterState::OutOfSight if cluster.denies_access() => {
            of(symbols.warning, "no access", theme.warning)
        }
        ClusterState::OutOfSight => of(symbols.unsure, state.word(), theme.info),
    }
}

/// Describes how many voters are alive and how many more can fail. `None` while that is unknown.
pub fn votes(cluster: &ClusterSnapshot) -> Option<String> {
    cluster.reachability().headline()
}
