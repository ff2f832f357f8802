//! Applies the v2 API requests of a Quorate member to their dedicated bucket. For etcd's v2 store, see `etcd_v2`.

use quorate_proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use quorate_v2::{Action, Request, action_of};

use super::apply::Applied;
use super::permission;
use super::state::State;
use crate::rows::bucket;

pub(super) fn apply(state: &mut State<'_>, request: &InternalRaftRequest, v2: &Request) -> Applied {
    let frees_space =
        [Action::Delete, Action::CompareAndDelete, Action::Expire].contains(&action_of(v2));
    if let Some(rejection) = permission::check_admin(state, request) {
        return Applied::Refused(rejection);
    }
    if state.has_alarm(AlarmType::Corrupt) {
        return Applied::Refused("corrupt cluster");
    }
    if !frees_space && state.has_alarm(AlarmType::Nospace) {
        return Applied::Refused("mvcc: database space exceeded");
    }
    let mut rows = Vec::new();
    let outcome = state.v2.apply(v2, &mut rows);
    for (key, value) in rows {
        state.change(bucket::V2, &key, value.map(|value| value.to_vec()));
    }
    outcome.map_or_else(|rejection| Applied::Refused(rejection.code.message()), |_| Applied::Done)
}
