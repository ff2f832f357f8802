//! Ranks the members as snapshot sources, as a pure function of the survey.
//!
//! Learners and members with a CORRUPT alarm are excluded. The ranking prefers members that have caught up, then those
//! that have a leader, then followers over the leader, then those with a cold page cache, then the highest revision.
//! A cold member streams a snapshot at full speed, but is slow to hash one.

use super::survey::MemberState;

/// How many applied entries a member may lag behind the most advanced one and still count as caught up. On a busy cluster this is stricter
/// than etcd's 10% rule for promoting learners.
const LAG_ENTRIES_MAX: u64 = 1_000;
/// A gRPC proxy is tried repeatedly, because each attempt may reach another member.
const PROXY_ATTEMPTS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Endpoints to try, best first.
    pub ranked: Vec<MemberState>,
    /// Endpoints that must not be used, with the reason.
    pub excluded: Vec<(String, &'static str)>,
}

/// Ranks members. Ties keep the order of the endpoints. `cold` has member IDs.
pub fn rank(states: &[MemberState], cold: &[u64]) -> Selection {
    let mut selection = Selection::default();
    let most_applied = states.iter().map(|state| state.applied_index).max().unwrap_or(0);
    for state in states {
        match exclusion(state) {
            Some(reason) => selection.excluded.push((state.endpoint.clone(), reason)),
            None if state.is_proxy() => {
                selection.ranked.extend(vec![state.clone(); PROXY_ATTEMPTS])
            }
            None => selection.ranked.push(state.clone()),
        }
    }
    selection.ranked.sort_by_key(|state| {
        let lags = most_applied - state.applied_index > LAG_ENTRIES_MAX;
        // Without a leader, only the revision shows which member has lost least.
        let is_cold = state.has_leader && cold.contains(&state.member_id);
        (lags, !state.has_leader, state.is_leader, !is_cold, std::cmp::Reverse(state.revision))
    });
    selection
}

fn exclusion(state: &MemberState) -> Option<&'static str> {
    if state.is_corrupt {
        return Some("it has a CORRUPT alarm");
    }
    state.is_learner.then_some("it is a learner")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(states: &[MemberState]) -> Vec<String> {
        rank(states, &[]).ranked.into_iter().map(|state| state.endpoint).collect()
    }

    #[test]
    fn ranks_caught_up_followers_then_the_leader_then_cut_off_and_lagging_members() {
        let states = [
            MemberState { is_leader: true, ..MemberState::follower("leader", 50_000, 900) },
            MemberState::follower("lags", 40_000, 700),
            MemberState { has_leader: false, ..MemberState::follower("alone", 50_000, 905) },
            MemberState::follower("older", 49_990, 898),
            MemberState::follower("newer", 49_991, 899),
        ];
        assert_eq!(order(&states), ["newer", "older", "leader", "alone", "lags"]);
        assert_eq!(order(&states[2..3]), ["alone"], "a survivor without quorum can be backed up");
        assert_eq!(rank(&states, &[49_990, 40_000]).ranked[0].endpoint, "older");
    }

    /// Learners and corrupt members are never used, even if no other member is available.
    #[test]
    fn learners_and_corrupt_members_are_excluded() {
        let learner = MemberState { is_learner: true, ..MemberState::follower("learner", 5, 5) };
        let corrupt = MemberState { is_corrupt: true, ..MemberState::follower("corrupt", 5, 5) };
        let selection = rank(&[learner, corrupt], &[]);
        assert!(selection.ranked.is_empty());
        assert_eq!(selection.excluded.len(), 2);
    }
}
