//! `drain`, and how drains and runs keep each other from taking a second member down.

use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::hosts::Layout;
use testbed::wait_for;

use super::background::Background;
use super::servers::V3_6;
use super::site::{FAILED, GIB, REFUSED, Site};
use super::timeline::{Phase, Timeline};
use super::writer::Writer;

fn start() -> Result<Site> {
    Site::start(Layout::Systemd, V3_6, 3)
}

/// Nothing else may take a member down.
fn check_drained(site: &Site, drained: usize) -> Result<()> {
    let words = format!("{} was drained", site.lab.hosts[drained].name);
    let other = (drained + 1) % 3;
    site.changes_nothing(other, "drain", REFUSED, &words)?;
    site.changes_nothing(other, "restart --yes", REFUSED, &words)?;
    site.changes_nothing(drained, "set max-wals=7 --yes", REFUSED, &words)
}

#[test]
#[ignore = "long"]
fn a_drain_lasts_until_its_host_has_rebooted_or_undoes_it() -> Result<()> {
    let mut site = start()?;
    let writer = Writer::start(&site)?;
    site.make_leader(0)?;
    site.changes_nothing(0, "drain --dry-run", 0, "leadership")?;
    assert_eq!(site.wait_until_healthy()?.leader, 0);
    site.succeeds(1, "restart --dry-run")?;

    site.lab.hosts[0].run("systemctl disable etcd")?;
    site.changes_nothing(0, "drain", REFUSED, "would not start after a reboot")?;
    assert_eq!(site.wait_until_healthy()?.leader, 0);
    site.lab.hosts[0].run("systemctl enable etcd")?;

    site.changes_nothing(0, "drain", 0, "may go down")?;
    assert_ne!(site.wait_until_healthy()?.leader, 0);
    check_drained(&site, 0)?;
    site.succeeds(0, "drain")?;
    site.exits(1, "drain --undo", 0, "not drained")?;
    check_drained(&site, 0)?;
    site.succeeds(0, "drain --undo")?;

    site.make_leader(2)?;
    assert_eq!(site.json(1, "drain")?["drained"][0]["was_leader"], false);
    assert_eq!(site.wait_until_healthy()?.leader, 2);
    check_drained(&site, 1)?;
    site.lab.hosts[1].power_off()?;
    site.changes_nothing(2, "drain", FAILED, "node2")?;
    site.changes_nothing(2, "restart --yes", FAILED, "node2")?;

    // As in a playbook, nobody waits for the member.
    site.lab.hosts[1].power_on()?;
    site.succeeds(2, "drain")?;
    site.status(1)?;
    assert_ne!(site.wait_until_healthy()?.leader, 2);
    site.succeeds(2, "drain --undo")?;
    site.roll(0, "restart")?;
    writer.check(&site).map(drop)
}

#[test]
#[ignore = "long"]
fn nothing_goes_down_while_another_member_is_down() -> Result<()> {
    let site = start()?;
    site.make_leader(0)?;
    site.lab.hosts[2].run("systemctl stop etcd")?;
    site.changes_nothing(0, "drain", REFUSED, "node3 does not serve")?;
    site.changes_nothing(0, "restart node2 --yes", REFUSED, "node3 does not serve")?;
    // These start the stopped member first.
    site.roll(0, "restart")?;
    site.lab.hosts[2].run("systemctl stop etcd")?;
    site.roll(0, "set quota-backend-bytes=3GiB")?;
    site.check_quota(3 * GIB)
}

#[test]
#[ignore = "long"]
fn a_drain_is_refused_until_a_run_has_finished() -> Result<()> {
    let site = start()?;
    let lab = &site.lab;
    let host = &lab.hosts[0];
    let mut asking = Background::on_terminal(host, "quorate restart node2")?;
    wait_for("the question", || {
        let printed = asking.printed()?;
        ensure!(printed.contains("Continue?"), "{printed}");
        Ok(())
    })?;
    for other in [0, 2] {
        site.changes_nothing(other, "drain", REFUSED, "in progress")?;
        site.changes_nothing(other, "restart --yes", REFUSED, "in progress")?;
    }
    asking.type_line("yes")?;
    assert_eq!(Timeline::begin(lab)?.follow(lab, asking)?.code, Some(0));

    site.make_leader(2)?;
    let mut timeline = Timeline::begin(lab)?;
    let mut killed = Background::start(host, "quorate restart --yes")?;
    timeline.follow_to(lab, &mut killed, 1, Phase::Stopping)?;
    killed.kill(host)?;
    assert_eq!(timeline.follow(lab, killed)?.code, None);
    site.exits(2, "drain", REFUSED, "has not finished")?;
    site.exits(2, "set max-wals=7 --yes", REFUSED, "has not finished")?;

    // The first member has had its turn.
    let first_start = site.processes()?[0].started;
    site.roll(2, "restart")?;
    assert_eq!(site.processes()?[0].started, first_start);
    site.succeeds(2, "drain").map(drop)
}

/// Starts a restart on the first host, and `rival` on the second after `delay`. Returns whether the rival has succeeded.
fn race(site: &Site, rival: &str, delay: Duration) -> Result<bool> {
    let lab = &site.lab;
    let mut timeline = Timeline::begin(lab)?;
    let first = Background::start(&lab.hosts[0], "quorate restart --yes")?;
    std::thread::sleep(delay);
    let second = Background::start(&lab.hosts[1], &format!("quorate {rival}"))?;
    let codes = [timeline.follow(lab, first)?.code, timeline.follow(lab, second)?.code];
    ensure!(codes.iter().all(|code| matches!(code, Some(0 | REFUSED))), "{codes:?}");
    ensure!(timeline.fewest_running() >= 2, "two members were down");
    timeline.check_turns()?;
    Ok(codes[1] == Some(0))
}

#[test]
#[ignore = "long"]
fn simultaneous_commands_never_take_two_members_down() -> Result<()> {
    let site = start()?;
    let writer = Writer::start(&site)?;
    for delay in [0, 20, 100, 500].map(Duration::from_millis) {
        race(&site, "restart --yes", delay)?;
        if race(&site, "drain", delay)? {
            // A restart of its member would have ended the drain.
            check_drained(&site, 1)?;
            site.succeeds(1, "drain --undo")?;
        }
    }
    site.roll(1, "restart")?;
    writer.check(&site).map(drop)
}
