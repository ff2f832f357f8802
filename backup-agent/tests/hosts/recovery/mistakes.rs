//! Situations in which the obvious next command would lose data: a member that came back empty, a partition, and a second disaster.

use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout};
use testbed::{MENU, wait_for};

use super::operator::{
    NONE, STORE, WAIT, confirm_once, dialogue, fails, kill_at, power_off, printed_undo,
    replicated_keys, run, start, wait_for_no_quorum,
};

fn revision(lab: &Lab, host: usize) -> Result<i64> {
    let read: serde_json::Value =
        serde_json::from_str(&lab.etcdctl(host, &["get", "any", "--write-out=json"])?)?;
    Ok(read["header"]["revision"].as_i64().unwrap_or_default())
}

#[test]
#[ignore = "long"]
fn a_survivor_does_not_join_a_member_that_came_back_empty() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 3)?;
    lab.hosts[1].run("systemctl stop etcd")?;
    power_off(&mut lab, &[0, 2])?;
    lab.wipe(0)?;
    lab.start_member(0)?;
    lab.wait_for_voters(&[0])?;

    let host = &lab.hosts[1];
    fails(host, "recover --yes", 7, "node1 has probably lost its data")?;
    fails(host, "rejoin --yes", 7, "this host has newer data than the cluster")?;
    run(host, &format!("recover --yes {WAIT} --ssh node1"))?;
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_replacements_own_cluster_is_not_mistaken_for_the_lost_one() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 3)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    power_off(&mut lab, &[0, 1, 2])?;
    let fourth = lab.add_replacement()?;
    lab.start_member(fourth)?;
    lab.write_keys(fourth, 1)?;

    let (host, recover) = (&lab.hosts[fourth], format!("recover --yes {WAIT} {STORE}"));
    host.run("systemctl stop etcd")?;
    fails(host, &recover, 7, "cannot tell which cluster to recover")?;
    run(host, &format!("{recover} --in-place --from-backup latest"))?;
    assert_eq!(lab.missing_keys(fourth, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_store_that_was_typed_at_the_prompt_is_used_on_resume() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 3)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    power_off(&mut lab, &[1, 2])?;
    lab.wipe(0)?;

    // The first run fails when it starts the member.
    let host = &lab.hosts[0];
    let drop_in = "/etc/systemd/system/etcd.service.d/broken.conf";
    host.run(&format!(
        "printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D -m 644 /dev/stdin {drop_in}"
    ))?;
    let answers = [(MENU, "A backup store"), ("Backup store", "/mnt/shared")];
    let shown = dialogue(host, 80, "! quorate recover --wait 5", &answers, 0)?.screen;
    ensure!(shown.contains("stopped node1"), "{shown}");

    host.run(&format!("rm {drop_in}; systemctl daemon-reload; systemctl reset-failed"))?;
    ensure!(run(host, &format!("recover --yes {WAIT}"))?.contains("took a new backup"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

fn wait_until_stored(lab: &Lab, keys: &[String]) -> Result<()> {
    wait_for("the deltas", || {
        let stored = lab.hosts[1].run(&format!("quorate backup keys /acknowledged/ {STORE}"))?;
        ensure!(keys.iter().all(|key| stored.contains(key)), "{stored}");
        Ok(())
    })
}

/// The first host is cut off while it leads, and appends writes that are never acknowledged.
#[test]
#[ignore = "long"]
fn a_partitioned_leader_does_not_replace_acknowledged_writes() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    // With a long election timeout, the leader notices the partition late.
    lab.hosts[0]
        .run("echo ETCD_ELECTION_TIMEOUT=10000 >> /etc/default/etcd; systemctl restart etcd")?;
    let mut keys = replicated_keys(&lab, 2)?;
    let members = lab.etcdctl(0, &["member", "list"])?;
    let first =
        members.lines().find(|line| line.contains("node1")).and_then(|line| line.split(',').next());
    wait_for("node1 to lead", || {
        let moved = (0..3)
            .find_map(|host| lab.etcdctl(host, &["move-leader", first.unwrap_or_default()]).ok());
        moved.map(drop).ok_or_else(|| anyhow::anyhow!("no member leads"))
    })?;
    let agent = format!("quorate backup run --schedule @yearly --delta-every 1s {STORE}");
    lab.hosts[1].run(&format!("systemd-run --unit=agent {agent}"))?;
    wait_until_stored(&lab, &keys)?;
    lab.hosts[0].set_link(false)?;
    lab.hosts[0].run("for n in $(seq 6); do quorate ctl --local --command-timeout 3s put unacknowledged $n & done; wait")?;
    keys.extend(lab.write_keys(1, 2)?);
    wait_until_stored(&lab, &keys)?;

    let recover = format!("recover --yes {WAIT} {STORE}");
    fails(&lab.hosts[0], &recover, 7, "reaches a quorum")?;
    // Without the agent's lease, only the stored writes show that the majority runs.
    lab.hosts[1].run("systemctl stop agent")?;
    let plan = run(&lab.hosts[0], &format!("recover --dry-run {STORE}"))?;
    ensure!(plan.contains("Make sure that node2 and node3 cannot run"));
    fails(&lab.hosts[0], &recover, 7, "contradicts writes that the cluster acknowledged")?;
    lab.hosts[0].run("systemctl is-active etcd")?;
    // The majority keeps writing, and only the store shows it.
    let restore = format!("{recover} --in-place --from-backup latest");
    ensure!(kill_at(&lab.hosts[0], &restore, "] stop ", Duration::ZERO)?);
    keys.extend(lab.write_keys(1, 10)?);
    run(&lab.hosts[1], &format!("backup now {STORE}"))?;
    fails(&lab.hosts[0], &restore, 7, "the old cluster may still be running")?;

    power_off(&mut lab, &[1, 2])?;
    run(&lab.hosts[0], &format!("recover --undo --yes {STORE}"))?;
    lab.hosts[0].set_link(true)?;
    run(&lab.hosts[0], &restore)?;
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_recovered_cluster_is_not_rolled_back_by_accident() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 2)?;
    let host = &lab.hosts[0];
    run(host, &format!("backup now {STORE}"))?;
    run(host, &format!("backup fetch latest old.db {STORE}"))?;
    power_off(&mut lab, &[1, 2])?;
    let (host, restore) =
        (&lab.hosts[0], format!("recover --yes {WAIT} --in-place --from-file old.db"));
    run(host, &restore)?;
    let (later, seen) = (lab.write_keys(0, 1)?, revision(&lab, 0)?);

    fails(host, &restore, 7, "the cluster is not lost")?;
    host.run("rm -r /var/lib/etcd/default.before-*/member")?;
    fails(host, "recover --undo --yes", 7, "the old data of node1 is gone")?;
    assert_eq!(lab.missing_keys(0, &later)?, NONE);

    // Now restore the old backup deliberately. The revision must not return to one that clients have seen.
    host.run("systemctl stop etcd")?;
    run(host, &restore)?;
    assert_eq!(lab.missing_keys(0, &later)?, later);
    ensure!(revision(&lab, 0)? > seen + 100_000_000);
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_unfinished_recovery_survives_a_rejoin_and_a_second_disaster() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let mut keys = replicated_keys(&lab, 2)?;
    power_off(&mut lab, &[1, 2])?;
    let (fourth, fifth) = (lab.add_replacement()?, lab.add_replacement()?);
    // The recovery fails at each join, because the host cannot be configured.
    let recover = "recover --yes --wait 20 --ssh node4,node5";
    ensure!(kill_at(&lab.hosts[0], recover, "] export ", Duration::ZERO)?);
    fails(&lab.hosts[0], "recover --yes --abandon", 7, "its cluster has not started")?;
    for host in [fourth, fifth] {
        lab.hosts[host].run("echo '# edited' >> /etc/default/etcd")?;
    }
    fails(&lab.hosts[0], recover, 7, "node4: /etc/default/etcd has changed")?;
    run(
        &lab.hosts[fourth],
        &format!("rejoin --yes {WAIT} --endpoints {}", lab.hosts[0].client_url()),
    )?;
    fails(&lab.hosts[0], recover, 7, "node5: /etc/default/etcd has changed")?;
    keys.extend(lab.write_keys(fourth, 1)?);
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    lab.hosts[fourth].power_off()?;
    wait_for_no_quorum(&lab, 0)?;
    fails(&lab.hosts[0], "recover --yes --wait 1", 7, "--abandon")?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} --abandon --ssh node5"))?;
    lab.wait_for_voters(&[0, fifth])?;
    assert_eq!(lab.missing_keys(fifth, &keys)?, NONE);
    Ok(())
}

/// The operator has followed another guide first, and has moved the manifest away.
#[test]
#[ignore = "long"]
fn a_manifest_that_the_operator_has_moved_is_used() -> Result<()> {
    let mut lab = start(Layout::Kubeadm)?;
    let keys = replicated_keys(&lab, 2)?;
    power_off(&mut lab, &[1, 2])?;
    let host = &lab.hosts[0];
    // The kubelet reads a copy too, and would start the member from it during the recovery.
    host.run("cd /etc/kubernetes/manifests; cp etcd.yaml etcd.yaml.bak")?;
    fails(host, "recover --yes", 7, "etcd.yaml.bak")?;
    host.run("cd /etc/kubernetes/manifests; mv etcd.yaml.bak /root/original; mv etcd.yaml /root/")?;
    ensure!(confirm_once(host, &format!("recover {WAIT}"), &[])?.contains("/root/etcd.yaml)"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    host.run("quorate recover --undo --yes; cmp etcd.yaml original; test ! -e /etc/kubernetes/manifests/etcd.yaml").map(drop)
}

/// The new member would copy the leader's data, and give it a majority whether it is right or wrong.
#[test]
#[ignore = "long"]
fn a_member_does_not_join_voters_that_disagree() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    lab.etcdctl(0, &["put", "marked", "a-sound-value"])?;
    replicated_keys(&lab, 3)?;
    let damage =
        "LC_ALL=C sed -i s/a-sound-value/a-wrong-value/g /var/lib/etcd/default/member/snap/db";
    lab.hosts[2].run(&format!("systemctl stop etcd && {damage} && systemctl start etcd"))?;
    lab.wait_for_voters(&[0, 1, 2])?;
    lab.hosts[1].run("systemctl stop etcd")?;
    fails(&lab.hosts[1], "rejoin --yes", 7, "the other voters hold different data")?;

    // The member that differs may rejoin, because the others agree.
    lab.start_member(1)?;
    lab.wait_for_voters(&[0, 1, 2])?;
    lab.hosts[2].run("systemctl stop etcd")?;
    run(&lab.hosts[2], &format!("rejoin --yes {WAIT}"))?;
    assert!(lab.etcdctl(2, &["get", "marked"])?.contains("a-sound-value"));
    Ok(())
}

/// Otherwise the store would still list the rolled-back cluster as current, and reject the survivor as outdated.
#[test]
#[ignore = "long"]
fn the_printed_rollback_updates_the_store() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 2)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;
    let host = &lab.hosts[0];
    let printed = run(host, &format!("recover --yes {WAIT} {STORE}"))?;
    host.run("systemctl stop etcd")?;
    // The newest backup lists one member, but the lost hosts still need replacements.
    let from_backup = format!("recover --dry-run -v --in-place --from-backup latest {STORE}");
    ensure!(run(host, &from_backup)?.contains("On each replacement host"));

    run(host, &format!("{} --yes", printed_undo(&printed)?))?;
    ensure!(run(host, &format!("recover --dry-run {STORE}"))?.contains("node1, this host"));
    Ok(())
}
