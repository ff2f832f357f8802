//! Rule about diverged data: members that have applied the same log must hold the same keys.
//!
//! There are two kinds of evidence. Comparing revisions is cheap, but does not detect different values at the same
//! revision. Comparing hashes at one revision detects those, but does not detect that a member lacks the latest writes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::coverage::{names, not_audited};
use super::{Finding, Remedy, Severity, Thresholds, Verdict};
use crate::audit::{Comparison, Dated, Gap};
use crate::model::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot};
use crate::plan::command::Etcdctl;
use crate::plan::{Operation, Target};
use crate::text::ago;

/// Members that disagree, grouped by what they report. The largest group is first.
struct Split<'a> {
    groups: Vec<Vec<&'a MemberSnapshot>>,
    evidence: String,
}

pub(super) fn consistency(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if cluster.members.len() == 1 {
        return Verdict::NotApplicable("there is no other member to compare with".into());
    }
    let data = cluster.audit.data.as_ref();
    let revisions = by_revision(cluster).or_else(|| by_simultaneous_reads(cluster));
    let splits = [data.and_then(|data| by_hash(cluster, data)), revisions];
    let splits: Vec<Split<'_>> = splits.into_iter().flatten().collect();
    if !splits.is_empty() {
        return Verdict::Checked(findings(cluster, &splits));
    }
    let Some(data) = data else { return Verdict::Blocked(not_audited(cluster)) };
    let Comparison { hashes, gaps, stored_at, later_revisions } = &data.result;
    let more = cluster.audit.revision_gaps.iter().filter(|gap| !gaps.contains(gap));
    let gaps: Vec<Gap> = gaps.iter().chain(more).cloned().collect();
    if !gaps.is_empty() {
        return Verdict::Partly(Vec::new(), gaps);
    }
    if cluster.audit.revisions.is_none() {
        return Verdict::Blocked(not_audited(cluster));
    }
    let voters: Vec<_> = cluster.members.iter().filter(|member| !member.is_learner).collect();
    if voters.len() == 1 {
        return Verdict::NotApplicable("there is no other voter to compare with".into());
    }
    let is_hashed = |member: &MemberSnapshot| hashes.iter().any(|hash| hash.member == member.id);
    let left_out = voters.iter().copied().filter(|m| m.term.known().is_some() && !is_hashed(m));
    match (names(left_out), hashes.first()) {
        (left_out, Some(hash)) if left_out.is_empty() => Verdict::Passed(format!(
            "{} voters had the same data at revision {} (hashed {}){}",
            voters.len(),
            hash.revision,
            when(cluster, data),
            stored_at.map_or_else(String::new, |_| not_hashed(*later_revisions))
        )),
        (left_out, None) if left_out.is_empty() => Verdict::NotKnown("no voter responds".into()),
        (left_out, _) => Verdict::Blocked(Gap::new(
            format!("the hash of {left_out} has not been compared with another member's"),
            "Once two voters respond, run `quoratectl doctor`, or type :compare in the dashboard.",
        )),
    }
}

/// What a comparison of stored hashes leaves out.
fn not_hashed(later_revisions: i64) -> String {
    format!(
        ". Later revisions not hashed: {later_revisions}. `quoratectl doctor --force-hashes` hashes the current data, \
         but pauses each member"
    )
}

fn by_hash<'a>(cluster: &'a ClusterSnapshot, data: &Dated<Comparison>) -> Option<Split<'a>> {
    let hashes = &data.result.hashes;
    let revision = hashes.first()?.revision;
    let listed = hashes.iter().filter_map(|it| Some((cluster.member(it.member)?, it.hash.into())));
    split(listed, &format!("hash at revision {revision} ({})", when(cluster, data)))
}

fn when(cluster: &ClusterSnapshot, data: &Dated<Comparison>) -> String {
    match data.result.stored_at {
        Some(at) => format!("{}, by the last compaction", ago(at, cluster.at)),
        None => ago(data.at, cluster.at),
    }
}

fn by_simultaneous_reads(cluster: &ClusterSnapshot) -> Option<Split<'_>> {
    let Dated { at, result } = cluster.audit.revisions.as_ref()?;
    let listed = result.iter().filter_map(|it| Some((cluster.member(it.member)?, it.revision)));
    split(listed, &format!("revision of linearizable reads ({})", ago(*at, cluster.at)))
}

/// Compares the members' revisions at the same applied index. This works only during a pause in writes, but it also
/// covers learners and needs no quorum.
fn by_revision(cluster: &ClusterSnapshot) -> Option<Split<'_>> {
    let at_rest = cluster.members.iter().filter_map(|member| {
        member.progress.known().filter(|progress| progress.is_at_rest)?;
        Some((member, *member.applied_index.known()?, *member.revision.known()?))
    });
    let index = at_rest.clone().map(|(_, index, _)| index).max()?;
    let level = at_rest.filter(|(_, applied, _)| *applied == index);
    let revisions = level.map(|(member, _, revision)| (member, revision));
    split(revisions, &format!("revision at applied index {index}"))
}

/// Whether a learner has arrived at another revision than a voter that has applied the same entries.
pub(crate) fn differs_from_a_voter(cluster: &ClusterSnapshot, learner: MemberId) -> bool {
    by_revision(cluster).is_some_and(|Split { groups, .. }| {
        let (own, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| group.iter().any(|it| it.id == learner));
        !own.is_empty() && voters(others.into_iter().flatten()) > 0
    })
}

/// `None` if all members report the same value.
fn split<'a>(
    reports: impl Iterator<Item = (&'a MemberSnapshot, i64)>,
    what: &str,
) -> Option<Split<'a>> {
    let mut by_value: BTreeMap<i64, Vec<&MemberSnapshot>> = BTreeMap::new();
    for (member, value) in reports {
        by_value.entry(value).or_default().push(member);
    }
    let mut groups = Vec::from_iter(by_value);
    groups.get(1)?;
    groups.sort_by_key(|(_, group)| Reverse(voters(group.iter().copied())));
    let each = groups.iter().map(|(value, group)| format!("{value} on {}", names(group.clone())));
    let evidence = format!("{what}: {}", each.collect::<Vec<_>>().join("; "));
    Some(Split { groups: groups.into_iter().map(|(_, group)| group).collect(), evidence })
}

fn voters<'a>(members: impl Iterator<Item = &'a MemberSnapshot>) -> usize {
    members.filter(|member| !member.is_learner).count()
}

/// Names the diverged members only if every kind of evidence shows a majority of all voters in agreement.
fn findings(cluster: &ClusterSnapshot, splits: &[Split<'_>]) -> Vec<Finding> {
    let evidence: Vec<&str> = splits.iter().map(|split| split.evidence.as_str()).collect();
    let evidence = evidence.join(". ");
    let among =
        |group: &[&MemberSnapshot], m: &MemberSnapshot| group.iter().any(|it| it.id == m.id);
    let agreeing = cluster.members.iter().filter(|m| splits.iter().all(|s| among(&s.groups[0], m)));
    if voters(agreeing) * 2 <= voters(cluster.members.iter()) {
        return vec![no_majority(cluster).evidence(evidence)];
    }
    let others = || splits.iter().flat_map(|split| &split.groups[1..]);
    let odd = cluster.members.iter().filter(|member| others().any(|group| among(group, member)));
    odd.map(|member| diverged(cluster, member).evidence(&evidence)).collect()
}

fn diverged(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Finding {
    let name = member.label();
    let title = format!("{name} holds different data than the majority");
    let finding = Finding::new("consistency", Severity::Critical, title).about([member.id]);
    // A repair would add a voter, which the operator may not want.
    if member.is_learner {
        let remove = Operation::Remove { member: member.id };
        return finding
            .advice(format!(
                "Do not promote {name}. Remove it, keep its data directory, and add it again with an empty one."
            ))
            .remedy(Remedy::by_plan(cluster, &format!("remove learner {name}"), remove));
    }
    let repair = Operation::RepairMember { member: member.id, name: None, peer_urls: Vec::new() };
    let is_writable =
        !cluster.alarms.last().into_iter().flatten().any(|it| it.kind == AlarmKind::Corrupt);
    let impact = if is_writable { "Its clients get wrong answers. " } else { "" };
    finding
        .advice(format!(
            "{impact}Replace {name}, so that it copies the majority's data. This discards any data that only {name} \
             has, so save a snapshot of it first if that may matter."
        ))
        .remedy(Remedy::by_plan(cluster, &format!("replace {name}"), repair))
        .remedy(save_snapshots(cluster, "optional, and only possible before the replacement: save its data as a snapshot", &[member]))
}

fn no_majority(cluster: &ClusterSnapshot) -> Finding {
    let responding: Vec<_> =
        cluster.members.iter().filter(|m| !m.is_learner && m.term.known().is_some()).collect();
    Finding::new("consistency", Severity::Critical, "members hold different data, and no majority agrees")
        .advice(
            "The evidence does not show which member is right, so do not replace any. Start the voters that are down, \
             and check again. If there is still no majority, stop the clients, save every member's data, and restore \
             all members from the one snapshot or backup that you trust.",
        )
        .remedy(save_snapshots(cluster, "save every member's data", &responding))
}

fn save_snapshots(cluster: &ClusterSnapshot, title: &str, members: &[&MemberSnapshot]) -> Remedy {
    let etcdctl = Etcdctl::of(cluster);
    let save = |member: &&MemberSnapshot| {
        let file = format!("member-{}.db", member.id);
        etcdctl.at(&[Target::of(cluster, member)], &["snapshot", "save", &file])
    };
    Remedy { commands: members.iter().map(save).collect(), ..Remedy::manual(title, &[]) }
}
