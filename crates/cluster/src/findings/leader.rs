//! Rules about the leader: one exists, all members agree on it, it is stable, and it serves reads.

use super::{Finding, Severity, Thresholds, Verdict};
use crate::model::{ClusterSnapshot, Fault, Measure, MemberState};

/// The responding members have a leader.
pub(super) fn has_leader(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    match snapshot.leader.known() {
        None => Verdict::NotKnown("no member is responding".into()),
        // The quorum rule reports the cause. Also reporting its consequence would be noise.
        Some(None) if snapshot.is_quorum_lost() => Verdict::fine(),
        Some(Some(_)) => Verdict::fine(),
        Some(None) => {
            let term = snapshot.term.last().map_or_else(|| "unknown".into(), u64::to_string);
            let finding = Finding::new("leader", Severity::Critical, "no leader")
                .evidence(format!("no responding member has a leader (term {term})"))
                .advice("With a quorum, an election takes about a second. If none succeeds, check the peer URLs, the \
                 peer certificates and the network between the members.");
            Verdict::Checked(vec![finding])
        }
    }
}

/// Linearizable reads succeed while there is a leader.
pub(super) fn serving(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    match (snapshot.is_serving.known(), snapshot.leader.known()) {
        (None, _) => Verdict::NotKnown(
            snapshot.is_serving.reason().unwrap_or("no linearizable read attempted").into(),
        ),
        (Some(false), Some(Some(leader))) => {
            let why = snapshot.members.iter().find_map(|member| match &member.state {
                MemberState::Impaired { fault: Fault::ReadsFail { reason } } => {
                    Some(format!("{}: {reason}", member.label()))
                }
                _ => None,
            });
            let title = "linearizable reads fail although there is a leader";
            let finding = Finding::new("serving", Severity::Critical, title)
                .about([*leader])
                .subject("")
                .evidence(why.unwrap_or_else(|| "every linearizable read failed".into()))
                .advice("The leader has probably lost quorum, or its disk has stalled. Check fsync latency and the members' logs.")
                .chart(Measure::Fsync);
            Verdict::Checked(vec![finding])
        }
        (Some(_), _) => Verdict::fine(),
    }
}

/// All responding members follow the same leader.
pub(super) fn agreement(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let Some(Some(leader)) = snapshot.leader.known() else {
        return Verdict::NotKnown("there is no leader".into());
    };
    let name = snapshot.member(*leader).map_or_else(|| leader.to_string(), |m| m.label());
    let findings = snapshot.members.iter().filter_map(|member| {
        let sees = match member.leader.known()? {
            Some(other) if other == leader => return None,
            Some(other) => format!("follows {other}"),
            None => "has no leader".into(),
        };
        let term = member.term.last().map_or_else(|| "unknown".into(), u64::to_string);
        let title = format!("{} does not follow the leader", member.label());
        let finding = Finding::new("leader-agreement", Severity::Warning, title)
            .about([member.id])
            .evidence(format!("it {sees} in term {term}; the other members follow {name}"))
            .advice("The member is probably partitioned. Check its peer URLs and the network to the other members.");
        Some(finding)
    });
    Verdict::Checked(findings.collect())
}

/// The leader does not change too often.
pub(super) fn changes(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    let changes = snapshot.leader_changes;
    if changes.count < thresholds.leader_changes {
        return Verdict::fine();
    }
    let minutes = changes.window.as_secs().div_ceil(60).max(1);
    let title = "frequent leader changes";
    let finding = Finding::new("leader-changes", Severity::Warning, title)
        .evidence(format!("{} changes in {minutes} min", changes.count))
        .advice("A slow disk or network makes followers time out. Check fsync latency, or raise the heartbeat interval and the election timeout.")
        .chart(Measure::Fsync)
        .chart(Measure::RoundTrip);
    Verdict::Checked(vec![finding])
}
