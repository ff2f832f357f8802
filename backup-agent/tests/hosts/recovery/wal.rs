//! In-place recovery of a sole member whose database is lost, from a backup and its WAL.

use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::Version;
use testbed::hosts::{Lab, Layout, Plan};

use super::operator::{NONE, STORE, WAIT, etcd, fails, kill_at, run};

const DATABASE: &str = "/var/lib/etcd/default/member/snap/db";

#[test]
#[ignore = "long"]
fn a_backup_with_the_wal_is_undone_and_resumed() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let lab = Lab::start(Plan { members: 1, api_servers: 0, ..plan })?;
    let (host, mut keys) = (&lab.hosts[0], lab.write_keys(0, 2)?);
    let save = |file: &str| {
        run(host, &format!("backup now {STORE}"))?;
        run(host, &format!("backup fetch latest {file} {STORE}"))
    };
    save("other.db")?;
    // After a recovery, the IDs are new, and the WAL lacks the first keys.
    host.run("systemctl stop etcd")?;
    run(host, &format!("recover --yes {WAIT} {STORE}"))?;
    keys.extend(lab.write_keys(0, 2)?);
    save("own.db")?;
    keys.extend(lab.write_keys(0, 2)?);
    let from_file = format!("recover --yes {WAIT} --from-file own.db --with-wal");
    fails(host, &from_file, 7, "not lost")?;
    host.run(&format!("systemctl stop etcd; : > {DATABASE}"))?;

    fails(host, "recover --yes --from-file other.db --with-wal", 7, "another history")?;
    for (flag, has_wal) in [("--in-place", false), ("--with-wal", true)] {
        let plan = run(host, &format!("recover --dry-run --from-backup latest {flag} {STORE}"))?;
        ensure!(plan.contains("and the WAL of node1") == has_wal);
        ensure!(plan.contains("Data loss      none\n") == has_wal);
    }
    let automatic = format!("recover --yes {WAIT} {STORE}");
    ensure!(kill_at(host, &automatic, "] create the data", Duration::ZERO)?);
    run(host, &format!("recover --undo --yes {STORE}"))?;
    host.run(&format!("test -f {DATABASE} && test ! -s {DATABASE}"))?;

    ensure!(kill_at(host, &from_file, "] stop node1", Duration::from_millis(10))?);
    // The resumed run has to join the two again.
    host.run("rm /var/lib/quorate-recovery/work/snapshot.db")?;
    ensure!(run(host, &from_file)?.contains("Resuming"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}
