//! Permission checks, as in `etcd:server/etcdserver/apply/auth.go` and `auth/store.go`. etcd checks
//! at apply time, so the log contains denied requests, which must change nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use quorate_proto::authpb::{self, permission::Type};
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestHeader, TxnRequest,
};

use super::state::State;
use super::txn::Rejection;

pub(super) const ROOT: &str = "root";

/// The current users and roles.
#[derive(Debug, Default)]
pub(super) struct Auth {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
    pub(super) users: BTreeMap<Bytes, authpb::User>,
    pub(super) roles: BTreeMap<Bytes, authpb::Role>,
}

/// A permission that an entry requires.
struct RequiredAccess {
    key: Bytes,
    range_end: Bytes,
    is_write: bool,
}

impl Auth {
    /// Loads a row of bucket `authUsers`. Returns false if it is malformed.
    #[must_use]
    pub(super) fn add_user(&mut self, name: Bytes, value: Bytes) -> bool {
        let user = authpb::User::decode(value);
        user.map(|user| self.users.insert(name, user)).is_ok()
    }

    /// Loads a row of bucket `authRoles`. Returns false if it is malformed.
    #[must_use]
    pub(super) fn add_role(&mut self, name: Bytes, value: Bytes) -> bool {
        let role = authpb::Role::decode(value);
        role.map(|role| self.roles.insert(name, role)).is_ok()
    }

    fn is_permitted(&self, roles: &[String], need: &RequiredAccess) -> bool {
        let roles = roles.iter().filter_map(|role| self.roles.get(role.as_bytes()));
        let permissions = roles.flat_map(|role| &role.key_permission);
        let fitting = permissions.filter(|permission| match permission.perm_type() {
            Type::Readwrite => true,
            Type::Read => !need.is_write,
            Type::Write => need.is_write,
        });
        let mut granted: Vec<Interval> =
            fitting.map(|p| Interval::new(&p.key, &p.range_end)).collect();
        granted.sort();
        let mut wanted = Interval::new(&need.key, &need.range_end);
        // A reversed range contains no key, so only its start key is checked.
        if wanted.end.as_ref().is_some_and(|end| *end <= wanted.start) {
            wanted = Interval::new(&need.key, &[]);
        }
        // Adjacent grants combine to cover a range.
        let mut covered_up_to = wanted.start.clone();
        for interval in granted {
            if interval.start > covered_up_to {
                break;
            }
            match (&interval.end, &wanted.end) {
                (None, _) => return true,
                (Some(end), _) if *end > covered_up_to => covered_up_to = end.clone(),
                _ => {}
            }
            if wanted.end.as_ref().is_some_and(|end| covered_up_to >= *end) {
                return true;
            }
        }
        false
    }
}

/// The range `[start, end)`, which is unbounded if `end` is `None`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Interval {
    fn new(key: &[u8], range_end: &[u8]) -> Interval {
        let end = match range_end {
            [] => Some([key, &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        };
        Interval { start: key.to_vec(), end }
    }
}

/// The error with which etcd would deny the request, if any.
pub(super) fn check(state: &State<'_>, request: &InternalRaftRequest) -> Option<Rejection> {
    let auth = &state.auth;
    if !auth.is_enabled {
        return None;
    }
    // Root may revoke any lease, even with an outdated auth revision.
    if request.lease_revoke.is_some() && check_admin(state, request).is_none() {
        return None;
    }
    let needs = required_access(state, request);
    // A request that needs no key permission is allowed even without a user. For example,
    // compactions are authorized before they are proposed, and the server proposes some itself.
    if needs.is_empty() {
        return None;
    }
    let nobody = RequestHeader::default();
    let header = request.header.as_ref().unwrap_or(&nobody);
    if header.auth_revision == 0 {
        return Some("user name is empty");
    }
    if header.auth_revision < auth.revision {
        return Some("revision of auth store is old");
    }
    let Some(authpb::User { roles, .. }) = auth.users.get(header.username.as_bytes()) else {
        return Some("permission denied");
    };
    if roles.iter().any(|role| role == ROOT) {
        return None;
    }
    let is_allowed = needs.iter().all(|need| auth.is_permitted(roles, need));
    (!is_allowed).then_some("permission denied")
}

/// Like [`check`], for requests that require root, such as user and role changes.
pub(super) fn check_admin(state: &State<'_>, request: &InternalRaftRequest) -> Option<Rejection> {
    if !state.auth.is_enabled {
        return None;
    }
    let name = request.header.as_ref().map_or("", |header| &header.username);
    if name.is_empty() {
        return Some("user name is empty");
    }
    let user = state.auth.users.get(name.as_bytes());
    let is_root = user.is_some_and(|user| user.roles.iter().any(|role| role == ROOT));
    (!is_root).then_some("permission denied")
}

fn required_access(state: &State<'_>, request: &InternalRaftRequest) -> Vec<RequiredAccess> {
    let (mut needs, mut leases) = (Vec::new(), BTreeSet::new());
    if let Some(put) = &request.put {
        add_put_needs(put, &mut needs, &mut leases);
    }
    if let Some(delete) = &request.delete_range {
        add_delete_needs(delete, &mut needs);
    }
    if let Some(txn) = &request.txn {
        add_txn_needs(txn, &mut needs, &mut leases);
    }
    if let Some(revoke) = &request.lease_revoke {
        leases.insert(revoke.id);
    }
    add_lease_needs(state, leases, &mut needs);
    needs
}

fn add_put_needs(put: &PutRequest, needs: &mut Vec<RequiredAccess>, leases: &mut BTreeSet<i64>) {
    leases.insert(put.lease);
    let need =
        |is_write| RequiredAccess { key: put.key.clone(), range_end: Bytes::new(), is_write };
    needs.push(need(true));
    if put.prev_kv {
        needs.push(need(false));
    }
}

fn add_delete_needs(delete: &DeleteRangeRequest, needs: &mut Vec<RequiredAccess>) {
    let (key, range_end) = (&delete.key, &delete.range_end);
    let need =
        |is_write| RequiredAccess { key: key.clone(), range_end: range_end.clone(), is_write };
    needs.push(need(true));
    if delete.prev_kv {
        needs.push(need(false));
    }
}

/// Using or revoking a lease requires write permission on all its keys.
fn add_lease_needs(state: &State<'_>, mut leases: BTreeSet<i64>, needs: &mut Vec<RequiredAccess>) {
    leases.remove(&0);
    if leases.is_empty() {
        return;
    }
    let attached = state.live.iter().filter(|(_, live)| leases.contains(&live.lease));
    needs.extend(attached.map(|(key, _)| RequiredAccess {
        key: key.clone(),
        range_end: Bytes::new(),
        is_write: true,
    }));
}

/// Requires the permissions of both branches, whichever runs.
fn add_txn_needs(txn: &TxnRequest, needs: &mut Vec<RequiredAccess>, leases: &mut BTreeSet<i64>) {
    for compare in &txn.compare {
        let (key, range_end) = (compare.key.clone(), compare.range_end.clone());
        needs.push(RequiredAccess { key, range_end, is_write: false });
    }
    for operation in txn.success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) => add_put_needs(put, needs, leases),
            Some(Request::RequestDeleteRange(delete)) => add_delete_needs(delete, needs),
            Some(Request::RequestTxn(inner)) => add_txn_needs(inner, needs, leases),
            Some(Request::RequestRange(range)) => {
                let (key, range_end) = (range.key.clone(), range.range_end.clone());
                needs.push(RequiredAccess { key, range_end, is_write: false });
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Grants of several roles combine, but do not cover a gap between them.
    #[test]
    fn neighbouring_grants_add_up() {
        let permission = |kind: Type, key: &'static str, end: &'static str| authpb::Permission {
            perm_type: kind as i32,
            key: Bytes::from_static(key.as_bytes()),
            range_end: Bytes::from_static(end.as_bytes()),
        };
        let role = |permissions: Vec<authpb::Permission>| {
            let role = authpb::Role { key_permission: permissions, ..Default::default() };
            Bytes::from(role.encode_to_vec())
        };
        let mut auth = Auth::default();
        let r1 = vec![permission(Type::Write, "a", "c"), permission(Type::Readwrite, "x", "\0")];
        assert!(auth.add_role(Bytes::from_static(b"r1"), role(r1)));
        let r2 = vec![permission(Type::Readwrite, "c", "e"), permission(Type::Read, "k", "")];
        assert!(auth.add_role(Bytes::from_static(b"r2"), role(r2)));
        let roles = ["r1".to_owned(), "r2".to_owned(), "gone".to_owned()];
        let is_permitted = |is_write, key: &'static str, end: &'static str| {
            let (key, range_end) =
                (Bytes::from_static(key.as_bytes()), Bytes::from_static(end.as_bytes()));
            auth.is_permitted(&roles, &RequiredAccess { key, range_end, is_write })
        };
        assert!(is_permitted(true, "a", "e"));
        assert!(is_permitted(true, "d", ""));
        assert!(!is_permitted(true, "a", "e\0"));
        assert!(!is_permitted(false, "b", "d"));
        assert!(
            is_permitted(false, "k", "")
                && !is_permitted(true, "k", "")
                && !is_permitted(false, "k", "l")
        );
        assert!(
            is_permitted(true, "y", "\0")
                && is_permitted(false, "x", "zz")
                && !is_permitted(false, "w", "\0")
        );
    }
}
