//! Clean upgrades, and the traps that show from any host: health, releases and authentication.

use super::site::{Site, assert_contains, etcd};
use crate::lab::{ctl, wait_until_caught_up};
use testbed::Version::{V3_4_23, V3_5_1, V3_5_37, V3_6_18, V3_7_4};
use testbed::programs;

#[test]
#[ignore = "long"]
fn a_clean_cluster_is_ready_for_every_step_and_takes_it() {
    let mut site = Site::start(V3_4_23, 3, &[]);
    site.ctl(&["put", "key", "value"]);
    for (target, version) in [("3.5", V3_5_37), ("3.6", V3_6_18), ("3.7", V3_7_4)] {
        let report = site.check(target).expect(0, &[]);
        assert_eq!(report.0["not_checked"], serde_json::json!([]));
        assert_contains(report.next_step(), "restart each member in turn");
        site.members[0].restart_on(&etcd(version));
        site.check(target).expect(0, &[]);
        site.roll(version);
    }
    assert_eq!(site.text("v3.7", 0), "DONE  every member already runs etcd 3.7\n");
    let text = site.text("Quorate", 0);
    assert!(text.starts_with("READY  the cluster can be") && text.lines().count() == 2, "{text}");
    site.restart_together(programs::server());
    assert_eq!(site.ctl(&["get", "key"]), "key\nvalue\n");
    let back = site.check("3.7").expect(2, &["version"]);
    assert_contains(back.last("advice"), "sudo quorate upgrade PROGRAM");
    assert_contains(back.last("advice"), "--for-etcd 3.7");
}

#[test]
#[ignore = "long"]
fn members_that_are_down_or_elsewhere_prevent_an_all_clear() {
    let mut site = Site::start(V3_5_37, 3, &[]);
    let root = site.dir.path().join("host");
    site.host_root = Some(root.clone());
    let text = site.text("3.6", 3);
    assert!(text.starts_with("UNKNOWN") && text.lines().count() == 3, "{text}");
    assert_contains(&text, "m1, m2, m3, visible only on their hosts");

    let member = &mut site.members[0];
    member.stop();
    let unit = "[Service]\nExecStart=/bin/etcd --name m1 --data-dir /data\n";
    super::set_ups::write(&root, "/etc/systemd/system/etcd.service", unit);
    std::fs::rename(member.data_dir(), root.join("data")).unwrap();
    member.set(&format!("--data-dir={}", root.join("data").display()));
    member.restart();
    let text = site.text("3.6", 0);
    assert!(text.starts_with("READY  m1 can be"), "{text}");
    assert_contains(&text, "Not checked: the flags and data of m2, m3,");
    assert_contains(&text, "Next: Run `sudo quorate upgrade PROGRAM");

    site.members[2].stop();
    site.check_until("3.6", |report| !report.rules().is_empty()).expect(2, &["health"]);
}

#[test]
fn skipping_a_minor_release_crashes_the_other_members() {
    let mut site = Site::start(V3_4_23, 3, &[]);
    assert_contains(site.check("3.6").expect(2, &["version"]).last("advice"), "--upgrade-to 3.5");
    // Without any write, it is the upgraded member that crashes.
    site.ctl(&["put", "key", "value"]);
    wait_until_caught_up(&[site.members[2].client_url.clone()]);
    site.members[2].spawn(&etcd(V3_6_18));
    site.members[0].exits("panic: not implemented");
}

#[test]
#[ignore = "long"]
fn old_patch_releases_and_downgrades_are_refused() {
    let mut site = Site::start(V3_5_1, 1, &[]);
    assert_contains(site.check("3.7").expect(2, &["version"]).last("advice"), "--upgrade-to 3.6");
    assert_contains(site.check("3.6").expect(2, &["version"]).last("advice"), "3.5.32");
    site.roll(V3_5_37);
    site.check("3.6").expect(0, &[]);
    site.roll(V3_6_18);
    assert_contains(site.check("3.5").expect(2, &["version"]).last("title"), "downgrade");
    site.members[0].fails_on(&etcd(V3_5_37), "invalid downgrade");

    site.run_doctor(&["--upgrade-to", "3.6.18"]).assert_exit(3, "3.5, 3.6, 3.7, 3.8 or quorate");
}

#[test]
#[ignore = "long"]
fn authentication_on_3_4_rules_out_a_rolling_upgrade() {
    let mut site = Site::start(V3_4_23, 3, &[]);
    site.ctl(&["user", "add", "root:secret"]);
    site.ctl(&["user", "grant-role", "root", "root"]);
    site.ctl(&["auth", "enable"]);
    let report = site.check("3.5").expect(1, &["auth"]);
    assert_contains(report.next_step(), "stop all members, and start them all on 3.5.32");

    // Adds a user through m1, and logs in at m2.
    let can_log_in = |site: &Site, user: &str| {
        let login = format!("{user}:secret");
        site.ctl(&["--user=root:secret", "user", "add", &login]);
        site.ctl(&["--user=root:secret", "user", "grant-role", user, "root"]);
        let output =
            ctl(&["--endpoints", &site.members[1].client_url, "--user", &login, "get", "a"]);
        assert!(
            output.code == Some(0) || output.stderr.contains("authentication failed"),
            "{output:?}"
        );
        output.code == Some(0)
    };
    site.members[0].restart_on(&etcd(V3_5_37));
    assert!(!can_log_in(&site, "during"));
    site.restart_together(&etcd(V3_5_37));
    assert!(can_log_in(&site, "after"));
}
