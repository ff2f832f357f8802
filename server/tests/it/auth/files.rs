//! Restores etcd's snapshot into Quorate and the reverse. Authentication must work, and the auth rows must be equal.

use super::pair::{ANONYMOUS, Pair, add_user, add_user_without_password, auth, grant};
use crate::support::requests::download;
use crate::support::servers::restore;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::{Enable, GrantRole, RoleAdd, Status};
use prost::Message;
use quorate_etcd_files::bbolt::Database;
use quorate_proto::authpb;
use quorate_proto::authpb::permission::Type::{Read, Readwrite, Write};
use quorate_proto::etcdserverpb as pb;
use std::path::{Path, PathBuf};
use std::process::Command;
use testbed::{Member, Version, programs, reference};

async fn save(wire: &Caller, file: &Path) {
    let request = wire.request(pb::SnapshotRequest {});
    let response = wire.maintenance().snapshot(request).await.unwrap();
    std::fs::write(file, download(response).await).unwrap();
}

/// Starts a server on the restored snapshot.
fn restored(mut tool: Command, server: &Path, dir: &Path, file: &Path) -> Member {
    let member = Member::new(server, dir, "m").with_data_dir(&dir.join("restored"));
    restore(&mut tool, file, &member);
    member.single_node().with_flag("bcrypt-cost", 4).started()
}

/// Checks that logins and permissions are as they were saved.
async fn check(restored: &Member) {
    let wire = Caller::to(&restored.client_url).await;
    let status = wire.call(Call::Auth(Status)).await;
    assert!(status.contains("enabled: true, auth_revision: 13"), "{status}");
    assert!(wire.login("u", "wrong").await.is_err());
    let user = wire.as_user("u", "pw").await;
    for (call, is_allowed) in [
        (Call::put("a", ""), true),
        (Call::get("b"), false),
        (Call::get("k"), true),
        (Call::put("k", ""), false),
        (Call::put("z", ""), true),
    ] {
        let answer = user.call(call.clone()).await;
        assert_eq!(answer.contains("header"), is_allowed, "{call:?}: {answer}");
    }
    let root = wire.as_user("root", "rootpw").await;
    assert!(root.call(add_user("late", "pw")).await.contains("header"));
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

fn rows(file: &Path, bucket: &str) -> Rows {
    let database = Database::open(file).unwrap();
    let bucket = database.bucket(bucket).unwrap().unwrap();
    let row = |row: Result<(bytes::Bytes, bytes::Bytes), _>| {
        let (key, value) = row.ok().unwrap();
        (key.to_vec(), value.to_vec())
    };
    bucket.rows().unwrap().map(row).collect()
}

/// Salts differ, so only the format and length of password hashes are compared.
fn without_hashes(rows: Rows) -> Rows {
    let blank = |(key, value): (Vec<u8>, Vec<u8>)| {
        let mut user = authpb::User::decode(value.as_slice()).unwrap();
        assert_eq!(user.encode_to_vec(), value, "row of {key:?} is not in our encoding");
        assert!(user.password.is_empty() || user.password.starts_with(b"$2a$04$"));
        user.password = vec![b'x'; user.password.len()].into();
        (key, user.encode_to_vec())
    };
    rows.into_iter().map(blank).collect()
}

/// The same history produces the same rows, and each server runs from the other's snapshot.
#[tokio::test]
async fn snapshots_keep_users_both_ways() {
    let mut pair = Pair::start(&[]).await;
    let calls =
        [add_user("root", "rootpw"), add_user("u", "pw"), add_user_without_password("cert")];
    pair.send_as(ANONYMOUS, calls).await;
    let steps = vec![RoleAdd("r"), RoleAdd("w"), GrantRole("root", "root")];
    pair.send_all(auth(ANONYMOUS, steps)).await;
    let calls = [
        grant("r", Read, "k", ""),
        grant("w", Readwrite, "a", "b"),
        grant("w", Write, "z", "\0"),
        grant("r", Read, "c", "d"),
    ];
    pair.send_as(ANONYMOUS, calls).await;
    let steps = vec![GrantRole("u", "w"), GrantRole("u", "r"), Enable, Status];
    pair.send_all(auth(ANONYMOUS, steps)).await;
    pair.login("root", "rootpw").await;
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| -> PathBuf { dir.path().join(name) };
    let (ours, theirs) = pair.caller("root");
    save(&ours, &file("ours.db")).await;
    save(&theirs, &file("theirs.db")).await;
    for bucket in ["auth", "authRoles"] {
        assert_eq!(rows(&file("ours.db"), bucket), rows(&file("theirs.db"), bucket), "{bucket}");
    }
    let users = |name: &str| without_hashes(rows(&file(name), "authUsers"));
    assert_eq!(users("ours.db"), users("theirs.db"));

    let quorate = programs::server();
    let mut tool = Command::new(quorate);
    tool.arg("restore");
    std::fs::create_dir_all(file("here")).unwrap();
    check(&restored(tool, quorate, &file("here"), &file("theirs.db"))).await;
    let mut tool = Command::new(reference(Version::V3_7_4, "etcdutl"));
    tool.args(["snapshot", "restore"]);
    std::fs::create_dir_all(file("there")).unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    check(&restored(tool, &etcd, &file("there"), &file("ours.db"))).await;
    pair.finish(14);
}
