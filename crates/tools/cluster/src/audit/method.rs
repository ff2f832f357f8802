//! Chooses how to compare the members' data without harming the cluster. `doctor` reads the keys if that leaves a gap.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::Client;
use tokio::sync::watch;

use super::hashes::{HASH_TIMEOUT, confirm_on_followers, responding_voters};
use super::stored_hashes::{self, Compaction};
use super::{Comparison, Gap, compare_hashes};
use crate::findings::{Rule, Severity, Thresholds, evaluate};
use crate::plan::runs_quorate;
use quorate_advice::text::bytes;
use quorate_observe::ClusterSnapshot;

/// A database of this size is hashed within a fraction of a second if it is in the page cache.
const QUICK_HASH_BYTES: u64 = 64 << 20;

/// The default quota. Quorate is unlikely to hash more within the default time limit.
const HASH_UP_TO_BYTES: u64 = 2 << 30;

/// A warning from one of these rules means that hashing would be slow. A member that is down is no reason to skip it:
/// the others must be compared before that member is replaced.
const STRAIN_RULES: [Rule; 7] = [
    Rule::Stall,
    Rule::MemberLag,
    Rule::LargeReads,
    Rule::WriteStorm,
    Rule::Fsync,
    Rule::Commit,
    Rule::ReadLatency,
];

/// A way to compare the voters' data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Method {
    /// Every voter reads its current data.
    Scan,
    /// The voters that stored a hash during this compaction return it.
    Stored(Compaction),
}

impl Method {
    /// Never scans a large etcd database, because nothing predicts or limits how long its member pauses.
    ///
    /// # Errors
    /// Why no method is safe now.
    pub fn choose(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> Result<Self, Gap> {
        if is_small(cluster) {
            return Ok(Self::Scan);
        }
        let size = bytes(max_db_in_use(cluster));
        if cluster.members.iter().all(|member| member.program.last().is_none()) {
            return Err(Gap::new(
                format!(
                    "{size} were not hashed, because only the metrics tell etcd, which pauses while it hashes, from Quorate, which does not"
                ),
                format!("Pass --metrics-urls, or run `{}`.", cluster.place().doctor()),
            ));
        }
        if cluster.members.iter().any(runs_quorate) {
            return reason_not_to_scan(cluster, thresholds).map_or(Ok(Self::Scan), Err);
        }
        let compaction = stored_hashes::last_compaction(cluster).map_err(|reason| {
            Gap::new(
                format!("hashes were not compared, because hashing {size} would pause each member. Compactions store a hash, but {reason}"),
                run_doctor(cluster),
            )
        })?;
        Ok(Self::Stored(compaction))
    }

    /// Once a member takes longer than `limit` to scan, no further member is hashed.
    pub async fn compare(
        &self,
        client: &Client,
        snapshots: &watch::Receiver<Arc<ClusterSnapshot>>,
        limit: Duration,
    ) -> Comparison {
        match self {
            Self::Scan => compare_hashes(client, snapshots, limit).await,
            Self::Stored(compaction) => {
                let cluster = snapshots.borrow().clone();
                stored_hashes::compare(client, &cluster, compaction).await
            }
        }
    }

    /// Like [`Self::compare`], for a periodic check. It spares etcd's leader while the `earlier` result holds.
    pub async fn compare_again(
        &self,
        client: &Client,
        snapshots: &watch::Receiver<Arc<ClusterSnapshot>>,
        earlier: Option<&Comparison>,
    ) -> Comparison {
        let cluster = snapshots.borrow().clone();
        if let (Self::Scan, Some(earlier)) = (self, earlier)
            && let Some(found) = Box::pin(confirm_on_followers(client, &cluster, earlier)).await
        {
            return found;
        }
        self.compare(client, snapshots, HASH_TIMEOUT).await
    }

    /// Whether `found` lacks voters only because they have no stored hash yet. Comparing again then pauses no member.
    pub(super) fn awaits_stored_hashes(&self, found: &Comparison) -> bool {
        matches!(self, Self::Stored(stored) if !stored.left_out.is_empty() && found.hashes.len() == stored.holders.len())
    }
}

/// Whether the metrics that [`Method::choose`] needs have been read, if they can be read at all.
pub(super) fn can_choose(cluster: &ClusterSnapshot) -> bool {
    is_small(cluster)
        || responding_voters(cluster).all(|voter| !voter.stored_hash_revision.is_pending())
}

pub(super) fn is_small(cluster: &ClusterSnapshot) -> bool {
    max_db_in_use(cluster) <= QUICK_HASH_BYTES
}

fn max_db_in_use(cluster: &ClusterSnapshot) -> u64 {
    let sizes = cluster.members.iter().filter_map(|member| member.db_in_use.last());
    sizes.max().copied().unwrap_or_default()
}

/// Quorate keeps serving while it hashes, but needs CPU time and disk reads for it.
fn reason_not_to_scan(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> Option<Gap> {
    let size = max_db_in_use(cluster);
    let too_large =
        || Gap::new(format!("hashing {} would take a long time", bytes(size)), run_doctor(cluster));
    strain(cluster, thresholds).or_else(|| (size > HASH_UP_TO_BYTES).then(too_large))
}

/// A problem that reading all data would make worse.
pub(super) fn strain(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> Option<Gap> {
    let doctor = cluster.place().doctor();
    let findings = evaluate(cluster, thresholds).findings;
    // Severities are ordered worst first.
    let strain = findings.iter().find(|finding| {
        finding.severity < Severity::Info && STRAIN_RULES.contains(&finding.rule)
    })?;
    let size = bytes(max_db_in_use(cluster));
    Some(Gap::new(
        format!("hashing {size} would add to a problem ({})", strain.title),
        format!("Fix that first, or run `{doctor} --force-hashes`."),
    ))
}

/// The remedy for what a periodic check leaves out.
pub(super) fn run_doctor(cluster: &ClusterSnapshot) -> String {
    format!("Run `{}`.", cluster.place().doctor())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};

    #[test]
    fn the_method_for_a_large_database_depends_on_the_server() {
        let on = |program: Value<String>| {
            let mut cluster = samples::healthy();
            for member in &mut cluster.members {
                (member.program, member.db_in_use) = (program.clone(), Value::Known(65 << 20));
            }
            Method::choose(&cluster, &Thresholds::default())
        };
        assert_eq!(on(Value::Known("quorate-server".into())), Ok(Method::Scan));
        assert!(matches!(on(Value::Known("etcd".into())), Ok(Method::Stored(_))));
        let mut degraded = samples::one_down();
        for member in &mut degraded.members[..2] {
            member.program = Value::Known("quorate-server".into());
            member.db_in_use = Value::Known(65 << 20);
        }
        assert_eq!(Method::choose(&degraded, &Thresholds::default()), Ok(Method::Scan));
        let unknown = on(Value::unknown("HTTP 404")).unwrap_err();
        assert!(
            !unknown.reason.contains("would pause") && unknown.remedy.contains("--metrics-urls")
        );
    }
}
