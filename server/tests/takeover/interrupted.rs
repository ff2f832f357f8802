//! Migrations of a real etcd directory that are killed, run out of disk space, or find the directory in use.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use testbed::{Version, programs, reference};

use super::single_node::SingleNode;

/// Enough keys for a migration to take a while.
const KEYS: usize = 600;

/// Kills the migration at random times until one completes. The directory stays valid for etcd until then.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_killed_migration_can_be_restarted() {
    let node = SingleNode::new();
    let mut etcd = node.start(&reference(Version::V3_7_4, "etcd"));
    node.put(KEYS).await;
    let state = node.state().await;
    etcd.kill().unwrap();
    let mut killed = 0;
    for delay in (0..40).map(|n| Duration::from_millis(n * n)) {
        let mut process = node.process(programs::server());
        process.start().unwrap();
        std::thread::sleep(delay);
        process.kill().unwrap();
        killed += usize::from(node.data.join("member.takeover").exists());
        if node.is_migrated() {
            break;
        }
        assert!(node.data.join("member/snap/db").is_file());
    }
    assert!(killed > 0, "no migration was interrupted");
    let _running = node.start(programs::server());
    assert_eq!(node.state().await, state);
    assert!(node.is_migrated() && !node.data.join("member.takeover").exists());
}

/// On a full disk, startup fails with a clear error and etcd still runs on the directory. With space, the migration succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_leaves_etcds_directory_intact() {
    let mut node = SingleNode::new();
    let mount = node.dir.path().join("small");
    fs::create_dir(&mount).unwrap();
    let tmpfs = |options: &str| {
        let mut mounted = Command::new("mount");
        mounted.args(["-t", "tmpfs", "-o", options, "none"]).arg(&mount);
        assert!(mounted.status().unwrap().success(), "this test needs root to mount a tmpfs");
    };
    // etcd creates 64 MB segments and preallocates the next one.
    tmpfs("size=200m");
    let _unmount = Unmount(mount.clone());
    node.data = mount.join("data");
    // etcd 3.5.1 itself can lose the last write when it is killed (etcd issue 13766).
    let program = reference(Version::V3_4_23, "etcd");
    let mut etcd = node.start(&program);
    node.put(400).await;
    let state = node.state().await;
    etcd.kill().unwrap();
    // Leave less space than the migration needs.
    let filler = mount.join("filler");
    let room = rustix::fs::statvfs(&mount).unwrap();
    let room = room.f_bavail * room.f_frsize;
    fs::write(&filler, vec![1; usize::try_from(room).unwrap() - (4 << 20)]).unwrap();
    let mut process = node.process(programs::server());
    process.start().unwrap();
    assert!(!process.wait().unwrap().success());
    let log = fs::read_to_string(&process.log).unwrap();
    assert!(log.contains("which is unchanged") && log.contains("pace"), "{log}");
    fs::remove_file(&process.log).unwrap();
    assert!(!node.is_migrated() && !node.data.join("member.takeover").exists());
    fs::remove_file(&filler).unwrap();

    let mut etcd = node.start(&program);
    assert_eq!(node.state().await, state);
    etcd.kill().unwrap();
    tmpfs("remount,size=600m");
    let _running = node.start(programs::server());
    assert_eq!(node.state().await, state);
}

struct Unmount(PathBuf);

impl Drop for Unmount {
    fn drop(&mut self) {
        Command::new("umount").arg("-l").arg(&self.0).status().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_etcd_keeps_its_directory() {
    let node = SingleNode::new();
    let mut etcd = node.start(&reference(Version::V3_4_23, "etcd"));
    node.put(3).await;
    let mut other = SingleNode::new();
    other.data.clone_from(&node.data);
    let mut process = other.process(programs::server());
    process.start().unwrap();
    assert!(!process.wait().unwrap().success());
    let log = fs::read_to_string(&process.log).unwrap();
    assert!(log.contains("running etcd") && log.contains("Stop it first"), "{log}");
    node.put(3).await;
    assert!(etcd.is_running());
}
