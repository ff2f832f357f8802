//! Sends table-driven gRPC requests to any etcd-compatible server, and renders the responses as comparable text with IDs, terms
//! and addresses masked.

pub use crate::support::caller::Caller;
use crate::support::requests;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::watch_request::RequestUnion;
use std::fmt::Debug;
use std::time::Duration;
use tonic::Status;

/// One request.
#[derive(Clone, Debug)]
pub enum Call {
    Range(pb::RangeRequest),
    RangeStream(pb::RangeRequest),
    Put(pb::PutRequest),
    Delete(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    Grant(pb::LeaseGrantRequest),
    Revoke(pb::LeaseRevokeRequest),
    KeepAlive(i64),
    TimeToLive(pb::LeaseTimeToLiveRequest),
    Leases,
    Alarm(pb::AlarmRequest),
    HashKv(i64),
    MemberAdd(pb::MemberAddRequest),
    MemberRemove(u64),
    MemberUpdate(pb::MemberUpdateRequest),
    MemberPromote(u64),
    MoveLeader(u64),
    Downgrade(pb::DowngradeRequest),
    MemberList(bool),
    Status,
    Hash,
    Defragment,
    /// Checks only that the stream starts, because the contents differ.
    Snapshot,
    Auth(AuthCall),
    /// Requests on one stream, and how many messages to wait for.
    Watch(Vec<pb::WatchRequest>, usize),
}

impl Call {
    /// Reads one key.
    pub fn get(key: &str) -> Call {
        Call::Range(requests::range(key, ""))
    }

    pub fn put(key: &str, value: &str) -> Call {
        Call::Put(requests::put(key, value))
    }
}

/// A call of the Auth service.
#[derive(Clone, Debug)]
pub enum AuthCall {
    Enable,
    Disable,
    Status,
    /// Name and password; the token itself is not compared.
    Login(&'static str, &'static str),
    UserAdd(pb::AuthUserAddRequest),
    UserGet(&'static str),
    UserList,
    UserDelete(&'static str),
    ChangePassword(pb::AuthUserChangePasswordRequest),
    /// User and role.
    GrantRole(&'static str, &'static str),
    /// User and role.
    RevokeRole(&'static str, &'static str),
    RoleAdd(&'static str),
    RoleGet(&'static str),
    RoleList,
    RoleDelete(&'static str),
    Grant(pb::AuthRoleGrantPermissionRequest),
    Revoke(pb::AuthRoleRevokePermissionRequest),
}

/// Timeout for the expected messages of a watch.
const WATCH_TIME: Duration = Duration::from_secs(5);

fn text<T: Debug>(answer: Result<tonic::Response<T>, Status>) -> String {
    match answer {
        Ok(response) => format!("{:?}", response.into_inner()),
        Err(status) => error_text(&status),
    }
}

/// Reports only success or failure, for responses that differ between servers.
fn outcome<T>(answer: Result<tonic::Response<T>, Status>) -> String {
    match answer {
        Ok(_) => "answered".to_owned(),
        Err(status) => error_text(&status),
    }
}

fn error_text(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

impl Caller {
    pub async fn call(&self, call: Call) -> String {
        let mut lease = self.lease();
        let mut cluster = self.cluster();
        let mut maintenance = self.maintenance();
        match call {
            Call::Range(request) => text(self.kv().range(self.request(request)).await),
            Call::RangeStream(request) => self.range_stream(request).await,
            Call::Put(request) => text(self.kv().put(self.request(request)).await),
            Call::Delete(request) => text(self.kv().delete_range(self.request(request)).await),
            Call::Txn(request) => text(self.kv().txn(self.request(request)).await),
            Call::Compact(request) => text(self.kv().compact(self.request(request)).await),
            Call::Grant(request) => text(lease.lease_grant(self.request(request)).await),
            Call::Revoke(request) => text(lease.lease_revoke(self.request(request)).await),
            Call::KeepAlive(id) => self.keep_alive(id).await,
            Call::TimeToLive(request) => {
                let mut answer = lease.lease_time_to_live(self.request(request)).await;
                // etcd lists them in random map order.
                if let Ok(answer) = &mut answer {
                    answer.get_mut().keys.sort_unstable();
                }
                text(answer)
            }
            Call::Leases => text(lease.lease_leases(self.request(pb::LeaseLeasesRequest {})).await),
            Call::Alarm(request) => text(maintenance.alarm(self.request(request)).await),
            Call::HashKv(revision) => {
                text(maintenance.hash_kv(self.request(pb::HashKvRequest { revision })).await)
            }
            Call::MemberAdd(request) => text(cluster.member_add(self.request(request)).await),
            Call::MemberRemove(id) => {
                text(cluster.member_remove(self.request(pb::MemberRemoveRequest { id })).await)
            }
            Call::MemberUpdate(request) => text(cluster.member_update(self.request(request)).await),
            Call::MemberPromote(id) => {
                text(cluster.member_promote(self.request(pb::MemberPromoteRequest { id })).await)
            }
            Call::MoveLeader(target_id) => text(
                maintenance.move_leader(self.request(pb::MoveLeaderRequest { target_id })).await,
            ),
            Call::Downgrade(request) => text(maintenance.downgrade(self.request(request)).await),
            Call::MemberList(linearizable) => {
                let request = self.request(pb::MemberListRequest { linearizable });
                outcome(cluster.member_list(request).await)
            }
            Call::Status => outcome(maintenance.status(self.request(pb::StatusRequest {})).await),
            Call::Hash => outcome(maintenance.hash(self.request(pb::HashRequest {})).await),
            Call::Defragment => {
                text(maintenance.defragment(self.request(pb::DefragmentRequest {})).await)
            }
            Call::Snapshot => self.snapshot().await,
            Call::Auth(call) => self.auth_call(call).await,
            Call::Watch(requests, n) => self.watched(requests, n).await,
        }
    }

    /// Sends a request that must succeed.
    pub async fn ok(&self, call: Call) {
        let answer = self.call(call.clone()).await;
        assert!(answer.contains("header"), "{call:?}: {answer}");
    }

    /// Opens a stream of watches.
    pub async fn watch_stream(
        &self,
        requests: impl tokio_stream::Stream<Item = pb::WatchRequest> + Send + 'static,
    ) -> Result<tonic::Streaming<pb::WatchResponse>, Status> {
        let answer = self.watch().watch(self.request(requests)).await;
        answer.map(tonic::Response::into_inner)
    }

    async fn snapshot(&self) -> String {
        match self.maintenance().snapshot(self.request(pb::SnapshotRequest {})).await {
            Ok(stream) => match stream.into_inner().message().await {
                Ok(_) => "begins".to_owned(),
                Err(status) => error_text(&status),
            },
            Err(status) => error_text(&status),
        }
    }

    async fn auth_call(&self, call: AuthCall) -> String {
        let mut auth = self.auth();
        let own = str::to_owned;
        match call {
            AuthCall::Enable => {
                text(auth.auth_enable(self.request(pb::AuthEnableRequest {})).await)
            }
            AuthCall::Disable => {
                text(auth.auth_disable(self.request(pb::AuthDisableRequest {})).await)
            }
            AuthCall::Status => {
                text(auth.auth_status(self.request(pb::AuthStatusRequest {})).await)
            }
            AuthCall::Login(name, password) => {
                let (name, password) = (own(name), own(password));
                let request = pb::AuthenticateRequest { name, password };
                text(auth.authenticate(self.request(request)).await)
            }
            AuthCall::UserAdd(request) => text(auth.user_add(self.request(request)).await),
            AuthCall::UserGet(name) => {
                text(auth.user_get(self.request(pb::AuthUserGetRequest { name: own(name) })).await)
            }
            AuthCall::UserList => {
                text(auth.user_list(self.request(pb::AuthUserListRequest {})).await)
            }
            AuthCall::UserDelete(name) => {
                let request = pb::AuthUserDeleteRequest { name: own(name) };
                text(auth.user_delete(self.request(request)).await)
            }
            AuthCall::ChangePassword(request) => {
                text(auth.user_change_password(self.request(request)).await)
            }
            AuthCall::GrantRole(user, role) => {
                let request = pb::AuthUserGrantRoleRequest { user: own(user), role: own(role) };
                text(auth.user_grant_role(self.request(request)).await)
            }
            AuthCall::RevokeRole(user, role) => {
                let request = pb::AuthUserRevokeRoleRequest { name: own(user), role: own(role) };
                text(auth.user_revoke_role(self.request(request)).await)
            }
            AuthCall::RoleAdd(name) => {
                text(auth.role_add(self.request(pb::AuthRoleAddRequest { name: own(name) })).await)
            }
            AuthCall::RoleGet(role) => {
                text(auth.role_get(self.request(pb::AuthRoleGetRequest { role: own(role) })).await)
            }
            AuthCall::RoleList => {
                text(auth.role_list(self.request(pb::AuthRoleListRequest {})).await)
            }
            AuthCall::RoleDelete(role) => {
                let request = pb::AuthRoleDeleteRequest { role: own(role) };
                text(auth.role_delete(self.request(request)).await)
            }
            AuthCall::Grant(request) => {
                text(auth.role_grant_permission(self.request(request)).await)
            }
            AuthCall::Revoke(request) => {
                text(auth.role_revoke_permission(self.request(request)).await)
            }
        }
    }

    async fn range_stream(&self, request: pb::RangeRequest) -> String {
        let mut stream = match self.kv().range_stream(self.request(request)).await {
            Ok(stream) => stream.into_inner(),
            Err(status) => return error_text(&status),
        };
        let mut lines = Vec::new();
        loop {
            match stream.message().await {
                Ok(Some(message)) => lines.push(format!("{message:?}")),
                Ok(None) => return lines.join("\n"),
                Err(status) => {
                    lines.push(error_text(&status));
                    return lines.join("\n");
                }
            }
        }
    }

    async fn keep_alive(&self, id: i64) -> String {
        let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id }]);
        match self.lease().lease_keep_alive(self.request(requests)).await {
            Ok(stream) => match stream.into_inner().message().await {
                Ok(message) => format!("{message:?}"),
                Err(status) => error_text(&status),
            },
            Err(status) => error_text(&status),
        }
    }

    /// Collects `n` messages, merging those that a server is free to split.
    async fn watched(&self, requests: Vec<pb::WatchRequest>, n: usize) -> String {
        // etcd handles progress requests on a separate path, so their responses can overtake others.
        let is_progress = |request: &pb::WatchRequest| {
            matches!(request.request_union, Some(RequestUnion::ProgressRequest(_)))
        };
        let first = requests.iter().position(is_progress).unwrap_or(requests.len());
        let (sender, receiver) = tokio::sync::mpsc::channel(requests.len().max(1));
        let mut requests = requests.into_iter();
        for request in requests.by_ref().take(first) {
            sender.try_send(request).unwrap();
        }
        let open = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let mut stream = match self.watch_stream(open).await {
            Ok(stream) => stream,
            Err(status) => return error_text(&status),
        };
        let mut lines = Vec::new();
        for at in 0..n {
            if at == first {
                requests.by_ref().for_each(|request| sender.try_send(request).unwrap());
            }
            match tokio::time::timeout(WATCH_TIME, stream.message()).await {
                Ok(Ok(Some(message))) => lines.push(format!("{message:?}")),
                Ok(Ok(None)) => lines.push("end".to_owned()),
                Ok(Err(status)) => lines.push(error_text(&status)),
                Err(_) => lines.push("nothing more".to_owned()),
            }
        }
        lines.join("\n")
    }
}

/// Masks the fields whose values may differ between servers.
pub fn mask(text: &str) -> String {
    const FIELDS: [&str; 3] = ["cluster_id: ", "member_id: ", "raft_term: "];
    let mut masked = text.to_owned();
    for field in FIELDS {
        let mut out = String::with_capacity(masked.len());
        let mut rest = masked.as_str();
        while let Some(at) = rest.find(field) {
            let (before, after) = rest.split_at(at + field.len());
            out.push_str(before);
            let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
            out.push(if after.starts_with("0,") { '0' } else { 'X' });
            rest = &after[end..];
        }
        out.push_str(rest);
        masked = out;
    }
    masked
}
