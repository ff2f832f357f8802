//! Advice for the CORRUPT alarm.
//!
//! The alarm says only that the data differed when it was raised. It can name a good member, and it stays active after
//! the member that differed is gone. The advice therefore follows from the comparison of the voters.

use jiff::SignedDuration;

use quorate_advice::{Place, Title};

use super::consistency::{are_hashes_stored, consistency};
use super::learners::{WHY_REMOVE_LEARNERS, remove_first};
use super::{Agreement, Finding, Remedy, Thresholds, Verdict};
use crate::plan::{Operation, started_learners};
use quorate_observe::{Alarm, ClusterSnapshot};

/// The maximum age of a comparison that counts. An older one, as in a dashboard that has been open for a while, may
/// precede the alarm.
const JUST_COMPARED: SignedDuration = SignedDuration::from_secs(60);

const BLAME: &str = "if the leader is the one that differs, etcd names a follower";
const DISARM: Operation = Operation::Disarm { member: None };

/// Adds the evidence, advice and remedies to the finding for a CORRUPT alarm.
pub(super) fn advise(
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
    alarm: &Alarm,
    finding: Finding,
) -> Finding {
    if let Verdict::PartlyChecked(found, _) = consistency(cluster, thresholds)
        && let Some(diverged) = found.into_iter().next()
    {
        return still_differs(cluster.place(), finding, diverged.remedies);
    }
    let finding = match Agreement::of(cluster, &[]) {
        _ if cluster.voters().count() == 1 => single_voter(cluster, finding),
        Agreement::Same(statement) if is_conclusive(cluster) => {
            voters_agree(cluster, finding, &statement)
        }
        _ => not_compared(cluster, alarm, finding),
    };
    remove_first(cluster, started_learners(cluster), WHY_REMOVE_LEARNERS, finding)
}

/// Whether the comparison is recent, is of the current data, and has left out no voter.
fn is_conclusive(cluster: &ClusterSnapshot) -> bool {
    let data = cluster.audit.data.as_ref();
    data.is_some_and(|data| cluster.at.duration_since(data.at) <= JUST_COMPARED)
        && !are_hashes_stored(cluster)
        && cluster.voters().all(|voter| voter.state.is_reached())
}

/// Repeats the first fix of the consistency finding, with the removals that must precede it.
fn still_differs(place: &Place, finding: Finding, mut remedies: Vec<Remedy>) -> Finding {
    let doctor = place.doctor();
    let is_removal = |remedy: &&Remedy| matches!(remedy.act, Some(Operation::Remove { .. }));
    remedies.truncate(remedies.iter().take_while(is_removal).count() + 1);
    Finding { remedies, ..finding }
        .evidence(format!("the members' data differs, so all writes are rejected; {BLAME}"))
        .advice(
            format!("Do not restart the whole cluster. Follow the finding about different data. A repair also disarms this \
             alarm. After any other fix, run `{doctor}` again."),
        )
}

fn single_voter(cluster: &ClusterSnapshot, finding: Finding) -> Finding {
    finding
        .evidence("all writes are rejected until the alarm is disarmed; there is only one voter, so no other can differ")
        .advice(
            "The alarm stays active after the members that differed are removed. Nothing is left to compare this \
             voter with, so its data is not verified. If you kept it because its data is right, disarm the alarm. If \
             its data is wrong, restore a backup instead.",
        )
        .remedy(Remedy::by_plan(cluster, "disarm the alarm", DISARM))
}

fn voters_agree(cluster: &ClusterSnapshot, finding: Finding, statement: &str) -> Finding {
    finding
        .evidence(format!("all writes are rejected until the alarm is disarmed, although {statement}"))
        .advice(
            "No voter needs replacing: disarm the alarm. It stays active after its cause is gone, and can name a good \
             member. Equal hashes do not prove that the data is right, because members that copied a wrong leader agree \
             too. The hashes do not cover leases, users or roles, and reads of older revisions can differ until the \
             next compaction. If no member was removed or replaced since the alarm, look for its cause in the \
             leader's log first.",
        )
        .remedy(Remedy::by_plan(cluster, "compare the voters' data again, then disarm the alarm", DISARM))
}

fn not_compared(cluster: &ClusterSnapshot, alarm: &Alarm, mut finding: Finding) -> Finding {
    let doctor = cluster.place().doctor();
    // Two voters cannot outvote each other, so a repair needs three.
    let suspect = cluster.voters().find(|voter| voter.id == alarm.member);
    if let Some(suspect) = suspect.filter(|_| cluster.voters().count() >= 3) {
        let title = Title::when(
            format!("{} differs", suspect.label()),
            "replace it, then disarm the alarm",
        );
        finding = finding.remedy(Remedy::repair(cluster, title, suspect.id));
    }
    finding
        .evidence(format!(
            "the members' data differed, so all writes are rejected; the current data of all voters has not just been \
             compared; {BLAME}"
        ))
        .advice(
            format!("Do not restart the whole cluster. Run `{doctor} --force-hashes`, which pauses each etcd member \
             in turn, and follow its advice. Equal hashes from an earlier check or from the last compaction do not show \
             that the voters agree now. The fixes below that replace a voter or disarm the alarm compare the current data \
             first, and change nothing unless their condition holds."),
        )
        .remedy(Remedy::by_plan(cluster, Title::when("all voters agree", "disarm the alarm"), DISARM))
}
