//! In-place recoveries and a rejoin that earlier releases began, and that today's agent continues.
//!
//! `testing/released/COMMIT/journals/README.md` describes the saved states.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::Version;
use testbed::hosts::{Host, Lab, Layout, Plan};

use super::operator::{NONE, WAIT, etcd, fails, replicated_keys, run, start};

const STATE: &str = "/var/lib/quorate-recovery";
const DATA: &str = "/var/lib/etcd/default";
const DROP_INS: &str = "/etc/systemd/system/etcd.service.d";

/// The only archive of 0.3.0 here. The others are from 51b29e9.
const ROLLBACK: &str = "systemd-rollback";
/// The key that this rollback discards.
const MISTAKE: &str = "/acknowledged/saved-4";

fn saved(name: &str) -> PathBuf {
    let release = if name == ROLLBACK { "8f28fa7b" } else { "51b29e9" };
    testbed::repository().join(format!("testing/released/{release}/journals/{name}.tar.gz"))
}

fn saved_keys() -> Vec<String> {
    (1..=3).map(|n| format!("/acknowledged/saved-{n}")).collect()
}

/// Hosts with the saved ones' names and addresses, whose members are stopped and have no data.
fn empty_hosts(members: usize) -> Result<Lab> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let lab = Lab::start(Plan { members, api_servers: 0, ..plan })?;
    for host in &lab.hosts {
        host.run(&format!("systemctl stop etcd; rm -r {DATA}"))?;
    }
    Ok(lab)
}

fn unpack(host: &Host, name: &str) -> Result<()> {
    let is_first_lab = host.address.octets()[2] == 0;
    ensure!(is_first_lab, "the saved addresses need a network namespace without other labs");
    std::fs::copy(saved(name), host.path("/root/saved.tar.gz"))?;
    host.run("tar -xzf saved.tar.gz -C /; systemctl daemon-reload").map(drop)
}

fn revision(lab: &Lab) -> Result<i64> {
    let response: Value = serde_json::from_str(&lab.etcdctl(0, &["get", "any", "-w", "json"])?)?;
    response["header"]["revision"].as_i64().context("no revision")
}

/// The old data has been moved aside, and a drop-in keeps the unit stopped.
#[test]
#[ignore = "long"]
fn a_recovery_that_has_stopped_the_unit_resumes() -> Result<()> {
    resumes("systemd-stopped")
}

/// The settings have been edited, and the new member has run.
#[test]
#[ignore = "long"]
fn a_recovery_that_has_started_the_unit_resumes() -> Result<()> {
    resumes("systemd-started")
}

fn resumes(name: &str) -> Result<()> {
    let lab = empty_hosts(1)?;
    let host = &lab.hosts[0];
    unpack(host, name)?;
    let kept = "ls -d /var/lib/etcd/default.before-*/member";
    let kept_before = host.run(kept)?;
    run(host, &format!("recover --yes {WAIT}"))?;
    lab.wait_for_voters(&[0])?;
    assert_eq!(lab.missing_keys(0, &saved_keys())?, NONE);
    ensure!(revision(&lab)? > 1_000_000_000, "the revision was not bumped");
    assert_eq!(host.run(kept)?, kept_before, "this was a new recovery, or the old data is gone");

    let later = lab.write_keys(0, 1)?;
    host.run("systemctl restart etcd")?;
    assert_eq!(lab.missing_keys(0, &[saved_keys(), later].concat())?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_recovery_that_has_stopped_the_unit_is_undone() -> Result<()> {
    is_undone("systemd-stopped")
}

#[test]
#[ignore = "long"]
fn a_recovery_that_has_started_the_unit_is_undone() -> Result<()> {
    is_undone("systemd-started")
}

/// Afterwards the member has its old settings, and forms a quorum with a member of the old cluster.
fn is_undone(name: &str) -> Result<()> {
    let lab = empty_hosts(2)?;
    let host = &lab.hosts[0];
    unpack(host, name)?;
    run(host, "recover --undo --yes")?;
    host.run(&format!(
        "test ! -e {DROP_INS}; cd /etc/default
        grep '^ETCD_INITIAL_CLUSTER=.*node3=' etcd; grep '^ETCD_INITIAL_CLUSTER_STATE=\"new\"' etcd"
    ))?;
    unpack(&lab.hosts[1], "systemd-node2")?;
    lab.start_member(1)?;
    assert_eq!(lab.missing_keys(0, &saved_keys())?, NONE);
    assert_eq!(revision(&lab)?, 4);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_rollback_resumes() -> Result<()> {
    let lab = empty_hosts(1)?;
    let host = &lab.hosts[0];
    unpack(host, ROLLBACK)?;
    let source = "--roll-back --from-backup latest --store file:///srv/store";
    run(host, &format!("recover --yes {source} {WAIT}"))?;
    lab.wait_for_voters(&[0])?;
    let keys = [saved_keys(), vec![MISTAKE.to_owned()]].concat();
    assert_eq!(lab.missing_keys(0, &keys)?, [MISTAKE]);
    ensure!(revision(&lab)? > 1_000_000_000, "the revision was not bumped");
    let kept = host.run("ls -d /var/lib/etcd/default.before-*")?;
    assert_eq!(kept, format!("{DATA}.before-20270103T115138Z\n"), "this was a new recovery");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_rollback_is_undone() -> Result<()> {
    let lab = empty_hosts(1)?;
    let host = &lab.hosts[0];
    unpack(host, ROLLBACK)?;
    // The store that the rollback used is not saved.
    fails(host, "recover --undo --yes", 7, "add --no-store")?;
    run(host, &format!("recover --undo --yes --no-store {WAIT}"))?;
    lab.wait_for_voters(&[0])?;
    let keys = [saved_keys(), vec![MISTAKE.to_owned()]].concat();
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    host.run(&format!("test ! -e {DROP_INS}")).map(drop)
}

/// Only the journals are saved, so the host lacks these installations.
#[test]
#[ignore = "long"]
fn the_journals_of_other_installations_are_planned() -> Result<()> {
    let lab = empty_hosts(1)?;
    let host = &lab.hosts[0];
    let cases: [(_, &[_]); 3] = [
        ("container", &["fence", "stop", "rescue", "set-aside", "restore"]),
        ("static-pod", &["fence", "stop-kubernetes", "stop", "rescue", "set-aside", "restore"]),
        ("k3s", &["fence", "stop", "rescue", "prepare-snapshot"]),
    ];
    for (name, begun) in cases {
        host.run(&format!("rm -rf {STATE}"))?;
        unpack(host, name)?;
        let printed: Value = serde_json::from_str(&host.run("cd /etc/etcd/pki
            quorate recover --dry-run --output json --cacert ca.crt --cert server.crt --key server.key")?)?;
        ensure!(printed["sources"].is_null(), "{name}: this is a new plan: {printed:#}");
        let steps = printed["plan"]["steps"].as_array().context("no steps")?;
        let ids = steps.iter().filter_map(|step| step["id"].as_str());
        assert_eq!(ids.filter(|id| begun.contains(id)).collect::<Vec<_>>(), begun, "{name}");
    }
    Ok(())
}

/// A new lab's cluster has the saved one's IDs, because etcd derives them from the peer URLs.
#[test]
#[ignore = "long"]
fn a_rejoin_resumes() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 2)?;
    let host = &lab.hosts[2];
    host.run("systemctl stop etcd")?;
    unpack(host, "rejoin")?;
    let plan: Value = serde_json::from_str(&host.run(&format!("cat {STATE}/rejoin.json"))?)?;
    run(host, &format!("rejoin --yes {WAIT}"))?;
    lab.wait_for_voters(&[0, 1, 2])?;
    assert_eq!(lab.missing_keys(2, &keys)?, NONE);
    // A new plan would keep the old data under a new ID.
    let id = plan["id"].as_str().context("no ID")?;
    host.run(&format!("test -d {DATA}.before-{id}/member; test ! -e {DROP_INS}")).map(drop)
}
