//! The survivor's export becomes the new database, and is made again from the old data for the upload.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::Version;
use testbed::hosts::{Lab, Layout, Plan};

use super::operator::{
    NONE, STORE, WAIT, etcd, fails, kill_at, power_off, run, wait_for_no_quorum,
};

const SNAPSHOT: &str = "/var/lib/quorate-recovery/work/snapshot.db";

/// A survivor without a quorum, whose keys are newer than its backup.
fn lost_cluster() -> Result<(Lab, Vec<String>)> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let mut lab = Lab::start(Plan { members: 2, api_servers: 0, ..plan })?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    let keys = lab.write_keys(0, 3)?;
    ensure!(lab.missing_keys(0, &keys)? == NONE);
    power_off(&mut lab, &[1])?;
    wait_for_no_quorum(&lab, 0)?;
    Ok((lab, keys))
}

/// The cluster has every key, and so has the stored export, which is dated before the restore.
fn check_recovered(lab: &Lab, keys: &[String]) -> Result<()> {
    let host = &lab.hosts[0];
    assert_eq!(lab.missing_keys(0, keys)?, NONE);
    let manifest =
        host.run("cat $(grep -rl 'rescued from' /mnt/shared --include '*.manifest.json')")?;
    let manifest = serde_json::from_str::<Value>(&manifest)?["manifest"].take();
    let id = manifest["id"].as_str().context("no ID")?;
    run(host, &format!("backup verify {id} {STORE}"))?;
    run(host, &format!("backup fetch {id} rescued.db {STORE}"))?;
    keys.iter().try_for_each(|key| host.run(&format!("grep -q {key} rescued.db")).map(drop))?;
    let dated: jiff::Timestamp = manifest["started_at"].as_str().context("no time")?.parse()?;
    let set_aside = host.run("date -r /var/lib/etcd/default.before-*/README +%s%N")?;
    ensure!(dated.as_nanosecond() <= set_aside.trim().parse()?, "{dated}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn it_is_moved_and_uploaded_after_the_first_write() -> Result<()> {
    let (lab, keys) = lost_cluster()?;
    let command = format!("recover --yes {WAIT} {STORE}");
    ensure!(kill_at(&lab.hosts[0], &command, "] start node1", Duration::ZERO)?);
    lab.hosts[0].run(&format!("test ! -e {SNAPSHOT}"))?;
    run(&lab.hosts[0], &command)?;
    check_recovered(&lab, &keys)
}

#[test]
#[ignore = "long"]
fn a_power_cut_at_any_step_loses_nothing() -> Result<()> {
    let (mut lab, keys) = lost_cluster()?;
    let command = format!("recover --yes {WAIT} {STORE}");
    let mut step = 1;
    while kill_at(
        &lab.hosts[0],
        &command,
        &format!("[{step}/"),
        Duration::from_millis(step % 3 * 5),
    )? {
        lab.hosts[0].power_off()?;
        lab.hosts[0].power_on()?;
        step += 1;
    }
    ensure!(step > 8, "the recovery had only {step} steps");
    check_recovered(&lab, &keys)
}

#[test]
#[ignore = "long"]
fn it_is_checked_when_the_recovery_resumes_and_made_again_if_it_is_gone() -> Result<()> {
    let (lab, keys) = lost_cluster()?;
    let host = &lab.hosts[0];
    let command = format!("recover --yes {WAIT} {STORE}");
    // The restore fails before it takes the export.
    host.run("touch /var/lib/etcd/default/restore.tmp")?;
    fails(host, &command, 1, "restore.tmp")?;
    host.run(&format!(
        "rm /var/lib/etcd/default/restore.tmp; LC_ALL=C sed -i s/acknowledged/acknowledgeD/g {SNAPSHOT}"
    ))?;
    fails(host, &command, 3, "has changed since it was verified")?;
    host.run(&format!("test ! -e /var/lib/etcd/default/member; rm {SNAPSHOT}"))?;
    run(host, &command)?;
    check_recovered(&lab, &keys)
}
