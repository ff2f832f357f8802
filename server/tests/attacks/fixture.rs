//! The fixture for security tests: a cluster of Quorate or etcd, and clients with and without a token.

use crate::common::requests::{always, b, put, range};
use quorate_proto::authpb::{Permission, permission::Type};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::auth_client::AuthClient;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::watch_client::WatchClient;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testbed::{Cluster, Version, reference};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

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
        Caller { channel, token: None }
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
        (anonymous.login("root").await, anonymous.login("alice").await)
    }
}

/// A connection with an optional token.
#[derive(Clone)]
pub struct Caller {
    pub channel: Channel,
    pub token: Option<String>,
}

impl Caller {
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(TIMEOUT);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        request
    }

    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }

    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone())
    }

    pub async fn add_user(&self, name: &str) {
        let (name, password) = (name.to_owned(), name.to_owned());
        let request = pb::AuthUserAddRequest { name, password, ..Default::default() };
        self.auth().user_add(self.request(request)).await.unwrap();
    }

    pub async fn grant_role(&self, user: &str, role: &str) {
        let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        self.auth().user_grant_role(self.request(request)).await.unwrap();
    }

    /// The same connection, logged in as `name`.
    pub async fn login(&self, name: &str) -> Caller {
        let request = pb::AuthenticateRequest { name: name.into(), password: name.into() };
        let token = self.auth().authenticate(request).await.unwrap().into_inner().token;
        Caller { channel: self.channel.clone(), token: Some(token) }
    }

    pub async fn put(&self, key: &str, value: &str) -> Result<(), Status> {
        self.kv().put(self.request(put(key, value))).await.map(drop)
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
