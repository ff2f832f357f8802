//! The cluster status in the header: a symbol, a label and the remaining fault tolerance.

use quorate_cluster::findings::{ClusterState, Finding, Severity};
use quorate_cluster::model::ClusterSnapshot;
use ratatui::style::Style;

use super::World;

/// The cluster status, ready to draw.
#[derive(Debug, Clone, PartialEq)]
pub struct Verdict {
    pub sign: &'static str,
    pub word: &'static str,
    /// The word that `--check` prints. Scripts match it, so it keeps its released wording.
    pub check_word: &'static str,
    pub style: Style,
}

pub fn verdict(world: &World) -> Verdict {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let of = |sign, word, style| Verdict { sign, word, check_word: word, style };
    let (cluster, state) = (&world.cluster, world.report.state);
    let is_asking = cluster.members.is_empty() && world.report.findings.is_empty();
    if cluster.round == 0 || is_asking {
        return Verdict { check_word: "asking", ..of(symbols.waiting, "connecting", theme.quiet) };
    }
    let critical = |word| of(symbols.critical, word, theme.critical);
    let is_critical = |finding: &Finding| finding.severity == Severity::Critical;
    match state {
        ClusterState::Healthy => of(symbols.good, state.word(), theme.good),
        ClusterState::Degraded if world.report.findings.iter().any(is_critical) => {
            critical("critical")
        }
        ClusterState::Degraded => of(symbols.warning, state.word(), theme.warning),
        ClusterState::NoQuorum => critical(state.word()),
        ClusterState::NoLeaderInSight => {
            Verdict { check_word: "no leader in sight", ..critical(state.word()) }
        }
        ClusterState::OutOfSight if cluster.denies_access() => {
            Verdict { check_word: "refuses us", ..of(symbols.warning, "no access", theme.warning) }
        }
        ClusterState::OutOfSight => {
            Verdict { check_word: "out of sight", ..of(symbols.unsure, state.word(), theme.info) }
        }
    }
}

/// Describes how many voters are alive and how many more can fail. `None` while that is unknown.
pub fn votes(cluster: &ClusterSnapshot) -> Option<String> {
    cluster.reachability().headline()
}
