//! In-place recovery of a member whose database was replaced by a restored one.

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout};
use testbed::{MENU, Version};

use super::operator::{NONE, WAIT, etcd, fails, power_off, replicated_keys, run, start};
use super::wizard::{sole_member, wizard};

/// Returns the keys that were written after the snapshot.
fn swap_the_database(lab: &Lab, host: usize) -> Result<Vec<String>> {
    lab.hosts[host].run("quorate ctl --local snapshot save saved.db")?;
    let later = replicated_keys(lab, 3)?;
    lab.hosts[host].run(
        "systemctl stop etcd; quorate ctl snapshot restore saved.db --data-dir restored
         cp restored/member/snap/db /var/lib/etcd/default/member/snap/db",
    )?;
    Ok(later)
}

#[test]
#[ignore = "long"]
fn the_wizard_offers_the_database_and_the_wal() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let later = swap_the_database(&lab, 0)?;
    let all = [keys, later.clone()].concat();
    let host = &lab.hosts[0];
    fails(host, "recover --yes", 7, "--without-wal")?;

    let shown = wizard(host, &[], 0)?;
    ensure!(shown.contains("loses its database") && !shown.contains("Data loss none"));
    assert_eq!(lab.missing_keys(0, &all)?, NONE);

    run(host, "recover --undo --yes")?;
    host.run("systemctl stop etcd")?;
    wizard(host, &[(MENU, "Database")], 0)?;
    assert_eq!(lab.missing_keys(0, &all)?, later);
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_proof_is_made_on_another_host_too() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 12)?;
    let later = swap_the_database(&lab, 1)?;
    power_off(&mut lab, &[2])?;
    let host = &lab.hosts[0];
    host.run("systemctl stop etcd; rm -r /var/lib/etcd/default/member")?;
    fails(host, "recover --yes --ssh node2", 7, "does not continue")?;
    run(host, &format!("recover --yes --ssh node2 --without-wal {WAIT}"))?;
    assert_eq!(lab.missing_keys(0, &[keys, later.clone()].concat())?, later);
    Ok(())
}
