//! Chooses the pod in which a recovery runs, as a pure function of all pods' surveys.

use std::collections::{BTreeMap, BTreeSet};

use quorate_cluster::membership::is_majority;
use serde::Deserialize;

use super::not_lost;
use super::survey::PodSurvey;
use super::unfinished::Unfinished;
use crate::error::{RecoveryError, Result};
use crate::sources::{Comparison, RecoverySource, Trust, is_wanted};
use crate::text::list;

/// What `kubectl quorate` has found, and the flags that affect the choice.
#[derive(Debug, Default, Deserialize)]
pub struct Findings {
    surveys: Vec<PodSurvey>,
    /// The pods that have a volume but could not be surveyed, with the cause.
    unread: BTreeMap<String, String>,
    /// The pods beyond the replica count whose volumes still exist.
    scaled_away: Vec<String>,
    leave_out: Vec<String>,
    cluster_id: Option<String>,
    /// The command may lead to a rollback, so a quorum is no reason to stop.
    #[serde(default)]
    may_roll_back: bool,
    #[serde(default)]
    with_wal: bool,
    /// The operator has chosen a backup, a time or a file.
    #[serde(default)]
    has_named_source: bool,
}

impl Findings {
    /// Returns the pod's name, and warnings for the operator.
    pub fn choose(&self) -> Result<(String, Vec<String>)> {
        let Some(first) = self.surveys.first() else {
            return Err(RecoveryError::refused("no pod is running", "Start one of the pods."));
        };
        let recovering = self.surveys.iter().filter(|survey| survey.recovery.is_some());
        // `rev` makes the first pod win a tie.
        let furthest = recovering.rev().max_by_key(|survey| survey.recovery);
        // A recovery that still controls the pods resumes despite a quorum, which may be its own.
        let stage = furthest.and_then(|survey| survey.recovery);
        let controls_pods = matches!(stage, Some(Unfinished::Holding | Unfinished::Published));
        if !controls_pods && self.surveys.iter().any(|survey| survey.has_quorum) {
            let serving =
                self.surveys.iter().filter(|survey| self.may_roll_back && survey.is_serving);
            let chosen =
                serving.rev().max_by_key(|survey| survey.has_rolled_back).ok_or_else(not_lost)?;
            let silent = self.unread.keys().map(|pod| format!("{pod} does not respond. A rollback waits for it, unless you add --leave-out {pod}."));
            return Ok((chosen.pod.clone(), silent.collect()));
        }
        if let Some(furthest) = furthest {
            return Ok((furthest.pod.clone(), Vec::new()));
        }
        self.reject_unsurveyed()?;
        let scope = self.cluster_id.as_deref().or(first.recorded.as_deref());
        let sources = self.surveys.iter().filter_map(|survey| survey.source.clone());
        let (wanted, foreign): (Vec<_>, Vec<_>) =
            sources.partition(|source| is_wanted(&source.cluster_id, scope));
        reject_mixed(&wanted)?;
        let ranked = Comparison::of(wanted, Vec::new()).sources;
        let source = self.best_source(&ranked)?;
        // If no pod has the cluster's data, `source` is `None`. That selects a pod without data rather than one
        // with another cluster's. The recovery then needs a backup or a snapshot file.
        let is_best = |survey: &&PodSurvey| survey.source.as_ref() == source;
        let best = self.surveys.iter().rev().filter(is_best);
        let chosen = best.max_by_key(|survey| survey.wal_end).unwrap_or(first);
        self.reject_scaled_away(chosen)?;
        Ok((chosen.pod.clone(), self.warnings(chosen, &ranked, &foreign)))
    }

    /// The chosen pod sees only its own volume. So its plan could neither offer another pod's newer WAL, nor report it as lost.
    fn best_source<'a>(&self, ranked: &'a [RecoverySource]) -> Result<Option<&'a RecoverySource>> {
        let Some(best) = ranked.first() else { return Ok(None) };
        let mismatched = ranked.iter().rev().filter(|source| source.trust == Trust::Mismatched);
        let Some(newest) = mismatched.max_by_key(|source| source.log_end) else {
            return Ok(Some(best));
        };
        let needs_no_wal = self.has_named_source && !self.with_wal;
        if newest.log_end <= best.log_end || needs_no_wal {
            return Ok(Some(best));
        }
        if self.with_wal || best.trust == Trust::Mismatched {
            return Ok(Some(newest));
        }
        let pod = &newest.member;
        Err(RecoveryError::refused(
            format!("{pod} has the newest WAL, but it does not continue that pod's database"),
            format!(
                "To use that WAL, add --with-wal. To use the older data of {}, add --leave-out {pod}.",
                best.member
            ),
        ))
    }

    fn reject_unsurveyed(&self) -> Result<()> {
        let names: Vec<_> = self.unread.keys().map(String::as_str).collect();
        if names.is_empty() {
            return Ok(());
        }
        let causes = self.unread.iter().map(|(pod, cause)| format!("\n  {pod}: {cause}"));
        Err(RecoveryError::refused(
            format!(
                "a volume that cannot be read may have the newest data:{}",
                String::from_iter(causes)
            ),
            format!(
                "Get {} running, and run this command again. To give up that data, add \
                 --leave-out {}.",
                list(&names),
                names.join(",")
            ),
        ))
    }

    /// `kubectl scale` removes pods, but not their members.
    fn reject_scaled_away(&self, chosen: &PodSurvey) -> Result<()> {
        let voters = self.scaled_away.iter().filter(|pod| chosen.voters.contains(pod));
        let names: Vec<_> = voters.map(String::as_str).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(RecoveryError::refused(
            format!("the StatefulSet was scaled down, but the cluster still has {}", list(&names)),
            format!(
                "Scale it up again, which may bring the quorum back. To give up the data on those \
                 volumes, add --leave-out {}.",
                names.join(",")
            ),
        ))
    }

    fn warnings(
        &self,
        chosen: &PodSurvey,
        ranked: &[RecoverySource],
        foreign: &[RecoverySource],
    ) -> Vec<String> {
        let left_out = self.leave_out.iter().map(|pod| {
            format!("{pod} is left out and may have newer data. Make sure that it is not running.")
        });
        // The plan describes the chosen pod's own damage.
        let others = self.surveys.iter().filter(|survey| survey.pod != chosen.pod);
        let damaged = others.filter_map(|PodSurvey { pod, damage, source, .. }| {
            let distrust = source.iter().find(|source| !source.trust.is_usable());
            let cause = damage.clone().or(distrust.map(|source| source.trust.to_string()))?;
            Some(format!("the data of {pod} is not used: {cause}"))
        });
        let mut lines: Vec<_> = left_out.chain(damaged).collect();
        let n_voting =
            ranked.iter().filter(|source| chosen.voters.contains(&source.member)).count();
        if ranked.is_empty() {
            lines.extend(foreign.iter().map(|RecoverySource { member, cluster_id, .. }| {
                format!(
                    "{member} has another cluster's data. To use it, add --cluster-id {cluster_id}."
                )
            }));
        } else if !chosen.voters.is_empty() && !chosen.voters.contains(&chosen.pod) {
            lines.push(format!("{} was not a voter, so its data may be old", chosen.pod));
        } else if n_voting > 1 && is_majority(n_voting, chosen.voters.len()) {
            lines.push("a majority still has its data, so the quorum may still return".into());
        }
        lines
    }
}

/// Fails if the volumes hold data of several clusters. That can happen in a reinstalled Helm
/// release, whose ConfigMap `RELEASE-cluster` names no cluster until one has had a quorum.
fn reject_mixed(sources: &[RecoverySource]) -> Result<()> {
    let known = sources.iter().filter(|source| !source.cluster_id.is_empty());
    if known.clone().map(|source| &source.cluster_id).collect::<BTreeSet<_>>().len() <= 1 {
        return Ok(());
    }
    let lines = known.map(|RecoverySource { member, cluster_id, revision_max, .. }| {
        format!("\n  {member}: cluster {cluster_id}, revision {revision_max}")
    });
    Err(RecoveryError::refused(
        format!("the volumes hold data of different clusters:{}", String::from_iter(lines)),
        "Select one with --cluster-id.",
    ))
}

#[cfg(test)]
mod tests {
    use quorate_advice::Place;

    use super::*;

    fn empty(pod: &str) -> PodSurvey {
        PodSurvey { pod: pod.into(), recorded: Some("c1".into()), ..PodSurvey::default() }
    }

    fn with_data(pod: &str, cluster_id: &str, log_end: (u64, u64)) -> PodSurvey {
        let mut source = RecoverySource::example(pod, log_end, 5);
        source.cluster_id = cluster_id.into();
        let voters = ["a", "b", "c", "d", "e"].map(String::from).into();
        PodSurvey { source: Some(source), voters, ..empty(pod) }
    }

    fn found(surveys: impl Into<Vec<PodSurvey>>) -> Findings {
        Findings { surveys: surveys.into(), ..Findings::default() }
    }

    fn hint_of(findings: &Findings) -> String {
        findings.choose().unwrap_err().hint().unwrap().render(&Place::default())
    }

    #[test]
    fn the_newest_log_of_the_recorded_cluster_wins() {
        let mut findings = found([
            empty("a"),
            with_data("b", "c0", (9, 999)),
            with_data("c", "c1", (3, 900)),
            with_data("d", "c1", (4, 870)),
        ]);
        assert_eq!(findings.choose().unwrap(), ("d".into(), vec![]));
        findings.surveys[0].recorded = None;
        assert!(findings.choose().unwrap_err().to_string().contains("different clusters"));
        findings.cluster_id = Some("C0".into());
        assert_eq!(findings.choose().unwrap().0, "b");
    }

    #[test]
    fn without_a_database_the_newest_wal_wins() {
        let wal = |pod, end| PodSurvey { wal_end: Some(end), ..empty(pod) };
        assert_eq!(
            found([empty("a"), wal("b", (3, 8)), wal("c", (2, 9))]).choose().unwrap().0,
            "b"
        );
    }

    #[test]
    fn a_newer_wal_with_another_database_is_not_skipped_unasked() {
        let mismatched = |pod, log_end| {
            let mut survey = with_data(pod, "c1", log_end);
            survey.source.as_mut().unwrap().trust = Trust::Mismatched;
            survey
        };
        let mut findings = found([mismatched("a", (2, 12)), mismatched("b", (2, 900))]);
        assert_eq!(findings.choose().unwrap().0, "b");

        findings.surveys.push(with_data("c", "c1", (2, 500)));
        let hint = hint_of(&findings);
        assert!(hint.contains("--with-wal") && hint.ends_with("--leave-out b."), "{hint}");
        findings.with_wal = true;
        assert_eq!(findings.choose().unwrap().0, "b");
        findings.has_named_source = true;
        assert_eq!(findings.choose().unwrap().0, "b");
        findings.with_wal = false;
        assert_eq!(findings.choose().unwrap().0, "c");

        let findings = found([mismatched("a", (2, 900)), with_data("b", "c1", (2, 900))]);
        assert_eq!(findings.choose().unwrap().0, "b");
    }

    #[test]
    fn another_clusters_data_is_only_mentioned() {
        let (pod, warnings) = found([with_data("a", "c0", (2, 9)), empty("b")]).choose().unwrap();
        assert_eq!(pod, "b");
        assert!(warnings[0].contains("--cluster-id c0"), "{warnings:?}");
    }

    #[test]
    fn only_a_removed_members_volume_may_stay_unread() {
        let mut findings = found([with_data("a", "c1", (2, 9))]);
        findings.scaled_away.push("f".into());
        assert_eq!(findings.choose().unwrap().0, "a");
        findings.scaled_away.push("e".into());
        assert!(hint_of(&findings).ends_with("--leave-out e."));
        findings.unread.insert("b".into(), "Pending".into());
        assert!(hint_of(&findings).ends_with("--leave-out b."));
    }

    #[test]
    fn an_unfinished_recovery_comes_first_unless_the_release_has_moved_on() {
        let unfinished = |pod, state| PodSurvey { recovery: Some(state), ..empty(pod) };
        let mut findings =
            found([with_data("a", "c1", (2, 9)), unfinished("b", Unfinished::Displaced)]);
        assert_eq!(findings.choose().unwrap().0, "b");
        findings.surveys[0].has_quorum = true;
        assert!(findings.choose().unwrap_err().to_string().contains("not lost"));
        findings.surveys.push(unfinished("c", Unfinished::Published));
        assert_eq!(findings.choose().unwrap().0, "c");
    }
}
