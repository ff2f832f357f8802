//! Rules about space: alarms, the quota, fragmentation.

use jiff::SignedDuration;
use quorate_advice::{Change, Place, Title};

use super::Topic;
use super::coverage::names;
use super::learners::remove_first;
use super::{
    Finding, Location, Remedy, Rule, Severity, Thresholds, Verdict, all_unknown, corruption, limits,
};
use crate::plan::{
    Etcdctl, Operation, QUOTA_HEADROOM_LIMIT, alarm_name, blocking_learners, down_members, is_down,
    reclaim_without_down_voters, reclaimable_space, returning_members, runs_quorate,
    shrink_a_learner,
};
use quorate_advice::text::{ago, bytes};
use quorate_observe::{Alarm, AlarmKind, ClusterSnapshot, Measure, MemberSnapshot, MemberState};

const KEYS_ARE_NEEDED: &str = "the keys are needed";

/// An older measurement of the keys is shown with its age.
const USAGE_FRESH_FOR: SignedDuration = SignedDuration::from_mins(1);

pub(super) fn alarm(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    let Some(alarms) = snapshot.alarms.known() else {
        return Verdict::NoInput(
            match snapshot.leader.known() {
                Some(_) => "the alarms are unknown",
                None => "no member is responding",
            }
            .into(),
        );
    };
    // The `one-cluster` rule explains that alarm.
    let alarms = alarms.iter().filter(|alarm| !alarm.is_replaced());
    Verdict::Checked(alarms.map(|alarm| finding_for(snapshot, thresholds, alarm)).collect())
}

fn finding_for(snapshot: &ClusterSnapshot, thresholds: &Thresholds, alarm: &Alarm) -> Finding {
    let member = snapshot.member(alarm.member);
    let title = format!("alarm {}", alarm_name(snapshot, alarm));
    let topic = (alarm.kind == AlarmKind::Nospace).then_some(Topic::FullDatabase);
    let finding = Finding { topic, ..Finding::new(Rule::Alarm, Severity::Critical, title) }
        .about(member.map(|m| m.id))
        .subject(format!("{} {}", alarm.kind.label(), alarm.member))
        .location(Location::Alarms);
    match &alarm.kind {
        AlarmKind::Nospace => {
            let finding =
                finding.chart(Measure::DbSize).location(Location::Keys { prefix: String::new() });
            let sizes = member.map_or_else(String::new, sizes);
            if has_room_again(snapshot) {
                let state = match member.filter(|member| !has_room(member)) {
                    Some(_) => format!(
                        "the serving voters have room again, although this member may not{sizes}"
                    ),
                    None => format!("the database was full earlier and has room again{sizes}"),
                };
                return only_disarm(snapshot, finding, &state);
            }
            let evidence =
                format!("the database exceeded its quota, so all members reject writes{sizes}");
            with_key_usage(snapshot, no_space(snapshot, finding.evidence(evidence)))
        }
        AlarmKind::Corrupt => corruption::advise(snapshot, thresholds, alarm, finding),
        AlarmKind::Other(_) => {
            finding.evidence("unknown alarm type").advice("See the server's documentation.")
        }
    }
}

/// Whether it is worth reading all keys. Free pages alone are no reason: the sizes show those.
pub(crate) fn is_short_of_space(snapshot: &ClusterSnapshot) -> bool {
    let is_nearly_full = |voter: &MemberSnapshot| {
        let sizes = voter.db_in_use.known().zip(voter.db_quota.last());
        sizes.is_some_and(|(in_use, quota)| *in_use as f64 >= limits::QUOTA_WARNING * *quota as f64)
    };
    (snapshot.has_alarm(&AlarmKind::Nospace) && !has_room_again(snapshot))
        || snapshot.voters().any(is_nearly_full)
}

/// What the measurement of the keys has shown, in lower case. `None` if there is none, or if it has failed.
pub fn what_fills_the_database(snapshot: &ClusterSnapshot) -> Option<String> {
    let measured = snapshot.audit.key_usage.as_ref()?;
    let usage = measured.result.as_ref().ok()?;
    let total = bytes(usage.bytes);
    let size = snapshot.voters().filter_map(|voter| voter.db_size.last()).max()?;
    // Even without history, the database needs up to a few times the bytes of its keys and values.
    let mut text = if usage.bytes < size / 4 {
        let busiest = usage.most_written.as_ref();
        let busiest =
            busiest.map(|(key, n)| format!(", and {key} was written most often ({n} times)"));
        format!("current keys take only {total}{}", busiest.unwrap_or_default())
    } else if let Some((outer, inner)) = usage.prefixes.split_first() {
        let inner = inner.first().map(|it| format!(", with {} in {}", bytes(it.bytes), it.prefix));
        let share = format!("{} holds {}", outer.prefix, bytes(outer.bytes));
        format!("{share} of the {total} of current keys{}", inner.unwrap_or_default())
    } else {
        format!("current keys take {total}, and no prefix stands out")
    };
    if snapshot.at.duration_since(measured.at) > USAGE_FRESH_FOR {
        text += &format!(" (measured {})", ago(measured.at, snapshot.at));
    }
    Some(text)
}

/// Only the evidence changes, so monitoring, which reads no keys, has the same title and advice.
fn with_key_usage(snapshot: &ClusterSnapshot, mut finding: Finding) -> Finding {
    if let Some(text) = what_fills_the_database(snapshot) {
        finding.evidence += &format!("; {text}");
    } else if let Some(Err(reason)) = snapshot.audit.key_usage.as_ref().map(|it| &it.result) {
        finding.evidence += &format!("; the keys were not measured: {reason}");
        let by_hand = see_usage(snapshot);
        if !finding.remedies.contains(&by_hand) {
            finding.remedies.push(by_hand);
        }
    }
    finding
}

fn see_usage(snapshot: &ClusterSnapshot) -> Remedy {
    Remedy::of(snapshot, "see what uses the space", [Etcdctl::of(snapshot).step(&["du"])])
}

/// The sizes to append to the evidence, if they are known.
fn sizes(member: &MemberSnapshot) -> String {
    match (member.db_size.last(), member.db_in_use.last(), member.db_quota.last()) {
        (Some(size), Some(in_use), Some(quota)) => {
            let [size, quota, in_use] = [*size, *quota, *in_use].map(bytes);
            format!(" (database {size}, quota {quota}, {in_use} in use)")
        }
        _ => String::new(),
    }
}

/// Whether the database of every voter that is not down is known to be well below its quota. Reclaiming space again
/// would not shrink the other members' databases.
fn has_room_again(snapshot: &ClusterSnapshot) -> bool {
    snapshot.voters().all(|voter| is_down(snapshot, voter) || has_room(voter))
}

fn has_room(member: &MemberSnapshot) -> bool {
    let limit = limits::QUOTA_WARNING.min(QUOTA_HEADROOM_LIMIT);
    let sizes = member.db_size.known().zip(member.db_quota.last());
    sizes.is_some_and(|(size, quota)| (*size as f64) < limit * *quota as f64)
}

/// The advice for a NOSPACE alarm whose cause is gone. `state` describes the space that is free again.
fn only_disarm(snapshot: &ClusterSnapshot, finding: Finding, state: &str) -> Finding {
    let advice = match returning_members(snapshot) {
        Some(caution) => format!("Disarm the alarm. Note that {}.", caution.found),
        None => "Disarm the alarm. No compaction or defragmentation is needed.".to_owned(),
    };
    let finding = finding
        .evidence(format!("{state}, but all members reject writes until the alarm is disarmed"))
        .advice(advice)
        .remedy(Remedy::by_plan(snapshot, "disarm the alarm", Operation::Disarm { member: None }));
    let why = "A full learner raises the alarm again on the next write, and cannot be defragmented while it runs.";
    remove_first(snapshot, blocking_learners(snapshot), why, finding)
}

/// Compaction only helps if there is history or free space. It changes nothing if all data is live.
fn no_space(snapshot: &ClusterSnapshot, finding: Finding) -> Finding {
    if let Some(live) = live_data(snapshot) {
        return live.with_advice(snapshot, finding, ", then disarm the alarm");
    }
    let title = "reclaim space and re-enable writes";
    let finding = finding.remedy(Remedy::by_plan(snapshot, title, Operation::RecoverNospace));
    let down: Vec<_> = down_members(snapshot).filter(|member| !member.is_learner).collect();
    if !down.is_empty() {
        return voters_down(snapshot, finding, &down);
    }
    let learner =
        match snapshot.members.iter().any(|member| member.is_learner && !runs_quorate(member)) {
            true => {
                " A running learner cannot be defragmented. If it is full, the recovery removes it."
            }
            false => "",
        };
    let is_enough = reclaimable_space(snapshot).verdict == crate::plan::Verdict::Holds;
    let doubt = if is_enough {
        ""
    } else {
        " If this frees too little, live data fills the quota: delete keys and repeat it."
    };
    let finding = finding.advice(format!(
        "Discard the history, defragment every member, and disarm the alarm. Each member needs free disk space for a \
         copy of its live data. Raising the quota alone does not clear the alarm.{doubt}{learner}"
    ));
    if is_enough { finding } else { raise_the_quota(snapshot, finding, KEYS_ARE_NEEDED) }
}

/// The alternatives to a recovery that is blocked because voters are down.
fn voters_down(
    snapshot: &ClusterSnapshot,
    mut finding: Finding,
    down: &[&MemberSnapshot],
) -> Finding {
    let doctor = snapshot.place().doctor();
    let who = names(down.iter().copied());
    let is_dead = |voter: &&MemberSnapshot| matches!(voter.state, MemberState::Dead { .. });
    let bring_back = if down.iter().all(is_dead) {
        format!("Restart {who} with the existing data")
    } else if down.iter().all(|voter| voter.state.is_reached()) {
        format!("Reconnect {who} to the leader")
    } else {
        format!("Bring {who} back with the existing data, as the other findings describe,")
    };
    let mut advice = format!(
        "{bring_back} while the alarm is still active, and run `{doctor}` again for the command that \
         reclaims the space."
    );
    let Some(steps) = reclaim_without_down_voters(snapshot) else {
        return finding.advice(advice);
    };
    advice += &format!(
        " If that is not possible, use one of the alternatives below, and then run `{doctor}` again."
    );
    for voter in down {
        let title = Title::when(
            format!("{} is lost", voter.label()),
            "remove it, and add a new member after the recovery",
        );
        let remove = Operation::Remove { member: voter.id };
        finding = finding.remedy(Remedy::by_plan(snapshot, title, remove));
    }
    let title = Title::when(
        format!("you cannot wait for {who}"),
        format!(
            "reclaim space on the other voters only. The whole cluster can stall while an \
         etcd member is defragmented, and {who} can raise the alarm again when it returns"
        ),
    );
    finding.advice(advice).remedy(Remedy::of(snapshot, title, steps))
}

/// `condition` says when.
fn raise_the_quota(snapshot: &ClusterSnapshot, finding: Finding, condition: &str) -> Finding {
    let size = snapshot.members.iter().filter_map(|it| it.db_size.last().copied()).max();
    // Without metrics, older releases report no quota. A full database has about its size.
    let quota = snapshot.members.iter().filter_map(|it| it.db_quota.last().copied()).max();
    let Some(quota) = quota.or(size) else { return finding };
    let action = if snapshot.has_alarm(&AlarmKind::Nospace) {
        "raise the quota, and run doctor again to disarm the alarm"
    } else {
        "raise the quota"
    };
    let change = Change::larger_quota(quota, size.unwrap_or(quota));
    finding.maintain(snapshot, Title::when(condition, action), change)
}

/// Evidence that live data fills the quota, so reclaiming space again will not help.
enum LiveData {
    /// There is neither history nor free space.
    Unreclaimable,
    /// Describes the size that the last defragmentation left.
    AfterDefrag(String),
}

/// Returns `None` if live data does not fill the quota, or if that is unknown.
fn live_data(snapshot: &ClusterSnapshot) -> Option<LiveData> {
    if reclaimable_space(snapshot).verdict == crate::plan::Verdict::Blocks {
        return Some(LiveData::Unreclaimable);
    }
    snapshot.members.iter().find_map(|member| {
        let (live, quota) = (*member.live_size.last()?, *member.db_quota.last()?);
        let is_full = live as f64 >= QUOTA_HEADROOM_LIMIT * quota as f64;
        let label = member.label();
        is_full.then(|| {
            LiveData::AfterDefrag(format!("{label} at {} of {} MiB", mib(live), mib(quota)))
        })
    })
}

impl LiveData {
    /// Adds advice and remedies. Reclaiming space comes last: it was already tried, and only helps after deleting keys.
    /// `then` is empty, or a next step such as ", then disarm the alarm".
    fn with_advice(&self, snapshot: &ClusterSnapshot, finding: Finding, then: &str) -> Finding {
        let doctor = snapshot.place().doctor();
        let advice = match self {
            Self::Unreclaimable => format!(
                "Live data fills the quota, so compaction and defragmentation will not help. Delete keys or raise the \
                 quota{then}. Deleting frees no space by itself: right after it, run `{doctor}` again for the \
                 command that reclaims the space."
            ),
            Self::AfterDefrag(what) => format!(
                "Live data fills the quota: the last defragmentation left {what}, and repeating it will not \
                 help. Delete keys and then reclaim the space, or raise the quota{then}."
            ),
        };
        let finding = finding.advice(advice).remedy(Remedy::manual("delete unneeded keys"));
        let mut finding = raise_the_quota(snapshot, finding, KEYS_ARE_NEEDED);
        if matches!(self, Self::AfterDefrag(_)) {
            let title = "reclaim space (after deleting keys)";
            finding = finding.remedy(Remedy::by_plan(snapshot, title, Operation::RecoverNospace));
        }
        finding.remedy(see_usage(snapshot))
    }
}

/// No database is close to its quota. Suppressed while a NOSPACE alarm is active, which has its own finding.
pub(super) fn quota(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let mut responding =
        snapshot.members.iter().filter(|member| member.term.known().is_some()).peekable();
    if responding.peek().is_some() && responding.all(MemberSnapshot::has_no_quota) {
        return Verdict::NotApplicable("the quota is disabled".into());
    }
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.db_quota)) {
        return Verdict::NoInput(reason);
    }
    if snapshot.has_alarm(&AlarmKind::Nospace) {
        return Verdict::NotApplicable("the NOSPACE alarm already reports a full database".into());
    }
    let (learners, voting): (Vec<_>, Vec<(&MemberSnapshot, u64, u64)>) = snapshot
        .members
        .iter()
        .filter_map(|member| Some((member, *member.db_size.known()?, *member.db_quota.last()?)))
        .partition(|(member, ..)| member.is_learner);
    let share = |size: u64, quota: u64| size as f64 / quota.max(1) as f64;
    let severity = |share: f64| match share {
        share if share >= limits::QUOTA_CRITICAL => Some(Severity::Critical),
        share if share >= limits::QUOTA_WARNING => Some(Severity::Warning),
        _ => None,
    };
    let findings = [Severity::Critical, Severity::Warning].into_iter().filter_map(|wanted| {
        let alike =
            voting.iter().filter(|(_, size, quota)| severity(share(*size, *quota)) == Some(wanted));
        let alike: Vec<_> = alike.copied().collect();
        let highest_share =
            alike.iter().map(|(_, size, quota)| share(*size, *quota)).reduce(f64::max)?;
        Some(with_key_usage(snapshot, nearly_full(snapshot, wanted, &alike, highest_share * 100.0)))
    });
    let learners = learners.iter().filter_map(|&(learner, size, quota)| {
        Some(full_learner(
            snapshot.place(),
            learner,
            severity(share(size, quota))?,
            share(size, quota),
        ))
    });
    Verdict::Checked(findings.chain(learners).collect())
}

/// A plan cannot shrink a learner's database, and deleting keys would not shrink it either.
fn full_learner(
    place: &Place,
    learner: &MemberSnapshot,
    severity: Severity,
    share: f64,
) -> Finding {
    let (severity, risk) = match runs_quorate(learner) {
        true => (Severity::Info, "it can raise the NOSPACE alarm once it is promoted"),
        false => (severity, "at 100 % it raises the NOSPACE alarm, which stops all writes"),
    };
    let title = format!("learner {} has used {:.0} % of its quota", learner.label(), share * 100.0);
    Finding::new(Rule::Quota, severity, title)
        .about([learner.id])
        .evidence(risk)
        .advice(advice_for_a_learner(place))
        .chart(Measure::DbSize)
}

fn advice_for_a_learner(place: &Place) -> String {
    format!("A running learner cannot be defragmented. Instead, {}.", shrink_a_learner(place))
}

/// Members hold the same data and fill up together, so one finding covers them all. `full` has each member with its
/// database size and quota in bytes. `percent` is the highest quota usage among them.
fn nearly_full(
    snapshot: &ClusterSnapshot,
    severity: Severity,
    full: &[(&MemberSnapshot, u64, u64)],
    percent: f64,
) -> Finding {
    let names: Vec<String> = full.iter().map(|(member, ..)| member.label()).collect();
    let (have, their) = if full.len() > 1 { ("have", "their") } else { ("has", "its") };
    let title = format!("{} {have} used {percent:.0} % of {their} quota", names.join(", "));
    let sizes = full.iter().map(|(member, size, quota)| {
        format!("{} {} of {} MiB", member.label(), mib(*size), mib(*quota))
    });
    let sizes: Vec<String> = sizes.collect();
    let finding = Finding::new(Rule::Quota, severity, title)
        .about(full.iter().map(|(member, ..)| member.id))
        .subject(severity.label())
        .evidence(format!("{}; at 100 % all writes are rejected", sizes.join(", ")))
        .chart(Measure::DbSize)
        .location(Location::Keys { prefix: String::new() });
    let is_mostly_free = |(member, size, _): &(&MemberSnapshot, u64, u64)| {
        let limit = limits::IN_USE_SHARE * *size as f64;
        member.db_in_use.known().is_some_and(|in_use| (*in_use as f64) < limit)
    };
    if full.iter().all(is_mostly_free) {
        let defrag = Operation::Defragment { members: finding.members.clone() };
        return finding
            .advice("Most of that is free space. Defragmenting reclaims it, and keeps the history.")
            .remedy(Remedy::by_plan(snapshot, "defragment one member at a time", defrag));
    }
    if let Some(live) = live_data(snapshot) {
        return live.with_advice(snapshot, finding, "");
    }
    // The sizes do not tell history from live keys, and discarding the history helps only with the former.
    let reclaim = Title::when("it is history", "discard that and reclaim space");
    let finding = finding
        .advice("If history or free pages use the space, reclaim it. If live keys do, delete some first, or raise the quota.")
        .remedy(see_usage(snapshot))
        .remedy(Remedy::by_plan(snapshot, reclaim, Operation::RecoverNospace));
    raise_the_quota(snapshot, finding, KEYS_ARE_NEEDED)
}

/// No database file is mostly free space.
pub(super) fn fragmentation(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.db_in_use)) {
        return Verdict::NoInput(reason);
    }
    let findings = snapshot.members.iter().filter_map(|member| {
        let (size, in_use) = (*member.db_size.known()?, *member.db_in_use.known()?);
        let share = in_use as f64 / size.max(1) as f64;
        if size < limits::FRAGMENTATION_MIN_BYTES || share >= limits::IN_USE_SHARE {
            return None;
        }
        let free = (1.0 - share) * 100.0;
        let title = format!("{free:.0} % of {}'s database is free space", member.label());
        let defrag = Operation::Defragment { members: vec![member.id] };
        let finding = Finding::new(Rule::Fragmentation, Severity::Info, title)
            .about([member.id])
            .evidence(format!("{} of {} MiB in use", mib(in_use), mib(size)));
        if member.is_learner {
            return Some(finding.advice(advice_for_a_learner(snapshot.place())).chart(Measure::DbSize));
        }
        let finding = finding
            .advice("Defragment one member at a time, the leader last. An etcd member blocks requests while it is defragmented.")
            .remedy(Remedy::by_plan(snapshot, "defragment the member", defrag))
            .chart(Measure::DbSize);
        Some(finding)
    });
    Verdict::Checked(findings.collect())
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}
