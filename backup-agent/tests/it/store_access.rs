//! Backups that are hard to reach: owned by root, archived, hidden by delete markers, or pinned in another store.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;

use serde_json::Value;

use crate::support::{Agent, BUCKET, Cluster, FaultyS3Proxy, ProxyFault, StrictS3, temp_dir, text};

const NOBODY: u32 = 65_534;

fn object(backup: &Value, suffix: &str) -> String {
    let field = |name: &str| backup[name].as_str().expect("text");
    format!("{}/{}.{suffix}", field("cluster_id"), field("id"))
}

/// Root can read everything, so a test that runs as root also runs the agent as `nobody`.
#[tokio::test(flavor = "multi_thread")]
async fn files_keep_their_owner_and_unreadable_ones_are_skipped() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let directory = temp_dir();
    let (root, is_root) = (directory.path(), rustix::process::geteuid().is_root());
    if is_root {
        chown(root, Some(NOBODY), Some(NOBODY)).expect("an owner");
    }
    let store = Agent::with_directory(root);
    let try_as_owner = |arguments: &[&str]| {
        let mut command = store.command(arguments);
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.env_remove("TMPDIR").output().expect("the agent starts")
    };
    let as_owner = |arguments: &[&str]| {
        let output = try_as_owner(arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    };
    let manifest = root.join(object(&store.at(&cluster).back_up().await, "manifest.json"));
    let owner = |path: &std::path::Path| {
        fs::metadata(path).map(|metadata| (metadata.uid(), metadata.gid())).ok()
    };
    assert_eq!([owner(&manifest), manifest.parent().and_then(owner)], [owner(root); 2]);
    as_owner(&["backup", "verify", "latest"]);

    let closed = [root.join("lost+found"), root.join("abc123"), manifest];
    for path in &closed {
        let _ = fs::create_dir(path);
        fs::set_permissions(path, PermissionsExt::from_mode(0o000)).expect("closed");
    }
    as_owner(&["backup", "now", "--endpoints", &cluster.endpoints()]);
    let once = ["backup", "run", "--runs", "1", "--schedule", "@every 1s"];
    as_owner(&[&once[..], &["--endpoints", &cluster.endpoints()]].concat());
    let listed = as_owner(&["backup", "list"]);
    assert_eq!(listed.matches("unreadable").count(), 2, "{listed}");
    assert!(listed.contains("abc123") && !listed.contains("lost+found"), "{listed}");
    let data_dir = root.join("restored");
    let restored =
        as_owner(&["backup", "restore", "latest", "--output=json", "--data-dir", text(&data_dir)]);

    // The restored cluster's backups would be the newer ones.
    let restored: Value = serde_json::from_str(&restored).expect("JSON");
    let successor = root.join(restored["cluster_id"].as_str().expect("an ID"));
    fs::create_dir(&successor).expect("created");
    fs::set_permissions(&successor, PermissionsExt::from_mode(0o000)).expect("closed");
    let refused = try_as_owner(&["backup", "fetch", "latest", text(&root.join("latest.db"))]);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(3) && error.contains("may have newer data"), "{error}");
    for path in closed.iter().chain([&successor]) {
        fs::set_permissions(path, PermissionsExt::from_mode(0o700)).expect("opened");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archived_manifest_is_skipped_and_snapshots_are_read_back() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let store = Agent::with_s3_at(&proxy.url, "b");
    let old = object(&store.at(&cluster).back_up().await, "manifest.json");
    let request = format!("GET /{BUCKET}/b/{old}").leak();
    proxy.set(ProxyFault::Refuse(request, 403, "InvalidObjectState"));
    store.at(&cluster).back_up().await;
    let listed = store.backup(&["list"]).await.ok().stdout;
    assert!(listed.contains("unreadable") && listed.contains("InvalidObjectState"), "{listed}");
    store.backup(&["verify", "latest"]).await.ok();

    proxy.set(ProxyFault::RefuseSnapshotReads);
    let take = store.at(&cluster);
    take.backup(&["now"]).await.fails(6);
    take.backup(&["now", "--verify", "head"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn locked_backups_are_found_under_delete_markers() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start_with_lock(true).await;
    let store = Agent::with_s3_at(&server.url, "b");
    let locked = store.with("--object-lock-days", "1").at(&cluster).back_up().await;
    store.at(&cluster).back_up().await;
    let s3 = server.client();
    let objects = s3.list_objects_v2().bucket(BUCKET).send().await.expect("listed");
    for object in objects.contents() {
        s3.delete_object().bucket(BUCKET).set_key(object.key.clone()).send().await.expect("hidden");
    }
    let ids = async || {
        let listed = store.list().await;
        let backups = listed["backups"].as_array().expect("backups");
        Vec::from_iter(backups.iter().map(|backup| backup["id"].clone()))
    };
    assert_eq!(ids().await, [locked["id"].clone()]);
    let target = temp_dir();
    let restore = store.with("--data-dir", text(&target.path().join("data")));
    restore.backup(&["restore", "latest"]).await.ok();
    let new = store.at(&cluster).back_up().await;
    store.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok().prints("0 backups deleted");
    assert_eq!(ids().await, [locked["id"].clone(), new["id"].clone()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pin_in_one_store_applies_to_all_stores() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let directory = temp_dir();
    let (near, far) = (directory.path().join("near"), directory.path().join("far"));
    let both = Agent::with_directory(&near).with("--store", &format!("file://{}", far.display()));
    let (pinned, other) = (both.at(&cluster).back_up().await, both.at(&cluster).back_up().await);
    fs::write(far.join(object(&pinned, "pin")), "{}").expect("pinned");
    let run = both.at(&cluster).with("--schedule", "@every 1s");
    run.backup(&["run", "--runs", "1", "--keep-last", "1"]).await.ok();
    both.backup(&["prune", "--keep-last", "1", "--yes"]).await.ok();
    assert!(!near.join(object(&other, "manifest.json")).exists());

    fs::remove_dir_all(&far).expect("removed");
    fs::write(&far, "").expect("a store that cannot be listed");
    both.backup(&["prune", "--keep-last", "1", "--yes"]).await.fails(6);
    assert!(near.join(object(&pinned, "manifest.json")).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_ca_file_is_a_configuration_error() {
    let directory = temp_dir();
    let pem =
        fs::read_to_string(testbed::Pki::new(directory.path()).expect("a CA").ca()).expect("PEM");
    let (file, server) = (directory.path().join("broken.pem"), StrictS3::start().await);
    let no_certificate = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for content in [&pem[..pem.len() / 2], no_certificate, ""] {
        fs::write(&file, content).expect("written");
        let store = Agent::with_s3_at(&server.url, "b").with("--s3-cacert", text(&file));
        store.backup(&["list"]).await.fails_with(2, "broken.pem");
    }
}
