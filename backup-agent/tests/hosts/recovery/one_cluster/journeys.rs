//! The ways in which a user could end up with two clusters.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use testbed::{Version, programs, wait_for};

use super::site::{Protection, Site};
use crate::recovery::operator::{NONE, WAIT, bring_back, etcd, power_off, wait_for_no_quorum};

const FROM_BACKUP: &str = "--in-place --from-backup latest";

#[test]
fn recover_refuses_until_the_majority_is_really_off() -> Result<()> {
    let mut site = Site::start(etcd(Version::V3_6_18), Protection::Agents)?;
    site.cut(0, &[1, 2])?;
    wait_for_no_quorum(&site.lab, 0)?;
    for flags in ["", "--others-are-off --without-later-writes"] {
        site.recover(0, flags)?.expect(7, "is not lost: its backup agent on node2")?;
    }
    site.host(0).run("systemctl disable --now quorate-backup-agent")?;
    site.recover(0, "--rehearsal")?.expect(7, "would replace its member")?;
    site.host(0).run("systemctl is-active etcd; ! ls /var/lib/etcd/*before*")?;

    power_off(&mut site.lab, &[1, 2])?;
    site.recover(0, "")?.expect(0, "Recovered in")?;
    assert_eq!(site.lab.missing_keys(0, &site.keys)?, NONE);
    Ok(())
}

/// The data of both members has addresses at which nobody listens.
#[test]
#[ignore = "long"]
fn a_cluster_at_an_address_in_the_settings_is_found() -> Result<()> {
    let mut site = Site::start(etcd(Version::V3_6_18), Protection::None)?;
    let new = [site.lab.add_replacement()?, site.lab.add_replacement()?];
    let peers = new.map(|host| site.host(host).peer_url());
    for (old, new) in new.into_iter().enumerate() {
        site.host(old).run(&format!(
            "systemctl stop etcd; tar -C /var/lib/etcd -cf /mnt/shared/{old}.tar default"
        ))?;
        site.host(new).run(&format!(
            "tar -C /var/lib/etcd -xf /mnt/shared/{old}.tar
            printf 'ETCD_NAME=node{}\\nETCD_INITIAL_CLUSTER=node1={},node2={}\\n' >> /etc/default/etcd",
            old + 1,
            peers[0],
            peers[1]
        ))?;
    }
    power_off(&mut site.lab, &[0, 1, 2])?;
    site.recover(new[0], "")?.expect(0, "Recovered in")?;
    let url = site.host(new[0]).client_url();
    site.recover(new[1], "")?.expect(7, "rejoin")?;
    site.quorate(new[1], &format!("rejoin --yes {WAIT} --endpoints {url}"))?.expect(0, "")?;
    assert_eq!(site.lab.missing_keys(new[1], &site.keys)?, NONE);
    Ok(())
}

/// At first, the spare host reaches the store, but not the cluster.
fn rehearse(protection: Protection) -> Result<()> {
    let mut site = Site::start(etcd(Version::V3_5_37), protection)?;
    let spare = site.lab.add_replacement()?;
    site.cut(spare, &[0, 1, 2])?;
    site.quorate(1, "backup check")?.expect(0, "")?;
    let before = site.objects()?;
    let mut flags = FROM_BACKUP.to_owned();
    if protection == Protection::Agents {
        site.recover(spare, &flags)?.expect(7, "add --rehearsal")?;
        flags += " --rehearsal";
        // With the flag, it may reach the cluster too.
        site.heal()?;
    }
    site.recover(spare, &flags)?.expect(0, "rehearsal")?;
    assert_eq!(site.lab.missing_keys(spare, &site.keys)?, NONE);
    ensure!(site.objects()? == before, "the rehearsal has changed the store");

    site.heal()?;
    site.check_writes_continue(&[0])?;
    site.quorate(1, "backup check")?.expect(0, "")?;
    let before = site.objects()?;
    if protection == Protection::Agents {
        site.recover(spare, "")?.expect(0, "It is a rehearsal")?;
    }
    let undone = site.recover(spare, "--undo")?.expect(0, "rolled back")?;
    ensure!(site.objects()? == before, "the undo has changed the store");
    if protection == Protection::Agents {
        ensure!(undone.contains("ends the rehearsal") && !undone.contains("doctor"), "{undone}");
        let next = site.recover(spare, &format!("{flags} --dry-run"))?.expect(0, "Data loss")?;
        ensure!(!next.contains("rolled-back cluster"), "{next}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_rehearsal_beside_agents_leaves_the_store_alone() -> Result<()> {
    rehearse(Protection::Agents)
}

#[test]
#[ignore = "long"]
fn a_rehearsal_beside_cron_leaves_the_store_alone() -> Result<()> {
    rehearse(Protection::Cron)
}

/// `recover` cannot tell this from a rehearsal, so the new cluster's first backup has to find its source.
#[test]
#[ignore = "long"]
fn cron_continues_after_a_recovery_at_a_new_address() -> Result<()> {
    let mut site = Site::start(etcd(Version::V3_6_18), Protection::Cron)?;
    power_off(&mut site.lab, &[0, 1, 2])?;
    let new = site.lab.add_replacement()?;
    let before = site.objects()?;
    let printed = site.recover(new, FROM_BACKUP)?.expect(0, "leave the store alone")?;
    ensure!(printed.contains("point your backup job at it"), "{printed}");
    ensure!(site.objects()? == before, "the recovery has changed the store");
    assert_eq!(site.lab.missing_keys(new, &site.keys)?, NONE);

    let later = site.lab.write_keys(new, 1)?;
    let printed = site.quorate(new, "backup now")?.expect(0, "stored")?;
    ensure!(!printed.contains("was not restored from them"), "{printed}");
    site.quorate(new, "backup check")?.expect(0, "")?;
    site.quorate(new, "backup status")?.expect(0, "OK s3://backups/prod")?;
    site.quorate(new, "backup keys /")?.expect(0, &later[0])?;

    // No record says that the old cluster is gone, so its last backup is kept beside the new cluster's.
    site.quorate(new, "backup now")?.expect(0, "")?;
    let plan = site.quorate(new, "backup prune --keep-last 1 --dry-run")?.expect(0, "")?;
    ensure!(plan.matches("within --keep-last").count() == 2, "{plan}");
    ensure!(plan.matches("no rule keeps it").count() == 1, "{plan}");
    Ok(())
}

/// Without `--initial-cluster`, the new members get the addresses of the live ones.
#[test]
#[ignore = "long"]
fn a_manual_rehearsal_leaves_the_store_alone() -> Result<()> {
    let mut site = Site::start(etcd(Version::V3_5_37), Protection::Cron)?;
    let spare = site.lab.add_replacement()?;
    site.cut(spare, &[0, 1, 2])?;
    let before = site.objects()?;
    let ended = site.recover(spare, "--rehearsal --data-dir /root/new --work-dir /root/work")?;
    let refusal = ended.expect(2, "Pass --from-backup latest")?;
    ensure!(!refusal.contains("--data-dir"), "{refusal}");
    let flags =
        "--from-backup latest --data-dir /root/new --work-dir /root/work --start-hook false";
    site.recover(spare, flags)?.expect(8, "leave the store alone")?;
    site.host(spare).run("test -d /root/new/member")?;
    ensure!(site.objects()? == before, "the rehearsal has changed the store");
    Ok(())
}

/// Recovers the first host, boots the others, and waits until their agents have stopped their writes.
fn with_stopped_majority(server: PathBuf) -> Result<Site> {
    let mut site = Site::start(server, Protection::Agents)?;
    power_off(&mut site.lab, &[1, 2])?;
    site.recover(0, "")?.expect(0, "Recovered in")?;
    for host in [1, 2] {
        bring_back(&mut site.lab, host)?;
        site.start_agent(host)?;
    }
    site.wait_until_writes_stop(1)?;
    wait_for("the notification", || {
        ensure!(site.n_stops() > 0);
        Ok(())
    })?;
    let report = site.quorate(2, "doctor")?.printed;
    for text in ["its backup agent has stopped its writes", "quorate rejoin", "recover --undo"] {
        ensure!(report.contains(text), "the report lacks {text:?}");
    }
    site.check_writes_continue(&[0])?;
    Ok(site)
}

#[test]
#[ignore = "long"]
fn the_old_cluster_is_not_rolled_back_while_its_successor_serves() -> Result<()> {
    let site = with_stopped_majority(etcd(Version::V3_6_18))?;
    let rollback = "--roll-back --from-backup latest --ssh node3";
    site.recover(1, rollback)?.expect(7, "a recovery has replaced it")?;

    // Now only the successor's lease shows that it serves.
    site.cut(0, &[1, 2])?;
    let refusal = site.recover(1, rollback)?.expect(7, "its backup agent on node1")?;
    ensure!(refusal.contains("Roll back on one of its hosts"), "{refusal}");
    for host in [1, 2] {
        site.host(host).run("systemctl is-active etcd && ! ls /var/lib/etcd/*before*")?;
    }
    site.check_writes_continue(&[0])
}

fn rejoin_after_the_alarm(server: PathBuf) -> Result<()> {
    let site = with_stopped_majority(server)?;
    let url = site.host(0).client_url();
    // A script never rejoins, so its dry run refuses as it does.
    for (host, code) in [(0, 8), (1, 7)] {
        for flags in ["", "--dry-run", "--yes", "--yes --dry-run"] {
            let ended = site.quorate(host, &format!("recover {flags}"))?;
            ended.expect(code, &format!("rejoin --endpoints {url}"))?;
        }
    }
    for host in [1, 2] {
        site.quorate(host, &format!("rejoin --yes {WAIT} --endpoints {url}"))?.expect(0, "")?;
    }
    site.lab.wait_for_voters(&[0, 1, 2])?;
    site.check_writes_continue(&[0, 1, 2])
}

fn undo_after_the_alarm(server: PathBuf) -> Result<()> {
    let site = with_stopped_majority(server)?;
    site.recover(0, "--undo")?.expect(0, "rolled back")?;
    site.lab.write_keys(1, 1)?;
    site.lab.wait_for_voters(&[0, 1, 2])?;
    site.check_writes_continue(&[0, 1, 2])
}

#[test]
#[ignore = "long"]
fn the_old_majority_of_etcd_3_4_is_stopped_and_rejoins() -> Result<()> {
    rejoin_after_the_alarm(etcd(Version::V3_4_23))
}

#[test]
#[ignore = "long"]
fn the_old_majority_of_etcd_3_5_is_stopped_until_an_undo() -> Result<()> {
    undo_after_the_alarm(etcd(Version::V3_5_37))
}

#[test]
#[ignore = "long"]
fn the_old_majority_of_etcd_3_7_is_stopped_and_rejoins() -> Result<()> {
    rejoin_after_the_alarm(etcd(Version::V3_7_4))
}

#[test]
#[ignore = "long"]
fn the_old_majority_of_quorate_is_stopped_until_an_undo() -> Result<()> {
    undo_after_the_alarm(programs::server().to_owned())
}
