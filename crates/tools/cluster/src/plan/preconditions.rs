//! The checks repeated on a fresh snapshot right before each step. A plan may be minutes old by its last step.

use std::time::Duration;

use super::{Action, Check, Verdict, checks, members, nospace, promote, space};
use quorate_observe::{AlarmKind, ClusterSnapshot, MemberId, MemberSnapshot, MemberState};

/// The checks for one step. Empty for a step that verifies its own condition.
pub(super) fn step_checks(action: &Action, cluster: &ClusterSnapshot) -> Vec<Check> {
    match action {
        Action::Defragment { target, .. } => vec![
            checks::serving(cluster),
            checks::all_healthy(cluster),
            checks::no_voter_lagging(cluster),
            checks::none_defragmenting(cluster),
            responds(cluster, target.id()),
        ],
        Action::MoveLeader { leader, to } => vec![
            checks::serving(cluster),
            checks::leads(cluster, leader.id()),
            checks::can_lead(cluster, cluster.member(*to)),
        ],
        Action::AddMember { peer_urls, is_learner } => {
            members::add_checks(cluster, peer_urls, *is_learner)
        }
        Action::RemoveMember { id } => members::remove_checks(cluster, *id),
        Action::PromoteMember { id } => {
            let basic = [checks::serving(cluster), checks::is_listed(cluster.member(*id), id)];
            basic.into_iter().chain(promote::fitness(cluster, *id)).collect()
        }
        Action::PromoteAdded { peer_urls } => {
            let member = added_member(cluster, peer_urls);
            let mut all =
                vec![checks::serving(cluster), checks::is_listed(member, "the new member")];
            let learner = member.filter(|member| member.is_learner);
            all.extend(
                learner.into_iter().flat_map(|learner| promote::fitness_of_added(cluster, learner)),
            );
            all
        }
        Action::UpdatePeerUrls { id, .. } => {
            let basic = [checks::serving(cluster), checks::is_listed(cluster.member(*id), id)];
            basic.into_iter().chain(members::stays_a_learner(cluster, *id)).collect()
        }
        Action::Disarm { alarm: AlarmKind::Nospace, .. } => nospace_disarm_checks(cluster),
        Action::Disarm { .. } | Action::DisarmCorrupt => [checks::serving(cluster)]
            .into_iter()
            .chain(space::learners_not_corrupt(cluster))
            .collect(),
        Action::Compact { .. } | Action::VerifyWrite => vec![checks::serving(cluster)],
        Action::WaitForStart { .. }
        | Action::WaitForLog { .. }
        | Action::VerifyBelowQuota
        | Action::CompareContents { .. }
        | Action::SaveSnapshot { .. }
        | Action::SaveKeys { .. }
        | Action::Put { .. }
        | Action::Delete { .. }
        | Action::RestoreKeys { .. }
        | Action::RevokeLease { .. } => Vec::new(),
    }
}

pub(super) fn nospace_disarm_checks(cluster: &ClusterSnapshot) -> Vec<Check> {
    vec![
        checks::serving(cluster),
        nospace::below_quota(cluster),
        nospace::no_blocking_learner(cluster),
    ]
}

/// Why the step must not run now.
pub(super) fn blocking_reason(action: &Action, cluster: &ClusterSnapshot) -> Option<String> {
    let mut checks = step_checks(action, cluster).into_iter();
    checks.find(|check| check.verdict == Verdict::Blocks).map(|check| check.found)
}

/// How long to wait for a failing check to pass. For example, a member that was just defragmented or added needs a
/// moment to catch up.
pub(super) fn retry_timeout(action: &Action) -> Duration {
    match action {
        Action::Defragment { .. } | Action::PromoteAdded { .. } => Duration::from_secs(60),
        // etcd rejects membership changes until all members have been connected for five seconds.
        Action::Disarm { .. }
        | Action::DisarmCorrupt
        | Action::MoveLeader { .. }
        | Action::AddMember { .. }
        | Action::RemoveMember { .. } => Duration::from_secs(15),
        _ => Duration::from_secs(3),
    }
}

/// The member that an earlier step has added, recognised by its peer URLs.
pub(super) fn added_member<'a>(
    cluster: &'a ClusterSnapshot,
    peer_urls: &[String],
) -> Option<&'a MemberSnapshot> {
    let shares_url =
        |member: &&MemberSnapshot| member.peer_urls.iter().any(|url| peer_urls.contains(url));
    cluster.members.iter().find(shares_url)
}

/// Whether a newly added member has started.
pub(super) fn has_started(member: &MemberSnapshot) -> bool {
    member.state != MemberState::NeverStarted && !member.client_urls.is_empty()
}

fn responds(cluster: &ClusterSnapshot, id: MemberId) -> Check {
    let holds = cluster.member(id).is_some_and(|member| member.state.is_reached());
    Check::required("member is responding", holds, "the member is not responding")
}
