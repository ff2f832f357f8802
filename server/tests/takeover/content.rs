//! Fills a server with every kind of data, and compares that data between two snapshots.

use std::path::Path;

use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_proto::authpb::{Permission, permission};
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthUserAddRequest, AuthUserGrantRoleRequest, CompactionRequest, LeaseGrantRequest,
    LeaseTimeToLiveRequest, PutRequest, SnapshotRequest,
};

use super::fixture::READY_MAX;
use super::query;
use crate::support::caller::Caller;
use crate::support::requests;

/// A lease with one attached key.
pub const LEASE: i64 = 0x1234_5678;

fn connect(url: &str) -> Caller {
    Caller::over(query::channel(url, READY_MAX))
}

/// Writes keys with varied histories, a compaction, a lease with a key, and users and roles.
pub async fn fill(url: &str) {
    let mut kv = query::kv(url, READY_MAX);
    let mut revision = 0;
    for round in 0..3 {
        for n in 0..20 {
            let put = requests::put(&format!("k{n}"), format!("round {round}").repeat(n + 1));
            let answer = kv.put(put).await.unwrap();
            revision = answer.into_inner().header.unwrap().revision;
        }
        kv.delete_range(requests::delete("k3", "k5")).await.unwrap();
    }
    kv.compact(CompactionRequest { revision: revision - 10, physical: true }).await.unwrap();
    let caller = connect(url);
    caller.lease().lease_grant(LeaseGrantRequest { id: LEASE, ttl: 7200 }).await.unwrap();
    kv.put(PutRequest { lease: LEASE, ..requests::put("leased", "x") }).await.unwrap();
    let mut auth = caller.auth();
    for name in ["root", "part"] {
        let add = AuthRoleAddRequest { name: name.to_owned() };
        auth.role_add(add).await.unwrap();
        let add = AuthUserAddRequest {
            name: name.to_owned(),
            password: "secret".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(add).await.unwrap();
        let (user, role) = (name.to_owned(), name.to_owned());
        auth.user_grant_role(AuthUserGrantRoleRequest { user, role }).await.unwrap();
    }
    let perm = Permission {
        perm_type: permission::Type::Readwrite as i32,
        key: "k".into(),
        range_end: "l".into(),
    };
    let grant = AuthRoleGrantPermissionRequest { name: "part".to_owned(), perm: Some(perm) };
    auth.role_grant_permission(grant).await.unwrap();
}

/// Puts `n` keys that nothing else writes.
pub async fn write_more(url: &str, n: usize) {
    let mut kv = query::kv(url, READY_MAX);
    for n in 0..n {
        kv.put(requests::put(&format!("more/{}", n % 400), n.to_string())).await.unwrap();
    }
}

/// Raises or clears the NOSPACE alarm.
pub async fn alarm(url: &str, action: AlarmAction, member_id: u64) {
    let request =
        AlarmRequest { action: action as i32, member_id, alarm: AlarmType::Nospace as i32 };
    connect(url).maintenance().alarm(request).await.unwrap();
}

/// Members that have raised an alarm.
pub async fn alarms(url: &str) -> Vec<u64> {
    let get = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    let answer = connect(url).maintenance().alarm(get).await.unwrap().into_inner();
    answer.alarms.iter().map(|alarm| alarm.member_id).collect()
}

/// The keys attached to the lease, which must exist.
pub async fn leased_keys(url: &str) -> Vec<String> {
    let ask_for = LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let answer = connect(url).lease().lease_time_to_live(ask_for).await.unwrap().into_inner();
    assert!(answer.ttl > 0 && answer.granted_ttl == 7200, "{answer:?}");
    answer.keys.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect()
}

/// Saves a snapshot from the server.
pub async fn save(url: &str, path: &Path) -> SnapshotFile {
    let mut maintenance = connect(url).maintenance();
    let response = maintenance.snapshot(SnapshotRequest::default()).await.unwrap();
    std::fs::write(path, requests::download(response).await).unwrap();
    let file = SnapshotFile::open(path).unwrap();
    file.verify_digest().unwrap();
    file
}

/// Users, roles, leases and alarms are the same rows, byte for byte.
pub fn same_rows(one: &SnapshotFile, other: &SnapshotFile, context: &str) {
    for bucket in ["alarm", "auth", "authRoles", "authUsers", "lease"] {
        let [a, b] = [one, other].map(|file| rows(&file.database().unwrap(), bucket));
        assert_eq!(a, b, "{context}: {bucket}");
        assert!(!a.is_empty() || bucket == "alarm", "{bucket} is empty");
    }
}

/// The rows of a bucket.
pub fn rows(database: &Database, bucket: &str) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    let found = database.bucket(bucket).unwrap();
    found.map_or_else(Vec::new, |bucket| bucket.rows().unwrap().map(Result::unwrap).collect())
}
