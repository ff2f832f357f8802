//! `rejoin` on a working cluster: its quota, and a start on the wrong host.

use anyhow::{Result, ensure};
use testbed::hosts::Layout;

use crate::maintenance::servers::V3_5;
use crate::maintenance::site::Site;

const WIPE: &str = "systemctl stop etcd; rm -r /var/lib/etcd/member";

/// etcd 3.5 reports its quota only in the metrics.
#[test]
#[ignore = "long"]
fn a_host_with_the_original_settings_gets_the_clusters_quota() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_5, 3)?;
    let host = &site.lab.hosts[2];
    host.run("cp /etc/systemd/system/etcd.service original")?;
    site.succeeds(0, "set quota-backend-bytes=8GiB --yes")?;
    host.run(WIPE)?;
    host.run("cp original /etc/systemd/system/etcd.service; systemctl daemon-reload")?;
    site.succeeds(2, "rejoin --yes")?;
    site.check_quota(8 << 30)
}

#[test]
#[ignore = "long"]
fn a_member_that_replays_a_full_database_leaves_no_alarm() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_5, 3)?;
    site.succeeds(0, "set quota-backend-bytes=64MiB --yes")?;
    let fill = "head -c 750000 /dev/urandom | base64 -w0 > value
        for _ in $(seq 100); do quorate ctl put large < value || break; done";
    site.lab.hosts[0].run(fill)?;
    ensure!(site.etcdctl("alarm list")?.contains("NOSPACE"));
    site.succeeds(0, "ctl alarm disarm --reclaim --guarded")?;
    // The new member replays these while it is full.
    site.lab.hosts[0].run("for _ in $(seq 6); do quorate ctl put large < value; done")?;

    site.lab.hosts[2].run(WIPE)?;
    site.exits(2, "rejoin --yes", 0, "catching up had filled its quota")?;
    site.etcdctl("put after value")?;
    site.wait_until_healthy()?;
    assert_eq!(site.etcdctl("alarm list")?.trim(), "");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_working_member_is_not_to_be_stopped_while_another_is_down() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_5, 3)?;
    site.exits(2, "rejoin --yes", 0, "To replace its data, stop it first")?;
    site.make_leader(0)?;
    site.lab.hosts[1].run("systemctl stop etcd")?;
    let printed =
        site.exits(2, "rejoin --yes", 0, "Keep it running, because node2 was not seen to serve")?;
    ensure!(!printed.text().contains("stop it"), "{}", printed.text());
    Ok(())
}
