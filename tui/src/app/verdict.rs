//! The verdict in the first line: one sign, one word, and how many members may still be lost.

use quorate_cluster::findings::{ClusterState, Severity};
use quorate_cluster::model::ClusterSnapshot;
use ratatui::style::Style;

use super::World;

/// The verdict, ready to be drawn.
#[derive(Debug, Clone, PartialEq)]
pub struct Verdict {
    /// The sign.
    pub sign: &'static str,
    /// The word.
    pub word: &'static str,
    /// Its meaning.
    pub style: Style,
}

/// Judges the whole cluster.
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
        ClusterState::OutOfSight if cluster.refuses_us() => {
            of(symbols.warning, "no access", theme.warning)
        }
        ClusterState::OutOfSight => of(symbols.unsure, state.word(), theme.info),
    }
}

/// How many voters there are, and how many more may be lost; `None` while it is not known.
pub fn votes(cluster: &ClusterSnapshot) -> Option<String> {
    let quorum = cluster.quorum.last()?;
    let up = format!("{} of {} {}", quorum.up, quorum.voters, cluster.votes_word());
    Some(match quorum.margin() {
        None => format!("{up}, {} needed", quorum.needed()),
        Some(margin) => format!("{up}, can lose {margin}"),
    })
}
