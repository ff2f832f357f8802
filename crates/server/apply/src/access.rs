//! Permission checks for requests (`etcd:server/etcdserver/apply/auth.go`). They run when an entry is applied, so a
//! permission that one entry revokes is already missing for the next entry. Reads use the same checks when they are
//! served.

use super::State;
use bytes::Bytes;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest,
};
use quorate_state::auth::{Access, AuthView, Caller};
use quorate_state::lease::Lessor;
use std::collections::HashSet;

type Checked = Result<(), EtcdError>;

/// Checks one caller's requests against one auth view.
pub struct Authorizer<'a> {
    pub view: &'a AuthView,
    /// Provides the keys attached to each lease.
    pub lessor: &'a Lessor,
    pub caller: &'a Caller,
}

impl Authorizer<'_> {
    /// Checks every comparison and every operation of both branches, regardless of which branch will run.
    ///
    /// # Errors
    /// A permission is missing; see [`AuthView::check`].
    pub fn txn(&self, request: &TxnRequest) -> Checked {
        self.txn_recursive(request, &mut HashSet::new())
    }

    /// Each lease is checked only once, because a transaction may name it a hundred thousand times.
    fn txn_recursive(&self, request: &TxnRequest, checked_leases: &mut HashSet<i64>) -> Checked {
        for compare in &request.compare {
            self.view.check(self.caller, Access::Read, &compare.key, &compare.range_end)?;
        }
        let mut ops = request.success.iter().chain(&request.failure);
        ops.try_for_each(|op| self.operation(op, checked_leases))
    }

    /// Checks the use of a lease. Attaching a key to it, revoking it and renewing it all require write access to all of
    /// its keys.
    ///
    /// # Errors
    /// A permission is missing; see [`AuthView::check`].
    pub fn lease(&self, id: i64) -> Checked {
        self.lease_keys(id, Access::Write)
    }

    /// Checks `access` to all keys attached to a lease.
    ///
    /// # Errors
    /// A permission is missing; see [`AuthView::check`].
    pub fn lease_keys(&self, id: i64, access: Access) -> Checked {
        if id == 0 || self.view.check_root(self.caller).is_ok() {
            return Ok(());
        }
        self.keys(&self.lessor.keys(id).unwrap_or_default(), access)
    }

    /// Checks individual keys. A root caller passes regardless of its auth revision.
    ///
    /// # Errors
    /// A permission is missing; see [`AuthView::check`].
    pub fn keys(&self, keys: &[Bytes], access: Access) -> Checked {
        if self.view.check_root(self.caller).is_ok() {
            return Ok(());
        }
        keys.iter().try_for_each(|key| self.view.check(self.caller, access, key, &[]))
    }

    fn operation(&self, op: &RequestOp, checked_leases: &mut HashSet<i64>) -> Checked {
        match &op.request {
            Some(Op::RequestRange(range)) => {
                self.view.check(self.caller, Access::Read, &range.key, &range.range_end)
            }
            Some(Op::RequestPut(put)) => self.put(put, checked_leases),
            Some(Op::RequestDeleteRange(delete)) => self.delete_range(delete),
            Some(Op::RequestTxn(txn)) => self.txn_recursive(txn, checked_leases),
            None => Ok(()),
        }
    }

    fn put(&self, request: &PutRequest, checked_leases: &mut HashSet<i64>) -> Checked {
        self.view.check(self.caller, Access::Write, &request.key, &[])?;
        if request.lease != 0 && checked_leases.insert(request.lease) {
            self.lease(request.lease)?;
        }
        if request.prev_kv {
            self.view.check(self.caller, Access::Read, &request.key, &[])?;
        }
        Ok(())
    }

    fn delete_range(&self, request: &DeleteRangeRequest) -> Checked {
        let (key, range_end) = (&request.key, &request.range_end);
        self.view.check(self.caller, Access::Write, key, range_end)?;
        if request.prev_kv {
            self.view.check(self.caller, Access::Read, key, range_end)?;
        }
        Ok(())
    }
}

/// Checks an entry against the caller in its header. Compactions, lease grants, alarms and cluster requests are checked
/// before they are proposed instead, because members also propose them without a user.
pub(super) fn check_entry(state: &State, request: &InternalRaftRequest) -> Checked {
    let view = state.auth.view();
    let caller = caller_of(request);
    let authorizer = Authorizer { view: &view, lessor: &state.lessor, caller: &caller };
    if requires_root(request) {
        view.check_root(&caller)
    } else if let Some(put) = &request.put {
        authorizer.put(put, &mut HashSet::new())
    } else if let Some(txn) = &request.txn {
        authorizer.txn(txn)
    } else if let Some(delete) = &request.delete_range {
        authorizer.delete_range(delete)
    } else if let Some(revoke) = &request.lease_revoke {
        authorizer.lease(revoke.id)
    } else {
        Ok(())
    }
}

fn caller_of(request: &InternalRaftRequest) -> Caller {
    let Some(header) = &request.header else { return Caller::default() };
    Caller { name: header.username.as_str().into(), revision: header.auth_revision }
}

/// Whether only root may make this request. That includes v2 requests, because no role can grant access to v2 keys.
fn requires_root(request: &InternalRaftRequest) -> bool {
    request.v2.is_some()
        || request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
}
