//! What `upgrade` refuses, and how it goes back when the new binary does not start.

use anyhow::{Result, ensure};
use testbed::hosts::Layout;

use super::servers::{Server, V3_5, V3_6, V3_7};
use super::site::{FAILED, INVALID, REFUSED, Site};
use super::writer::Writer;

/// Lets dpkg install the binary that is there already.
const INSTALL_PACKAGE: &str = r"umask 022
    install -D /usr/local/bin/etcd package/usr/local/bin/etcd
    mkdir package/DEBIAN
    printf 'Package: etcd-server\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: etcd\n' > package/DEBIAN/control
    dpkg-deb -Znone --build package etcd.deb
    dpkg --install etcd.deb";

fn upgrade_to(site: &Site, server: Server) -> Result<String> {
    Ok(format!("upgrade {} --yes", site.provide(server)?))
}

#[test]
#[ignore = "long"]
fn an_upgrade_is_undone_only_before_the_point_of_no_return() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_5, 3)?;
    let writer = Writer::start(&site)?;
    site.changes_nothing(0, &upgrade_to(&site, V3_7)?, REFUSED, "3.6 first")?;

    site.make_leader(0)?;
    let upgrade = format!("upgrade {}", site.provide(V3_6)?);
    let report = site.json(1, &format!("{upgrade} --dry-run"))?;
    assert_eq!(report["plan"]["point_of_no_return"], "node1");
    site.check_server(V3_5)?;

    site.fail_starts_if(0, &site.installed_condition(V3_6)?)?;
    site.exits(1, &format!("{upgrade} --yes"), FAILED, "upgrade --undo")?;
    for (host, server) in [V3_5, V3_6, V3_6].into_iter().enumerate() {
        site.check_server_on(host, server)?;
    }
    site.roll(2, "upgrade --undo")?;
    site.check_server(V3_5)?;
    writer.check(&site)?;

    site.allow_starts(0)?;
    ensure!(!site.roll(1, &upgrade)?.contains("--undo"), "it offers an undo that cannot work");
    site.changes_nothing(1, &upgrade_to(&site, V3_6)?, 0, "already")?;
    site.changes_nothing(1, "upgrade --undo --yes", REFUSED, "cannot start")?;
    site.changes_nothing(1, &upgrade_to(&site, V3_5)?, REFUSED, "downgrade")?;
    site.check_server(V3_6)?;
    writer.check(&site).map(drop)
}

#[test]
#[ignore = "long"]
fn every_host_is_checked_before_a_member_stops() -> Result<()> {
    let site = Site::start(Layout::TunedUnit, V3_6, 3)?;
    let upgrade = upgrade_to(&site, V3_7)?;
    site.changes_nothing(0, "upgrade /usr/bin/true --yes", INVALID, "neither etcd nor")?;
    site.changes_nothing(0, "upgrade /mnt/shared/missing --yes", INVALID, "/mnt/shared/missing")?;
    site.changes_nothing(0, "upgrade /mnt/shared --yes", INVALID, "is a directory")?;

    // Only `doctor` on another host than the command's can see this flag, which etcd 3.7 has removed.
    site.lab.hosts[2].run(
        "sed -i 's/--wal-dir=/--experimental-warning-apply-duration=200ms &/' /etc/systemd/system/etcd.service",
    )?;
    site.roll(0, "restart node3")?;
    site.changes_nothing(0, &upgrade, REFUSED, "not ready for etcd 3.7.4")?;
    site.exits(0, &upgrade, REFUSED, "Fix on the host of node3")?;
    site.roll(0, "set --remove experimental-warning-apply-duration")?;
    site.changes_nothing(0, &format!("{upgrade} --dry-run"), 0, "point of no return")?;

    site.lab.hosts[1].run(INSTALL_PACKAGE)?;
    site.changes_nothing(0, &upgrade, REFUSED, "the package etcd-server")?;
    site.check_server(V3_6)
}

#[test]
#[ignore = "long"]
fn a_binary_that_does_not_start_costs_one_restart() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_6, 3)?;
    let writer = Writer::start(&site)?;
    let before = site.processes()?;
    let broken = site.provide_broken(V3_7)?;
    site.exits(0, &format!("upgrade {broken} --yes"), FAILED, "cannot map its memory")?;
    assert_eq!(site.restarted_since(&before)?.len(), 1);
    site.check_server(V3_6)?;
    writer.check(&site)?;

    // The hosts have kept the broken binary under the name of this release.
    site.roll(0, &format!("upgrade {}", site.provide(V3_7)?))?;
    site.check_server(V3_7)?;
    writer.check(&site).map(drop)
}

#[test]
#[ignore = "long"]
fn a_value_that_only_quorate_accepts_prevents_a_move_to_etcd() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, Server::Quorate, 3)?;
    site.roll(0, "set auto-compaction-mode=Periodic")?;
    let upgrade = upgrade_to(&site, V3_7)?;
    site.changes_nothing(0, &upgrade, REFUSED, "--auto-compaction-mode has an unknown value")?;
    site.roll(0, "set auto-compaction-mode=periodic")?;
    site.changes_nothing(0, &format!("{upgrade} --dry-run"), 0, "etcd 3.7.4")
}

/// The new server starts nowhere, then on all hosts but one, where it can acknowledge writes, and then everywhere.
fn check_failed_moves(from: Server, to: Server) -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, from, 3)?;
    let ids = site.wait_until_healthy()?.ids;
    let writer = Writer::start(&site)?;
    let check = |server: Server| -> Result<()> {
        site.check_server(server)?;
        assert_eq!(site.wait_until_healthy()?.ids, ids);
        writer.check(&site).map(drop)
    };
    let broken = site.provide_broken(to)?;
    site.exits(0, &format!("upgrade {broken} --yes"), FAILED, "has moved back")?;
    check(from)?;

    site.fail_starts_if(2, &site.installed_condition(to)?)?;
    site.exits(0, &upgrade_to(&site, to)?, FAILED, "has moved back")?;
    check(from)?;

    site.allow_starts(2)?;
    site.succeeds(0, &upgrade_to(&site, to)?)?;
    check(to)?;
    site.succeeds(1, "upgrade --undo --yes")?;
    check(from)
}

#[test]
#[ignore = "long"]
fn a_failed_move_to_quorate_goes_back() -> Result<()> {
    check_failed_moves(V3_7, Server::Quorate)
}

#[test]
#[ignore = "long"]
fn a_failed_move_to_etcd_goes_back() -> Result<()> {
    check_failed_moves(Server::Quorate, V3_7)
}
