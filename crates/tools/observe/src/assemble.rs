//! Merges the cached responses of all endpoints into one cluster snapshot. Performs no I/O.
//!
//! An endpoint is matched to a member by the ID it reports, or by its URL if it never responded.
//!
//! A member's *row* is its `MemberSnapshot`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::address::{is_same, leads_to};
use super::commits::Commits;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::history::LeaderHistory;
use super::is_loopback;
use super::join::member_snapshot;
use super::observation::{ListedMember, MemberListReply, StatusReply};
use super::value::NO_RESPONSE_YET;
use super::{
    Access, Alarm, ClusterId, ClusterSnapshot, Failure, MemberId, Origin, UnmatchedEndpoint,
    UnmatchedState, Value,
};

/// Cluster-wide context for building each member's row.
pub(super) struct ClusterContext<'a> {
    pub time: PollTime,
    pub leader: Option<MemberId>,
    pub leader_commit_index: Option<u64>,
    pub alarms: &'a Value<Vec<Alarm>>,
    pub listed: &'a [ListedMember],
    pub endpoints: &'a [EndpointCache],
    /// The endpoint chosen to represent each member.
    pub member_endpoints: &'a [(MemberId, &'a EndpointCache)],
    /// Whether the members run on this host, so that a loopback address leads to one of them. True once a member has
    /// responded at a loopback address that it advertises.
    pub members_are_local: bool,
}

/// Chooses one cluster among the endpoints, derives its term, leader and member list, and builds a row for each
/// member. `history` records any leader change.
pub(super) fn assemble(
    endpoints: &[EndpointCache],
    time: PollTime,
    round: u64,
    access: &Access,
    history: &mut LeaderHistory,
) -> ClusterSnapshot {
    let Some(cluster_id) = main_cluster(endpoints, time) else {
        let mut snapshot = ClusterSnapshot::empty();
        (snapshot.at, snapshot.access, snapshot.round) = (time.at, access.clone(), round);
        snapshot.unmatched_endpoints =
            endpoints.iter().filter_map(|e| failing_endpoint(e, time)).collect();
        return snapshot;
    };
    let ours: Vec<_> = endpoints.iter().filter(|e| is_in_cluster(e, cluster_id)).collect();
    let statuses: Vec<Value<&StatusReply>> =
        ours.iter().map(|e| e.status.value(time).map(|(status, _)| status)).collect();

    let (term, leader) = term_and_leader(&statuses);
    let leader_changes = history.note(time.now, &term, &leader);
    let alarms = alarms(&statuses);
    let list = member_list(&ours, time);
    let listed: &[ListedMember] = list.last().map_or(&[], |list| &list.members);
    let chosen = choose_endpoints(listed, endpoints, cluster_id, time);
    let member_endpoints: Vec<_> = chosen.iter().map(|(id, at)| (*id, &endpoints[*at])).collect();
    let context = ClusterContext {
        time,
        leader: leader.known().copied().flatten(),
        leader_commit_index: leader_commit_index(&statuses, &leader),
        alarms: &alarms,
        listed,
        endpoints,
        member_endpoints: &member_endpoints,
        members_are_local: members_are_local(listed, endpoints),
    };
    let endpoint_of = |id: MemberId| chosen.get(&id).map(|&at| &endpoints[at]);
    let members: Vec<_> = listed
        .iter()
        .map(|entry| member_snapshot(entry, endpoint_of(entry.id), &context))
        .collect();
    let leader_endpoint = leader.last().copied().flatten().and_then(endpoint_of);
    let mut snapshot = ClusterSnapshot {
        at: time.at,
        access: access.clone(),
        round,
        cluster_id: newest(&statuses).map(|_| cluster_id),
        revision: highest_of(&statuses, |status| status.revision),
        is_serving: is_serving(&ours, time),
        is_committing: Commits::of(endpoints, cluster_id, time).verdict(),
        puts_per_second: leader_rate(leader_endpoint, time, |e| {
            (!e.metrics.never_succeeded()).then(|| e.puts.per_second())
        }),
        revisions_per_second: leader_rate(leader_endpoint, time, |e| {
            Some(e.revisions.per_second())
        }),
        unmatched_endpoints: unmatched_endpoints(endpoints, &chosen, listed, cluster_id, time),
        has_pending_endpoint: endpoints.iter().any(is_pending),
        dissenting_member_lists: disagreeing_endpoints(&ours, list.last().copied(), time),
        term,
        leader,
        alarms,
        leader_changes,
        members,
        ..ClusterSnapshot::empty()
    };
    snapshot.quorum = list.map(|_| snapshot.presumed_votes());
    snapshot
}

/// The cluster to show if the endpoints lead to several. A cluster that has data is preferred to an empty one, and
/// then one that has a leader. Ties go to the cluster with the most members among the configured endpoints, then to the
/// longest member list, then to the highest revision, and finally to the endpoint that is listed first.
fn main_cluster(all: &[EndpointCache], time: PollTime) -> Option<ClusterId> {
    let endpoints = &Vec::from_iter(all.iter().filter(|e| !is_superseded(e, all, time)));
    let weight = |id: ClusterId| {
        let own = || endpoints.iter().filter(move |endpoint| is_in_cluster(endpoint, id));
        let revision = own().filter_map(|e| Some(e.last_status()?.revision)).max();
        let given = own().filter(|endpoint| endpoint.origin == Origin::Given);
        let given: BTreeSet<_> = given.filter_map(|e| Some(e.last_status()?.member_id)).collect();
        let listed = own().filter_map(|e| Some(e.last_members()?.members.len())).max();
        let has_leader = own().any(|e| e.last_status().is_some_and(|s| s.leader.is_some()));
        // A store that was never written to is at revision 1.
        (revision > Some(1), has_leader, given.len(), listed, revision)
    };
    let mut ids: Vec<ClusterId> = endpoints.iter().copied().filter_map(cluster_of).collect();
    ids.dedup();
    ids.into_iter().min_by_key(|id| Reverse(weight(*id)))
}

/// Whether the endpoint is down, and a former peer has since been recovered as a new cluster. Its last responses are
/// then obsolete. A recovery raises the revision, whereas a peer that has restarted empty has a lower one.
fn is_superseded(endpoint: &EndpointCache, all: &[EndpointCache], time: PollTime) -> bool {
    let old = endpoint.last_status();
    let is_own = |member: &ListedMember| {
        old.map_or_else(|| leads_to(endpoint, member), |old| old.member_id == member.id)
    };
    let is_successor = |other: &EndpointCache| {
        let Some((new, former)) = other.last_status().zip(other.former_members.as_ref()) else {
            return false;
        };
        former.members.iter().any(is_own)
            && new.revision > old.map_or(1, |old| old.revision)
            && old.is_none_or(|old| old.cluster_id != new.cluster_id)
    };
    endpoint.status.failure(time.now).is_some() && all.iter().any(is_successor)
}

fn cluster_of(endpoint: &EndpointCache) -> Option<ClusterId> {
    let by_status = endpoint.last_status().map(|status| status.cluster_id);
    by_status.or(endpoint.last_members().map(|list| list.cluster_id))
}

fn is_in_cluster(endpoint: &EndpointCache, cluster_id: ClusterId) -> bool {
    cluster_of(endpoint) == Some(cluster_id)
}

/// The maximum of a field over all members, preferring fresh responses.
fn highest_of<T: Ord + Copy>(
    statuses: &[Value<&StatusReply>],
    field: impl Fn(&StatusReply) -> T,
) -> Value<T> {
    let fresh = statuses.iter().filter_map(|value| value.known()).map(|status| field(status)).max();
    match fresh {
        Some(highest) => Value::Known(highest),
        None => newest(statuses).map(field),
    }
}

/// The most recent Status response, or the first endpoint's error if there is none.
fn newest<'a>(statuses: &[Value<&'a StatusReply>]) -> Value<&'a StatusReply> {
    let age = |value: &Value<&StatusReply>| match value {
        Value::Known(_) => Some(std::time::Duration::ZERO),
        Value::Stale { age, .. } => Some(*age),
        Value::Unknown(_) => None,
    };
    let newest = statuses.iter().filter(|v| age(v).is_some()).min_by_key(|v| age(v));
    newest.or(statuses.first()).cloned().unwrap_or_else(|| Value::unknown(NO_RESPONSE_YET))
}

/// The highest term, and the leader that most members in that term report.
fn term_and_leader(statuses: &[Value<&StatusReply>]) -> (Value<u64>, Value<Option<MemberId>>) {
    let term = highest_of(statuses, |status| status.term);
    let Some(highest) = term.known() else {
        return (term, newest(statuses).map(|status| status.leader));
    };
    let current = || {
        statuses.iter().filter_map(|value| value.known()).filter(|status| status.term == *highest)
    };
    // A learner has no election timeout, so it names its last leader for ever.
    let has_voter = current().any(|status| !status.is_learner);
    let named: Vec<MemberId> = current()
        .filter(|status| !(has_voter && status.is_learner))
        .filter_map(|status| status.leader)
        .collect();
    let votes = |id: &MemberId| named.iter().filter(|other| *other == id).count();
    let leader = named.iter().max_by_key(|id| votes(id)).copied();
    (term, Value::Known(leader))
}

fn leader_commit_index(
    statuses: &[Value<&StatusReply>],
    leader: &Value<Option<MemberId>>,
) -> Option<u64> {
    let leader = leader.known().copied().flatten();
    let fresh = || statuses.iter().filter_map(|value| value.known());
    fresh()
        .find(|status| Some(status.member_id) == leader)
        .map(|status| status.commit_index)
        .or_else(|| fresh().map(|status| status.commit_index).max())
}

/// The union of the reported alarms. Each member reports the alarms of the whole cluster. A member without a leader
/// may have missed a disarm, so it counts only if no member has a leader.
fn alarms(statuses: &[Value<&StatusReply>]) -> Value<Vec<Alarm>> {
    let fresh: Vec<_> = statuses.iter().filter_map(|value| value.known()).collect();
    if fresh.is_empty() {
        return newest(statuses).map(|status| status.alarms.clone());
    }
    if fresh.iter().all(|status| status.lacks_alarms) {
        return Value::unknown("the members did not list their alarms");
    }
    let mut all: Vec<Alarm> = Vec::new();
    let has_leader = fresh.iter().any(|status| status.leader.is_some());
    let current = fresh.iter().filter(|status| status.leader.is_some() == has_leader);
    for alarm in current.flat_map(|status| &status.alarms) {
        if !all.contains(alarm) {
            all.push(alarm.clone());
        }
    }
    all.sort_by(|a, b| (a.member, a.kind.label()).cmp(&(b.member, b.kind.label())));
    Value::Known(all)
}

/// The member list of the member with the highest applied index, preferring fresh lists.
fn member_list<'a>(ours: &[&'a EndpointCache], time: PollTime) -> Value<&'a MemberListReply> {
    let applied = |e: &EndpointCache| e.last_status().and_then(|status| status.applied_index);
    let mut known: Vec<_> = ours.iter().filter(|e| e.last_members().is_some()).collect();
    known.sort_by_key(|e| (e.members.value(time).is_stale(), Reverse(applied(e))));
    match known.first().or(ours.first().as_ref()) {
        Some(endpoint) => endpoint.members.value(time),
        None => Value::unknown(NO_RESPONSE_YET),
    }
}

/// Endpoints whose fresh member list differs from the chosen one in members, roles or URLs.
fn disagreeing_endpoints(
    ours: &[&EndpointCache],
    shown: Option<&MemberListReply>,
    time: PollTime,
) -> Vec<String> {
    ours.iter()
        .filter(|e| {
            let list = e.members.value(time);
            matches!((list.known(), shown), (Some(list), Some(shown)) if *list != shown)
        })
        .map(|e| e.endpoint.clone())
        .collect()
}

fn is_serving(ours: &[&EndpointCache], time: PollTime) -> Value<bool> {
    let reads: Vec<_> = ours.iter().map(|e| e.read.value(time)).collect();
    if reads.iter().any(|read| read.known().is_some()) {
        return Value::Known(true);
    }
    // An auth failure or a learner's rejection says nothing about quorum.
    let is_voter = |e: &EndpointCache| e.last_status().is_none_or(|status| !status.is_learner);
    let failures = ours.iter().filter(|e| is_voter(e)).filter_map(|e| e.read.failure(time.now));
    let mut reason = None;
    for (error, _) in failures {
        if !error.is_denial() {
            return Value::Known(false);
        }
        reason = Some(error.reason.clone());
    }
    Value::Unknown(reason.unwrap_or_else(|| "no linearizable read attempted yet".into()))
}

fn leader_rate(
    leader_endpoint: Option<&EndpointCache>,
    time: PollTime,
    per_second: impl Fn(&EndpointCache) -> Option<Result<f64, String>>,
) -> Value<f64> {
    let Some(endpoint) = leader_endpoint else {
        return Value::unknown("leader unknown");
    };
    if endpoint.status.value(time).known().is_none() {
        return Value::unknown("leader not responding");
    }
    match per_second(endpoint) {
        Some(Ok(rate)) => Value::Known(rate),
        Some(Err(reason)) => Value::unknown(reason),
        None => Value::unknown("cannot read the leader's metrics"),
    }
}

/// Picks the endpoint that represents each member, as an index into `endpoints`. An endpoint is matched by the ID it
/// reported, or by its URL if it never responded. A fresh response is preferred to a stale one.
fn choose_endpoints(
    listed: &[ListedMember],
    endpoints: &[EndpointCache],
    cluster_id: ClusterId,
    time: PollTime,
) -> BTreeMap<MemberId, usize> {
    let rank = |endpoint: &EndpointCache, member: &ListedMember| match endpoint.last_status() {
        Some(status) if status.cluster_id != cluster_id || status.member_id != member.id => None,
        Some(_) if endpoint.status.value(time).known().is_some() => Some(0),
        Some(_) => Some(1),
        None => (leads_to(endpoint, member) && !endpoint.is_speculative()).then_some(2),
    };
    listed
        .iter()
        .filter_map(|member| {
            let ranked = endpoints.iter().enumerate();
            let ranked = ranked.filter_map(|(at, endpoint)| Some((rank(endpoint, member)?, at)));
            ranked.min().map(|(_, at)| (member.id, at))
        })
        .collect()
}

/// Whether the members run on this host. They do if one of them responds at a loopback address that it advertises.
fn members_are_local(listed: &[ListedMember], endpoints: &[EndpointCache]) -> bool {
    endpoints.iter().any(|endpoint| {
        let answered = endpoint.last_status().map(|status| status.member_id);
        let member = listed.iter().find(|member| Some(member.id) == answered);
        is_loopback(&endpoint.endpoint)
            && member.is_some_and(|member| {
                member.client_urls.iter().any(|url| is_same(url, &endpoint.endpoint))
            })
    })
}

/// The endpoints that lead to no listed member: they fail, belong to another cluster, or report an unlisted member ID.
fn unmatched_endpoints(
    endpoints: &[EndpointCache],
    chosen: &BTreeMap<MemberId, usize>,
    listed: &[ListedMember],
    cluster_id: ClusterId,
    time: PollTime,
) -> Vec<UnmatchedEndpoint> {
    let unused =
        endpoints.iter().enumerate().filter(|(at, _)| !chosen.values().any(|used| used == at));
    unused
        .filter_map(|(_, endpoint)| match endpoint.last_status() {
            _ if endpoint.pinned_to.is_some() || is_superseded(endpoint, endpoints, time) => None,
            None if listed.iter().any(|member| leads_to(endpoint, member)) => None,
            None => failing_endpoint(endpoint, time),
            Some(status) if status.cluster_id != cluster_id => Some(UnmatchedEndpoint {
                endpoint: endpoint.endpoint.clone(),
                state: UnmatchedState::OtherCluster { cluster_id: status.cluster_id },
                failure: None,
            }),
            // A second URL of a member that already has a row.
            Some(status) if listed.iter().any(|member| member.id == status.member_id) => None,
            Some(_) if listed.is_empty() => None,
            Some(status) => Some(UnmatchedEndpoint {
                endpoint: endpoint.endpoint.clone(),
                state: UnmatchedState::NotListed {
                    member_id: status.member_id,
                    is_serving: endpoint.read.value(time).known().is_some(),
                },
                failure: None,
            }),
        })
        .collect()
}

fn is_pending(endpoint: &EndpointCache) -> bool {
    endpoint.origin == Origin::Given
        && endpoint.pinned_to.is_none()
        && !endpoint.status.was_polled()
}

/// Describes an endpoint whose Status probe fails. `None` if it does not fail.
fn failing_endpoint(endpoint: &EndpointCache, time: PollTime) -> Option<UnmatchedEndpoint> {
    let (error, _) = endpoint.status.failure(time.now)?;
    let reason = error.reason.clone();
    let state = match error.failure {
        Failure::Refused(refusal) => UnmatchedState::Refused { reason, refusal },
        Failure::ConnectionRefused | Failure::NoAnswer | Failure::NoConnection => {
            UnmatchedState::Silent { reason }
        }
    };
    Some(UnmatchedEndpoint {
        endpoint: endpoint.endpoint.clone(),
        state,
        failure: Some(error.failure),
    })
}
