//! Rule about diverged data: members that have applied the same log must hold the same keys.
//!
//! There are two kinds of evidence. Comparing revisions is cheap, but does not detect different values at the same
//! revision. Comparing hashes at one revision detects those, but does not detect that a member lacks the latest writes.
//!
//! A `Gap` is something that could not be checked, with the reason and a remedy.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_advice::{Call, Flag, Place, Step, Title};

use super::coverage::{names, not_audited};
use super::learners::{WHY_REMOVE_LEARNERS, remove_first, remove_learner};
use super::{Finding, Remedy, Rule, Severity, Thresholds, Verdict};
use crate::audit::{Comparison, Dated, Gap, GapKind};
use crate::plan::Target;
use crate::plan::command::Etcdctl;
use quorate_advice::text::ago;
use quorate_observe::{
    AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot, count_voters, is_majority,
};

/// Members that disagree, grouped by what they report. The group with the most voters is first.
struct Split<'a> {
    groups: Vec<Vec<&'a MemberSnapshot>>,
    evidence: String,
}

/// Whether the voters hold the same data. A new member copies the leader's data, so adding one while they disagree
/// can turn the wrong data into the majority's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Agreement {
    /// There is no second voter to compare with.
    Alone,
    /// With a lower-case statement of what was compared.
    Same(String),
    Different,
    Unknown,
}

impl Agreement {
    /// Ignores the voters in `leaving`, and voters that have never been compared because they are down.
    pub fn of(cluster: &ClusterSnapshot, leaving: &[MemberId]) -> Self {
        let stays = |m: &&MemberSnapshot| !m.is_learner && !leaving.contains(&m.id);
        let divides = |split: &Split<'_>| {
            split.groups.iter().filter(|group| group.iter().any(stays)).count() > 1
        };
        if splits(cluster).iter().any(divides) {
            return Self::Different;
        }
        let running =
            cluster.members.iter().filter(stays).filter(|member| !member.state.is_removable());
        let running: Vec<_> = running.collect();
        if running.len() < 2 {
            return Self::Alone;
        }
        let is_complete = cluster.audit.revisions.is_some()
            && gaps(cluster).is_empty()
            && running.iter().all(|member| is_hashed(cluster, member));
        let statement = same_data_statement(cluster, running.len()).filter(|_| is_complete);
        statement.map_or(Self::Unknown, Self::Same)
    }

    /// What an operator must know before adding a member, in lower case.
    pub fn caution(&self, place: &Place) -> Option<String> {
        let doctor = place.doctor();
        match self {
            Self::Alone | Self::Same(_) => None,
            Self::Different => Some(format!(
                "the voters hold different data, and a new member would copy the leader's, which may be the wrong \
                 data. Follow the consistency finding of `{doctor}` first"
            )),
            Self::Unknown => Some(format!(
                "the voters' data was not fully compared, and a new member copies the leader's. To compare it first, run \
                 `{doctor} --force-hashes`, which pauses each etcd member in turn"
            )),
        }
    }
}

/// Appends a caution to advice about adding, starting or promoting a member, if the voters' data may differ.
pub(super) fn with_data_caution(cluster: &ClusterSnapshot, advice: &str) -> String {
    let agreement = Agreement::of(cluster, &[]);
    let lead = match agreement {
        Agreement::Different => "Do not add or promote a member yet",
        _ => "Before you add or promote a member",
    };
    agreement
        .caution(cluster.place())
        .map_or_else(|| advice.to_owned(), |why| format!("{advice} {lead}: {why}."))
}

/// Reports any disagreement. Passes only if hashes and revisions were both compared, and no responding member was left
/// out.
pub(super) fn consistency(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let doctor = cluster.place().doctor();
    if cluster.members.len() == 1 {
        return Verdict::NotApplicable("there is no other member to compare with".into());
    }
    if let Some(finding) = bootstrapped_twice(cluster) {
        return Verdict::Checked(vec![finding]);
    }
    let (splits, mut gaps) = (splits(cluster), gaps(cluster));
    let responding = || cluster.members.iter().filter(|member| member.term.known().is_some());
    gaps.extend(responding().filter(|member| member.is_learner).map(|learner| {
        Gap::new(
            format!(
                "the data of {} was not hashed, because a learner rejects the request",
                learner.label()
            ),
            "Check again once it has been promoted.",
        )
        .with_kind(GapKind::Harmless)
    }));
    if !splits.is_empty() {
        return Verdict::PartlyChecked(findings(cluster, &splits), gaps);
    }
    if cluster.audit.data.is_none() {
        return Verdict::NotChecked(not_audited(cluster));
    }
    if !gaps.is_empty() {
        return Verdict::PartlyChecked(Vec::new(), gaps);
    }
    if cluster.audit.revisions.is_none() {
        return Verdict::NotChecked(not_audited(cluster));
    }
    if count_voters(cluster.members.iter()) == 1 {
        return Verdict::NotApplicable("there is no other voter to compare with".into());
    }
    let is_covered = |id| cluster.audit.data.as_ref().is_some_and(|data| data.result.covers(id));
    let left_out = names(responding().filter(|member| !is_covered(member.id)));
    if !left_out.is_empty() {
        let kind = if count_voters(responding()) < 2 {
            GapKind::SilentMember
        } else {
            GapKind::MayHideWarning
        };
        return Verdict::NotChecked(
            Gap::new(
                format!("the hash of {left_out} has not been compared with another member's"),
                format!(
                    "Once two voters respond, run `{doctor}`, or type :compare in the dashboard."
                ),
            )
            .with_kind(kind),
        );
    }
    let n_hashed = count_voters(cluster.members.iter().filter(|member| is_hashed(cluster, member)));
    same_data_statement(cluster, n_hashed)
        .map_or_else(|| Verdict::NoInput("no voter responds".into()), Verdict::Passed)
}

/// Reports members that reject each other because their cluster was bootstrapped twice. The majority may be the empty side.
fn bootstrapped_twice(cluster: &ClusterSnapshot) -> Option<Finding> {
    let rejected = || cluster.members.iter().filter(|member| member.has_other_data);
    rejected().next()?;
    let title = "the members hold the data of two clusters with the same ID";
    let finding = Finding::new(Rule::Consistency, Severity::Critical, title)
        .about(rejected().map(|member| member.id))
        .evidence(format!("running, but rejected by a peer: {}", names(rejected())))
        .advice(
            "Some members were bootstrapped or restored again without the others. The side that serves may be the empty \
             one, so check its keys before you remove a member.",
        );
    let restore = Title::when(
        "keys are missing",
        "stop all members, export one member of each side, move every data directory aside, \
                   and restore the right file on all members",
    );
    let export = Call::new(["ctl", "snapshot", "export", "DATA_DIR", "FILE"]).elsewhere();
    let replace = Title::when(
        "nothing is missing",
        "stop the members that do not serve, and run doctor again",
    );
    Some(finding.steps(cluster, restore, [export.into()]).remedy(Remedy::manual(replace)))
}

/// Each kind of evidence that shows a disagreement.
fn splits(cluster: &ClusterSnapshot) -> Vec<Split<'_>> {
    let hashes = cluster.audit.data.as_ref().and_then(|data| split_by_hash(cluster, data));
    let revisions = split_by_revision(cluster).or_else(|| split_by_simultaneous_reads(cluster));
    [hashes, revisions].into_iter().flatten().collect()
}

/// What the comparisons of hashes and revisions have left out.
fn gaps(cluster: &ClusterSnapshot) -> Vec<Gap> {
    let gaps = cluster.audit.data.as_ref().map_or(&[][..], |data| &data.result.gaps);
    let more = cluster.audit.revision_gaps.iter().filter(|gap| !gaps.contains(gap));
    gaps.iter().chain(more).cloned().collect()
}

fn is_hashed(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    let mut hashes = cluster.audit.data.iter().flat_map(|data| &data.result.hashes);
    hashes.any(|hash| hash.member == member.id)
}

/// Whether the hashes are those of the last compaction, which say nothing about later writes.
pub(super) fn are_hashes_stored(cluster: &ClusterSnapshot) -> bool {
    cluster.audit.data.as_ref().is_some_and(|data| data.result.stored_at.is_some())
}

/// The sentence that reports equal hashes. `None` if there are no hashes.
fn same_data_statement(cluster: &ClusterSnapshot, n_voters: usize) -> Option<String> {
    let data = cluster.audit.data.as_ref()?;
    let Comparison { hashes, stored_at, later_revisions, .. } = &data.result;
    Some(format!(
        "{n_voters} voters had the same data at revision {} (hashed {}){}",
        hashes.first()?.revision,
        when_hashed(cluster, data),
        stored_at.map_or_else(String::new, |_| not_hashed(cluster.place(), *later_revisions))
    ))
}

/// What a comparison of stored hashes leaves out.
fn not_hashed(place: &Place, later_revisions: i64) -> String {
    let doctor = place.doctor();
    format!(
        ". Later revisions not hashed: {later_revisions}. `{doctor} --force-hashes` hashes the current data, \
         but pauses each member"
    )
}

fn split_by_hash<'a>(cluster: &'a ClusterSnapshot, data: &Dated<Comparison>) -> Option<Split<'a>> {
    let hashes = &data.result.hashes;
    let revision = hashes.first()?.revision;
    let listed =
        hashes.iter().filter_map(|entry| Some((cluster.member(entry.member)?, entry.hash.into())));
    split(listed, &format!("hash at revision {revision} ({})", when_hashed(cluster, data)))
}

fn when_hashed(cluster: &ClusterSnapshot, data: &Dated<Comparison>) -> String {
    match data.result.stored_at {
        Some(at) => format!("{}, by the last compaction", ago(at, cluster.at)),
        None => ago(data.at, cluster.at),
    }
}

fn split_by_simultaneous_reads(cluster: &ClusterSnapshot) -> Option<Split<'_>> {
    let Dated { at, result } = cluster.audit.revisions.as_ref()?;
    let listed =
        result.iter().filter_map(|entry| Some((cluster.member(entry.member)?, entry.revision)));
    split(listed, &format!("revision of linearizable reads ({})", ago(*at, cluster.at)))
}

/// Compares the members' revisions at the same applied index. This works only during a pause in writes, but it also
/// covers learners and needs no quorum.
fn split_by_revision(cluster: &ClusterSnapshot) -> Option<Split<'_>> {
    let at_rest = cluster.members.iter().filter_map(|member| {
        member.progress.known().filter(|progress| progress.is_at_rest)?;
        Some((member, *member.applied_index.known()?, *member.revision.known()?))
    });
    let index = at_rest.clone().map(|(_, index, _)| index).max()?;
    let same_index = at_rest.filter(|(_, applied, _)| *applied == index);
    let revisions = same_index.map(|(member, _, revision)| (member, revision));
    split(revisions, &format!("revision at applied index {index}"))
}

/// Whether a learner has arrived at another revision than a voter that has applied the same entries.
pub(crate) fn differs_from_a_voter(cluster: &ClusterSnapshot, learner: MemberId) -> bool {
    split_by_revision(cluster).is_some_and(|Split { groups, .. }| {
        let (own, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| group.iter().any(|member| member.id == learner));
        !own.is_empty() && count_voters(others.into_iter().flatten()) > 0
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
    groups.sort_by_key(|(_, group)| Reverse(count_voters(group.iter().copied())));
    let each = groups.iter().map(|(value, group)| format!("{value} on {}", names(group.clone())));
    let evidence = format!("{what}: {}", each.collect::<Vec<_>>().join("; "));
    Some(Split { groups: groups.into_iter().map(|(_, group)| group).collect(), evidence })
}

/// Names the diverged members only if every kind of evidence shows a majority of all voters in agreement.
fn findings(cluster: &ClusterSnapshot, splits: &[Split<'_>]) -> Vec<Finding> {
    let evidence: Vec<&str> = splits.iter().map(|split| split.evidence.as_str()).collect();
    let evidence = evidence.join(". ");
    let among =
        |group: &[&MemberSnapshot], m: &MemberSnapshot| group.iter().any(|other| other.id == m.id);
    let agreeing = cluster.members.iter().filter(|m| splits.iter().all(|s| among(&s.groups[0], m)));
    if !is_majority(count_voters(agreeing), count_voters(&cluster.members)) {
        return vec![remove_learners_first(cluster, no_majority(cluster)).evidence(evidence)];
    }
    let others = || splits.iter().flat_map(|split| &split.groups[1..]);
    let outliers =
        cluster.members.iter().filter(|member| others().any(|group| among(group, member)));
    outliers.map(|member| diverged(cluster, member).evidence(&evidence)).collect()
}

/// The finding for a member that differs from a majority, with the steps to replace it.
fn diverged(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Finding {
    let ctl = cluster.place().ctl();
    let name = member.label();
    let title = format!("{name} holds different data than the majority");
    let finding = Finding::new(Rule::Consistency, Severity::Critical, title).about([member.id]);
    // A repair would add a voter, which the operator may not want.
    if member.is_learner {
        return finding
            .advice(format!(
                "Do not promote {name}. Remove it, keep its data directory, and add it again with an empty one."
            ))
            .remedy(remove_learner(cluster, member));
    }
    let is_writable = !cluster.has_alarm(&AlarmKind::Corrupt);
    let mut advice = String::from(match (is_writable, are_hashes_stored(cluster)) {
        (false, _) => "",
        (true, false) => "The member's clients get wrong answers. ",
        (true, true) => "The member's clients may get wrong answers. ",
    });
    let down =
        cluster.members.iter().filter(|other| !other.is_learner && other.state.is_removable());
    let down = names(down.filter(|other| other.id != member.id));
    if !down.is_empty() {
        advice += &format!(
            "Before the repair, restart {down}, or run `{ctl} member remove` for any whose disk is lost. "
        );
    }
    advice += &format!(
        "Replace {name}, so that it copies the majority's data. This discards any data that only {name} has, so save a \
         snapshot of it first if that may matter. A member that joined after the data diverged has only copied the \
         leader's, so if one did, check first that the majority is right."
    );
    if are_hashes_stored(cluster) {
        advice += " The repair compares the current data first. If the keys that differ have been overwritten since the \
                   compaction, it changes nothing, and a compaction past those writes ends this finding.";
    }
    let finding = finding
        .advice(advice)
        .remedy(Remedy::repair(cluster, format!("replace {name}"), member.id))
        .remedy(Remedy::of(
            cluster,
            "optional, and only possible before the replacement: save its data as a snapshot",
            save_snapshots(cluster, &[member]),
        ));
    remove_learners_first(cluster, finding)
}

/// Puts the removal of every learner before the finding's own remedies. That includes learners that have never started,
/// because they would copy the leader's data, and they block a repair.
fn remove_learners_first(cluster: &ClusterSnapshot, finding: Finding) -> Finding {
    let learners = cluster.members.iter().filter(|member| member.is_learner);
    remove_first(cluster, learners, WHY_REMOVE_LEARNERS, finding)
}

/// The finding when no majority agrees. It offers no repair, because the operator has to decide which data is right.
fn no_majority(cluster: &ClusterSnapshot) -> Finding {
    let doctor = cluster.place().doctor();
    let ctl = cluster.place().ctl();
    let responding: Vec<_> =
        cluster.members.iter().filter(|m| !m.is_learner && m.term.known().is_some()).collect();
    let title = "members hold different data, and no majority agrees";
    let finding = Finding::new(Rule::Consistency, Severity::Critical, title);
    let stop = "The evidence does not show which member is right, so do not add or replace any: a new member copies \
                the leader's data, right or wrong.";
    let title = "save every member's data, and list the keys that differ";
    let mut steps = save_snapshots(cluster, &responding);
    steps.extend(responding.windows(2).map(|pair| {
        let (from, to) = (snapshot_file(pair[0]), snapshot_file(pair[1]));
        let diff = Call::new(["backup", "diff"]).with(Flag::Values);
        diff.with_value(Flag::FromFile, from).with_value(Flag::ToFile, to).into()
    }));
    let compare = Remedy::of(cluster, title, steps);
    if are_hashes_stored(cluster) {
        let left_out =
            names(responding.iter().copied().filter(|member| !is_hashed(cluster, member)));
        let why = match left_out.is_empty() {
            true => "These hashes are from the last compaction".into(),
            false => format!("{left_out} was not hashed"),
        };
        return finding.remedy(compare).advice(format!(
            "{stop} {why}, so run `{doctor} --force-hashes`, and follow its advice. It hashes the current \
             data, and pauses each member in turn."
        ));
    }
    finding.remedy(compare).advice(format!(
        "{stop} Start any voter that is down and still has its data, and check again. If there is still no majority, \
         stop the clients and save every member's data with the commands below. Decide which member is right, from the \
         keys that differ, a backup or the members' logs. Make it the leader with `{ctl} move-leader ID`. With \
         `{ctl} member remove ID`, remove the voters that are down, and then those that differ from it. Run \
         `{doctor}` again, and only then add new members. If no member is right, restore a backup."
    ))
}

fn snapshot_file(member: &MemberSnapshot) -> String {
    format!("member-{}.db", member.id)
}

fn save_snapshots(cluster: &ClusterSnapshot, members: &[&MemberSnapshot]) -> Vec<Step> {
    let etcdctl = Etcdctl::of(cluster);
    let save = |member: &&MemberSnapshot| {
        let words = ["snapshot", "save", &snapshot_file(member)];
        etcdctl.step_at(&[Target::of(cluster, member)], &words)
    };
    members.iter().map(save).collect()
}
