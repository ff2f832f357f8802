//! The traps in a data directory: v2 data, stale members, and layouts that Quorate cannot migrate.

use super::site::{Site, assert_contains, etcd};
use crate::lab::{command, ctl};
use quorate_client::{Config, http_get};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testbed::Version::{V3_4_23, V3_5_1, V3_5_37, V3_6_18};
use testbed::{Printed, output, programs, reference, wait_for};

const BAD_LOG: &str = "detected disallowed v2 WAL";
const BAD_SNAPSHOT: &str = "illegal v2store content";

/// A member that once served the v2 API.
fn with_v2_history(settings: &[&str], commands: &[&[&str]]) -> Site {
    let mut site = Site::start(V3_5_37, 1, &[settings, &["--enable-v2=true"]].concat());
    commands.iter().for_each(|command| site.v2(command));
    site.members[0].remove("--enable-v2");
    site.members[0].restart();
    // The restart is in the log, so a snapshot every two entries has covered all v2 requests.
    site.ctl(&["put", "key", "value"]);
    site
}

#[test]
#[ignore = "long"]
fn v2_data_outlives_the_flag_in_the_log_and_in_the_snapshot() {
    let key: &[&str] = &["set", "/app/config", "1"];
    for (settings, command, evidence, error) in [
        (&[][..], key, "v2 keys in /app; v2 requests in the log: 1", BAD_LOG),
        (&["--snapshot-count=1"], key, "v2 keys in /app", BAD_SNAPSHOT),
        (&["--snapshot-count=1"], &["role", "add", "reader"], "v2 users or roles", BAD_SNAPSHOT),
    ] {
        let mut site = with_v2_history(settings, &[command]);
        let report = site.check("3.6").expect(2, &["v2"]);
        assert_eq!(report.last("evidence"), evidence);
        site.members[0].fails_on(&etcd(V3_6_18), error);
        site.follow(report.last("advice"));
        assert_contains(site.check("3.6").expect(0, &["v2"]).next_step(), "3.6.13");
        site.roll(V3_6_18);
        assert_eq!(site.ctl(&["get", "key"]), "key\nvalue\n");
    }
}

#[test]
fn deleted_and_hidden_v2_keys_do_not_block() {
    let commands: [&[&str]; 3] = [&["set", "/a/b", "1"], &["rm", "-r", "/a"], &["set", "/_h", "1"]];
    let mut site = with_v2_history(&[], &commands);
    let report = site.check("3.6").expect(2, &["v2"]);
    assert!(!report.last("advice").contains("skip-check"), "{}", report.last("advice"));
    site.follow(report.last("advice"));
    assert_eq!(site.check("3.6").expect(0, &["v2"]).last("evidence"), "v2 keys in /_h");
    site.roll(V3_6_18);
}

/// etcd 3.6 ignores the variable, and there are no keys. But with the API on, a health check is a v2 request.
#[test]
#[ignore = "long"]
fn a_health_check_with_the_v2_api_on_reaches_every_log() {
    let mut site = Site::start(V3_5_37, 3, &["ETCD_ENABLE_V2=true"]);
    site.host_root = Some(site.dir.path().join("elsewhere"));
    let remote = site.check("3.6").expect(2, &["v2"]);
    assert_contains(remote.last("evidence"), "served by m1, m2, m3");
    assert_contains(remote.last("advice"), "on a member's host before you turn the API off");
    site.host_root = None;
    let report = site.check("3.6").expect(2, &["v2"]);
    let (url, runtime) = (&site.members[0].client_url, tokio::runtime::Runtime::new().unwrap());
    let config = Config::new([url]);
    wait_for("a health check", || {
        let page = runtime.block_on(http_get(&config, url, "/health", Duration::from_secs(30)))?;
        Ok(page.text().find("true").ok_or_else(|| std::io::Error::other("unhealthy"))?)
    })
    .unwrap();
    let (last, others) = site.members.split_last_mut().unwrap();
    last.rehearse(|member| {
        member.exits_on(&etcd(V3_6_18), BAD_LOG);
        // It may have acknowledged entries that its old data lacks. A restarted leader forgets that.
        others.iter_mut().for_each(|other| other.restart());
    });
    site.follow(report.last("advice"));
    site.check("3.6").expect(0, &[]);
    site.roll(V3_6_18);
}

#[test]
#[ignore = "long"]
fn v2_keys_with_a_ttl_keep_filling_the_log() {
    let mut site = Site::start(V3_5_37, 1, &["--enable-v2=true"]);
    site.v2(&["set", "/lease", "1", "--ttl", "86400"]);
    let report = site.check("3.6").expect(2, &["v2"]);
    assert_contains(report.last("advice"), "have a TTL while the v2 API is on, or wait 23");
    assert_contains(report.last("evidence"), "with a TTL: /lease");
    // The operator skips that step.
    site.follow(report.last("advice"));
    assert_contains(site.check("3.6").expect(2, &["v2"]).last("advice"), "TTL");
    site.members[0].restart();
    site.check_until("3.6", |report| report.0["findings"].to_string().contains("in the log"));
    site.members[0].fails_on(&etcd(V3_6_18), BAD_LOG);

    site.members[0].remove("--v2-deprecation");
    site.members[0].set("--enable-v2=true");
    site.members[0].restart();
    site.v2(&["set", "/dir/lease", "1", "--ttl", "86400"]);
    site.v2(&["rm", "/lease"]);
    site.v2(&["rm", "--recursive", "/dir"]);
    let report = site.check("3.6").expect(2, &["v2"]);
    assert!(!report.last("advice").contains("TTL"), "{}", report.last("advice"));
    site.follow(report.last("advice"));
    site.check("3.6").expect(0, &[]);
    site.roll(V3_6_18);
}

#[test]
#[ignore = "long"]
fn promotions_that_3_5_1_did_not_store_stop_3_6() {
    let mut site = Site::start(V3_5_1, 1, &["--strict-reconfig-check=false"]);
    let endpoint = format!("--endpoints={}", site.members[0].client_url);
    for at in 1..3 {
        site.add(V3_5_1, &["--initial-cluster-state=existing", "--strict-reconfig-check=false"]);
        let (initial, url) = (site.initial_cluster(), site.members[at].peer_url.clone());
        let added = site.ctl(&["member", "add", "new", "--learner", "--peer-urls", &url]);
        let id = added.split_whitespace().nth(1).unwrap();
        site.members[at].set(&initial);
        site.members[at].restart();
        wait_for("the promotion", || {
            output(&mut command(&["ctl", &endpoint, "member", "promote", id]))
        })
        .unwrap();
    }
    let report = site.check("3.6").expect(2, &["version", "members"]);
    assert_contains(report.last("evidence"), "m2 is still a learner; m3 is still a learner");
    site.members[0].fails_on(&etcd(V3_6_18), "too many learner");
    site.roll(V3_5_37);
    // m3 was still on 3.5.1 when m2 restarted, so the patch upgrade alone is not enough.
    let report = site.check("3.6").expect(2, &["members"]);
    site.follow(report.last("advice"));
    site.check("3.6").expect(0, &[]);
    site.roll(V3_6_18);
}

#[test]
#[ignore = "long"]
fn a_member_from_before_a_3_4_restore_returns_in_3_6() {
    let old = Site::start(V3_4_23, 1, &[]);
    let snapshot = old.dir.path().join("snapshot.db").display().to_string();
    old.ctl(&["snapshot", "save", &snapshot]);
    let mut site = Site::plan(V3_4_23, 1, &[]);
    let names = ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"];
    let flags = names.map(|name| format!("{name}={}", site.members[0].value(name).unwrap()));
    let mut restore = Command::new(reference(V3_4_23, "etcdctl"));
    output(restore.args(["snapshot", "restore", &snapshot]).args(flags)).unwrap();
    site.roll(V3_4_23);
    site.roll(V3_5_1);
    let report = site.check("3.6").expect(2, &["version", "members"]);
    assert_contains(report.last("evidence"), "is still a member");
    site.members[0].rehearse(|member| {
        member.restart_on(&etcd(V3_6_18));
        let list = ctl(&["--endpoints", &member.client_url, "member", "list"]);
        assert_contains(&list.stdout, &old.members[0].peer_url);
    });
    site.roll(V3_5_37);
    site.check("3.6").expect(0, &[]);
    site.roll(V3_6_18);
    assert_eq!(site.ctl(&["member", "list"]).lines().count(), 1);
}

#[test]
#[ignore = "long"]
fn quorate_does_not_start_with_v2_keys_and_the_v2_api() {
    let mut site = Site::start(V3_5_37, 1, &["--enable-v2=true"]);
    site.check("quorate").expect(0, &[]);
    site.v2(&["set", "/app", "1"]);
    let report = site.check("quorate").expect(2, &["v2"]);
    site.members[0].fails_on(programs::server(), "contains v2 API keys");
    site.follow(report.last("advice"));
    site.check("quorate").expect(0, &["v2"]);
    site.restart_together(programs::server());
    site.members[0].set("--enable-v2=true");
    site.members[0].restart();
    site.v2(&["set", "/app", "1"]);
}

/// A small disk, which is unmounted on drop.
struct Disk(PathBuf);

impl Disk {
    fn mount(path: &Path) -> Self {
        std::fs::create_dir_all(path).unwrap();
        let mut mount = Command::new("mount");
        output(mount.args(["-t", "tmpfs", "-o", "size=400m", "tmpfs"]).arg(path)).unwrap();
        Self(path.to_owned())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        output(Command::new("umount").arg("--lazy").arg(&self.0)).ok();
    }
}

#[test]
#[ignore = "long"]
fn quorate_needs_to_rename_the_directory_and_room_for_a_copy() {
    let mut site = Site::plan(V3_5_37, 1, &[]);
    let disk = Disk::mount(&site.members[0].data_dir().join("member"));
    site.roll(V3_5_37);
    assert_contains(
        site.check("quorate").expect(2, &["migration"]).last("evidence"),
        "mount point",
    );
    site.members[0].exits_on(programs::server(), "is a mount point");

    let script = "mkdir -p data/member && mv snap wal data/member";
    output(Command::new("sh").args(["-c", script]).current_dir(&disk.0)).unwrap();
    site.members[0].set(&format!("--data-dir={}", disk.0.join("data").display()));
    site.members[0].restart();
    for key in 0..50 {
        let mut put =
            command(&["ctl", "--endpoints", &site.members[0].client_url, "--command-timeout=60s"]);
        Printed::with_input(put.args(["put", &key.to_string()]), &vec![b'x'; 1 << 20]).ok();
    }
    site.check("quorate").expect(0, &[]);
    let script = "fallocate -l $(($(df --output=avail . | tail -1) - 4096))K ballast";
    output(Command::new("sh").args(["-c", script]).current_dir(&disk.0)).unwrap();
    let report = site.check_until("quorate", |_| true);
    assert_contains(report.expect(2, &["health", "migration"]).last("evidence"), " free");
    site.members[0].exits_on(programs::server(), "No space left");
    std::fs::remove_file(disk.0.join("ballast")).unwrap();
    site.restart_together(programs::server());
}
