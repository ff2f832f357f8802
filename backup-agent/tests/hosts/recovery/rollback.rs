//! A working cluster returns to an earlier state.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{MENU, Version, programs, wait_for};

use super::operator::{NONE, STORE, WAIT, etcd, fails, kill_at, replicated_keys, run, start};
use super::wizard::{CONFIGURE_STORE, record_a_moment, wizard};

/// To a time, then further back to a backup of the first cluster, and then the second one is undone.
fn journey(server: PathBuf, members: usize) -> Result<()> {
    let lab = Lab::start(Plan { members, api_servers: 0, ..Plan::new(Layout::Systemd, server) })?;
    let (host, first) = (&lab.hosts[0], replicated_keys(&lab, 7)?);
    host.run(CONFIGURE_STORE)?;
    let (before, moment, after) = record_a_moment(&lab)?;
    let all = [first, before.clone(), after.clone()].concat();
    let lacks = |keys: &[String]| {
        (0..members).try_for_each(|at| {
            assert_eq!(lab.missing_keys(at, &all)?, keys);
            anyhow::Ok(())
        })
    };
    for flags in ["", "--time now", "--in-place --from-backup latest --others-are-off"] {
        fails(host, &format!("recover --yes {flags}"), 7, "the cluster is not lost")?;
    }
    if members > 1 {
        fails(
            host,
            "recover --yes --roll-back --from-backup latest --others-are-off",
            7,
            "must also stop",
        )?;
    }
    let (roll_back, ssh) = (
        (MENU, "Roll the whole"),
        (members > 1).then_some(("Hosts for ssh", "node2, admin@node3")),
    );
    let answers =
        [&[roll_back, (MENU, "A point in time"), ("Time", &moment)], ssh.as_slice()].concat();
    ensure!(wizard(host, &answers, 0)?.contains("Type rollback-"));
    lacks(&after)?;
    host.run(&format!(
        "quorate backup get {} --from-file /var/lib/quorate-recovery/state-*.db",
        after[0]
    ))?;

    wizard(host, &[&[roll_back, (MENU, " 7 keys")], ssh.as_slice()].concat(), 0)?;
    lacks(&[before, after.clone()].concat())?;
    ensure!(run(host, "recover --undo --yes")?.contains("accepts writes"));
    ensure!(run(host, "recover --undo --yes")?.contains("undone already"));
    lacks(&after)?;
    // The store knows which of its four clusters is current.
    run(host, "backup check")?;
    assert_eq!(host.run("quorate backup keys")?.matches(&all[7]).count(), 1);
    host.check_quiet()
}

#[test]
#[ignore = "long"]
fn three_members_of_etcd() -> Result<()> {
    journey(etcd(Version::V3_5_37), 3)
}

#[test]
#[ignore = "long"]
fn one_member_of_quorate() -> Result<()> {
    journey(programs::server().to_owned(), 1)
}

/// As kubeadm's first node does, the member founds a cluster by itself when its data is gone.
#[test]
#[ignore = "long"]
fn a_backup_is_not_served_beside_its_running_cluster() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    let host = &lab.hosts[0];
    replicated_keys(&lab, 1)?;
    host.run(&format!("quorate ctl --local snapshot save old.db; systemctl stop etcd; rm -r /var/lib/etcd/default/member
         echo ETCD_INITIAL_CLUSTER=node1={} >> /etc/default/etcd; systemctl start etcd", host.peer_url()))?;
    lab.write_keys(0, 3)?;
    lab.write_keys(1, 1)?;
    fails(host, "recover --yes --roll-back --from-file old.db", 7, "still runs without this host")
        .map(drop)
}

/// Kubernetes, a backup, and then a mistake. Returns the rollback's arguments.
fn with_a_mistake(layout: Layout, server: PathBuf) -> Result<(Lab, String)> {
    let lab = Lab::start(Plan { members: 2, api_servers: 1, ..Plan::new(layout, server) })?;
    wait_for("the API", || {
        lab.kubeconfig().kubectl(&["create", "configmap", "precious", "--from-literal=value=1"])
    })?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    lab.kubeconfig().kubectl(&["delete", "configmap", "precious"])?;
    Ok((lab, format!("recover --yes {WAIT} {STORE} --roll-back --from-backup latest --ssh node2")))
}

#[test]
#[ignore = "long"]
fn it_resumes_after_each_step() -> Result<()> {
    let (lab, command) = with_a_mistake(Layout::Kubeadm, etcd(Version::V3_6_18))?;
    let (host, informer) = (&lab.hosts[0], lab.informer()?);
    let mut step = 1;
    while kill_at(host, &command, &format!("[{step}/"), Duration::from_millis(step % 3 * 100))? {
        if step == 6 {
            fails(host, "recover --yes --roll-back --time now", 7, "has another source")?;
        }
        step += 1;
    }
    ensure!(step > 12, "the rollback had only {step} steps");
    informer.wait_until_current()?;
    ensure!(informer.cache().contains_key("precious"));

    let undo = format!("recover --undo --yes {WAIT} {STORE}");
    ensure!(kill_at(host, &undo, "] move the old data", Duration::ZERO)?);
    run(host, &undo)?;
    informer.wait_until_current()?;
    ensure!(!informer.cache().contains_key("precious"));
    lab.wait_for_voters(&[0, 1])
}

/// Nothing restarts this API server, so it also sees each cluster that is undone.
#[test]
#[ignore = "long"]
fn it_is_undone_after_each_step() -> Result<()> {
    let (lab, command) = with_a_mistake(Layout::Systemd, programs::server().to_owned())?;
    let (host, informer, mut keys) = (&lab.hosts[0], lab.informer()?, Vec::new());
    for step in 1.. {
        keys.extend(lab.write_keys(1, 1)?);
        let was_killed = kill_at(host, &command, &format!("[{step}/"), Duration::from_millis(100))?;
        run(host, &format!("recover --undo --yes {WAIT} {STORE}"))?;
        lab.wait_for_voters(&[0, 1])?;
        assert_eq!(lab.missing_keys(1, &keys)?, NONE);
        informer.wait_until_current()?;
        ensure!(!informer.cache().contains_key("precious"));
        if !was_killed {
            ensure!(step > 10, "the rollback had only {step} steps");
            break;
        }
    }
    Ok(())
}
