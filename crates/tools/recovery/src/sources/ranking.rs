//! Ranks recovery sources by data loss, as a pure function.
//!
//! Survivors are compared by their last log entry, term before index, as in a Raft election: the more up-to-date log holds every
//! committed entry of the other. Backups and deltas hold only committed changes, so they are compared by revision.

use std::cmp::Reverse;
use std::fmt;
use std::path::PathBuf;

use jiff::Timestamp;
use quorate_advice::text::ago;
use quorate_backup::timeline::has_lost_most_keys;
use serde::Serialize;

use super::source::{Origin, RecoverySource, Trust};

const NEWEST_LOG: &str =
    "it has the most up-to-date log, with every acknowledged write that any survivor has";
const ONLY_LOG: &str = "replaying its log recovers everything that this survivor has";
const ONLY_SOURCE: &str = "it is the only source, but its data may be damaged";

/// All sources, the recommended one first.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Comparison {
    /// The recommended source, then the others by how much data they hold.
    pub sources: Vec<RecoverySource>,
    /// Why the first is recommended.
    pub reason: String,
    /// Directories that were named and cannot be read.
    pub unreadable: Vec<Unreadable>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Unreadable {
    pub path: PathBuf,
    pub reason: String,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nothing can be recovered from {}: {}", self.path.display(), self.reason)
    }
}

impl Comparison {
    pub fn of(mut sources: Vec<RecoverySource>, unreadable: Vec<Unreadable>) -> Self {
        let is_usable = |source: &&RecoverySource| source.trust.is_usable();
        // For equal logs, prefer an undamaged one, then the first on the command line.
        let survivors = sources.iter().filter(is_usable).filter(|source| source.log_end.is_some());
        let survivor = survivors.rev().max_by_key(|source| {
            (source.log_end, source.trust != Trust::Salvaged, source.trust != Trust::Cut)
        });
        let stored = sources.iter().filter(is_usable).filter(|source| source.log_end.is_none());
        // For equal revisions, prefer a backup without deltas, then the newer one.
        let stored = stored.max_by_key(|source| {
            (source.revision, matches!(source.origin, Origin::Backup { .. }), source.as_of)
        });
        let n_survivors = sources.iter().filter(|source| source.log_end.is_some()).count();
        let fuller = survivor.and_then(|wal| fuller_database(wal, &sources));
        let (best, reason) = match (survivor, stored) {
            (Some(survivor), Some(stored)) if stored.revision > survivor.revision_max => (
                Some(stored),
                format!("the survivors reach only revision {}", survivor.revision_max),
            ),
            (Some(survivor), Some(stored))
                if survivor.trust == Trust::Salvaged
                    && stored.revision == survivor.revision_max =>
            {
                (Some(stored), "the survivor is damaged and has nothing newer".to_owned())
            }
            _ if fuller.is_some() => (fuller, "its WAL has far fewer keys".to_owned()),
            (Some(_), _) if n_survivors > 1 => (survivor, NEWEST_LOG.to_owned()),
            (Some(RecoverySource { base: Some(base), .. }), _) => {
                (survivor, format!("its WAL continues {base}"))
            }
            (Some(_), _) => (survivor, ONLY_LOG.to_owned()),
            (None, Some(_)) => (stored, "no survivor is usable".to_owned()),
            (None, None) => (sources.first(), ONLY_SOURCE.to_owned()),
        };
        let best = best.cloned();
        sources.sort_by_key(|source| {
            let is_doubtful = !source.trust.is_usable();
            let reach = Reverse((source.revision_max, source.as_of));
            (Some(source) != best.as_ref(), is_doubtful, reach)
        });
        Self { sources, reason, unreadable }
    }

    /// The usable state in the store that has the most data.
    pub fn newest_stored(&self) -> Option<&RecoverySource> {
        self.sources.iter().find(|source| source.trust.is_usable() && source.is_stored())
    }

    /// The highest revision that other sources may have beyond `chosen`, or 0.
    pub fn revision_beyond(&self, chosen: &RecoverySource) -> i64 {
        let others = self.sources.iter().filter(|other| {
            // A log that is not more up to date has no additional committed entries.
            let is_within = other.log_end.is_some() && other.log_end <= chosen.log_end;
            // A contradicted survivor may still have writes that no other source has.
            (other.trust.is_usable() || other.log_end.is_some()) && !is_within
        });
        others.map(|other| other.revision_max).max().unwrap_or_default()
    }

    /// The time of a source's last change. A survivor's is that of its WAL, which also changes at a restart or an election.
    /// It is therefore unknown if a source with later writes is not younger.
    pub fn time_of(&self, source: &RecoverySource) -> Option<Timestamp> {
        let disproves = |other: &RecoverySource| {
            other.trust.is_usable()
                && other.revision > source.revision_max
                && other.as_of <= source.as_of
        };
        let is_disproved = source.log_end.is_some() && self.sources.iter().any(disproves);
        if is_disproved || source.trust == Trust::Mismatched {
            return None;
        }
        source.as_of
    }

    /// What would be lost with this source, in a few words.
    pub fn loss(&self, source: &RecoverySource, now: Timestamp) -> String {
        let n_missing = self.revision_beyond(source) - source.revision_max;
        let since = match (source.log_end, source.as_of) {
            _ if source.trust == Trust::Mismatched => return "its WAL".to_owned(),
            _ if self.sources.iter().any(|database| database.is_replaced_in(source)) => {
                return "its database".to_owned();
            }
            _ if source.trust == Trust::Salvaged => return "what is damaged".to_owned(),
            _ if source.trust == Trust::Cut && n_missing <= 0 => {
                return "the end of its log".to_owned();
            }
            (Some(_), _) if n_missing <= 0 => return "no known loss".to_owned(),
            (Some(_), _) => return revisions(n_missing),
            (None, Some(at)) => format!("writes since {}", ago(at, now)),
            (None, None) => "an unknown time".to_owned(),
        };
        if n_missing > 0 { format!("{since}, {}", revisions(n_missing)) } else { since }
    }
}

/// A member that was started without its data begins a new WAL, and the real database may have been copied back since.
fn fuller_database<'a>(
    wal: &RecoverySource,
    sources: &'a [RecoverySource],
) -> Option<&'a RecoverySource> {
    let database = sources.iter().find(|database| database.is_replaced_in(wal))?;
    if wal.is_wal_alone() && has_lost_most_keys(database.n_keys?, wal.n_keys?) {
        return Some(database);
    }
    None
}

fn revisions(n: i64) -> String {
    if n == 1 { "up to 1 revision".to_owned() } else { format!("up to {n} revisions") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> Timestamp {
        "2026-06-01T12:00:00Z".parse().expect("a time")
    }

    fn survivor(
        name: &str,
        log_end: (u64, u64),
        revisions: (i64, i64),
        trust: Trust,
    ) -> RecoverySource {
        let example = RecoverySource::example(name, log_end, revisions.0);
        RecoverySource { revision_max: revisions.1, as_of: Some(now()), trust, ..example }
    }

    fn backup(id: &str, revision: i64, trust: Trust) -> RecoverySource {
        RecoverySource {
            origin: Origin::Backup { id: id.into() },
            as_of: Some("2026-06-01T11:00:00Z".parse().expect("a time")),
            log_end: None,
            ..survivor("m1", (0, 0), (revision, revision), trust)
        }
    }

    fn order(sources: &[RecoverySource]) -> Vec<String> {
        let compared = Comparison::of(sources.to_vec(), Vec::new());
        compared.sources.iter().map(ToString::to_string).collect()
    }

    /// With two survivors of five, the later term wins over the longer log, whose extra entries were never committed.
    #[test]
    fn the_later_term_wins_over_the_longer_log() {
        let long = survivor("long", (3, 900), (850, 880), Trust::Read);
        let late = survivor("late", (4, 870), (840, 860), Trust::Read);
        let stored = backup("b", 855, Trust::Confirmed);
        let sources = [stored, long.clone(), late.clone()];
        assert_eq!(order(&sources), ["late (late)", "long (long)", "backup b"]);
        let compared = Comparison::of(sources.to_vec(), Vec::new());
        assert_eq!(compared.loss(&late, now()), "no known loss");
        let loss = compared.loss(&compared.sources[2], now());
        assert_eq!(loss, "writes since 60m ago, up to 25 revisions");
        // The log with the later term may have entries that the longer log lacks.
        assert_eq!(compared.revision_beyond(&long), 860);
        assert_eq!(compared.revision_beyond(&late), 855);
    }

    /// Newer deltas beat a stale survivor, and a disputed backup is the last resort.
    #[test]
    fn the_store_wins_if_it_has_a_higher_revision() {
        let old = survivor("old", (2, 100), (90, 95), Trust::Read);
        let origin = Origin::Recorded { id: "b".into(), revision: 400 };
        let recorded = RecoverySource { origin, ..backup("b", 400, Trust::Confirmed) };
        let (full, doubtful) =
            (backup("b", 300, Trust::Proved), backup("d", 500, Trust::Contradicted));
        assert_eq!(
            order(&[old.clone(), doubtful.clone(), full.clone(), recorded.clone()]),
            ["backup b and changes", "backup b", "old (old)", "backup d"]
        );
        assert_eq!(order(&[full, recorded])[0], "backup b and changes");
        assert_eq!(order(&[doubtful, old])[0], "old (old)");
    }

    #[test]
    fn a_restart_does_not_make_a_stale_survivor_look_recent() {
        let restarted = survivor("restarted", (2, 100), (90, 95), Trust::Read);
        let as_of = "2026-06-01T10:00:00Z".parse().ok();
        let stopped =
            RecoverySource { as_of, ..survivor("stopped", (2, 100), (90, 95), Trust::Read) };
        let with_backup = |revision| {
            let stored = backup("b", revision, Trust::Confirmed);
            Comparison::of(vec![restarted.clone(), stopped.clone(), stored], Vec::new())
        };
        assert_eq!(with_backup(96).time_of(&restarted), None);
        assert_eq!(with_backup(96).time_of(&stopped), as_of);
        assert_eq!(with_backup(95).time_of(&restarted), Some(now()));
    }

    #[test]
    fn an_intact_log_wins_over_a_truncated_one() {
        let cut = survivor("cut", (2, 100), (95, 95), Trust::Cut);
        let whole = survivor("whole", (2, 100), (90, 95), Trust::Read);
        assert_eq!(order(&[cut, whole])[0], "whole (whole)");
    }
}
