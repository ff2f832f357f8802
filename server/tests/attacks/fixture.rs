//! The fixture for security tests: a cluster of Quorate or etcd, and clients with and without a token.

pub use crate::support::caller::Caller;
use crate::support::requests::{always, b, range};
use quorate_proto::authpb::{Permission, permission::Type};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testbed::{Cluster, Version, reference};
use tonic::Status;
use tonic::transport::Endpoint;

/// Timeout for any single step on a loaded host.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// An etcd release that has most of the 2026 vulnerabilities.
pub fn old_etcd() -> PathBuf {
    reference(Version::V3_5_1, "etcd")
}

/// A cluster without TLS.
pub struct Fixture {
    pub cluster: Cluster,
    _dir: tempfile::TempDir,
}

impl Fixture {
    pub fn start(program: &Path, members: usize, extra: &[&str]) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let extra = [&["--bcrypt-cost=4"], extra].concat();
        Fixture { cluster: Cluster::launch(program, dir.path(), members, &extra), _dir: dir }
    }

    /// An anonymous client of a member.
    pub fn anonymous_at(&self, member: usize) -> Caller {
        let url = self.cluster.members[member].client_url.clone();
        let channel = Endpoint::from_shared(url).unwrap().connect_lazy();
        Caller { channel, token: None, timeout: Some(TIMEOUT) }
    }

    pub fn anonymous(&self) -> Caller {
        self.anonymous_at(0)
    }

    /// Enables authentication with users `root` and `alice`, whose passwords are their names. alice gets these permissions, and
    /// root writes `secret`.
    pub async fn with_alice(&self, granted: &[Permission]) -> (Caller, Caller) {
        let anonymous = self.anonymous();
        anonymous.add_user("root").await;
        anonymous.add_user("alice").await;
        anonymous.auth().role_add(pb::AuthRoleAddRequest { name: "r".into() }).await.unwrap();
        for perm in granted {
            let request =
                pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(perm.clone()) };
            anonymous.auth().role_grant_permission(request).await.unwrap();
        }
        anonymous.grant_role("root", "root").await;
        anonymous.grant_role("alice", "r").await;
        anonymous.put("secret", "treasure").await.unwrap();
        anonymous.auth().auth_enable(pb::AuthEnableRequest {}).await.unwrap();
        (anonymous.as_user("root", "root").await, anonymous.as_user("alice", "alice").await)
    }
}

impl Caller {
    pub async fn add_user(&self, name: &str) {
        let (name, password) = (name.to_owned(), name.to_owned());
        let request = pb::AuthUserAddRequest { name, password, ..Default::default() };
        self.auth().user_add(self.request(request)).await.unwrap();
    }

    pub async fn grant_role(&self, user: &str, role: &str) {
        let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        self.auth().user_grant_role(self.request(request)).await.unwrap();
    }

    pub async fn txn(&self, txn: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        self.kv().txn(self.request(txn)).await.map(tonic::Response::into_inner)
    }

    pub async fn get(&self, key: &str) -> Result<pb::RangeResponse, Status> {
        self.kv().range(self.request(range(key, ""))).await.map(tonic::Response::into_inner)
    }
}

/// A permission for `[key, end)`, or for one key if `end` is empty.
pub fn permission(kind: Type, key: &str, end: &str) -> Permission {
    Permission { perm_type: kind as i32, key: b(key), range_end: b(end) }
}

/// Nests a transaction `levels` deep.
pub fn nested(inner: pb::TxnRequest, levels: usize) -> pb::TxnRequest {
    (0..levels).fold(inner, |inner, _| always(vec![Op::RequestTxn(inner)]))
}
