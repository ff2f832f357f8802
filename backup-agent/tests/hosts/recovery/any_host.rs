//! `recover` on the wrong host, as an ordinary user who takes what the screen has selected.

use anyhow::{Context, Result, ensure};
use testbed::hosts::{Lab, OPERATOR_PASSWORD};
use testbed::{LEAVE, MENU, wait_for};

use super::operator::{
    NONE, STORE, WAIT, bring_back, fails, power_off, replicated_keys, run, wait_for_no_quorum,
};
use super::ssh::{SUDO, as_operator, lab_with_operator};
use super::wizard::CONFIGURE_STORE;

const DATA: &str = "/var/lib/etcd/default/member";

fn wizard(lab: &Lab, host: usize, answers: &[(&str, &str)]) -> Result<String> {
    as_operator(&lab.hosts[host], &format!("sudo quorate recover {WAIT}"), answers, 0)
}

fn stop(lab: &Lab, hosts: &[usize]) -> Result<()> {
    hosts.iter().try_for_each(|host| lab.hosts[*host].run("systemctl stop etcd").map(drop))
}

/// As blogs advise. The unit then starts the member again.
fn wipe_and_start(lab: &Lab, hosts: &[usize]) -> Result<()> {
    for host in hosts {
        lab.hosts[*host].run(&format!(
            "rm -r {DATA}; systemctl start --no-block etcd; until test -d {DATA}/wal; do sleep 0.2; done"
        ))?;
    }
    Ok(())
}

fn check_whole(lab: &Lab, hosts: &[usize], keys: &[String]) -> Result<()> {
    lab.wait_for_voters(hosts)?;
    for host in hosts {
        assert_eq!(lab.missing_keys(*host, keys)?, NONE);
    }
    let shown = wizard(lab, hosts[1], &[])?;
    ensure!(
        shown.contains("has a quorum, and needs no recovery") && !shown.contains("(this host)")
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_empty_member_leads_to_the_hosts_with_the_data() -> Result<()> {
    let lab = lab_with_operator()?;
    let mut keys = replicated_keys(&lab, 3)?;
    stop(&lab, &[1])?;
    keys.extend(lab.write_keys(0, 2)?);
    ensure!(lab.missing_keys(2, &keys)?.is_empty());
    stop(&lab, &[0, 2])?;
    wipe_and_start(&lab, &[0])?;
    fails(&lab.hosts[0], "recover --yes", 7, "node1 is empty")?;

    let shown = wizard(&lab, 0, &[SUDO])?;
    ensure!(shown.contains("its data is empty") && shown.contains("host is up, etcd is stopped"));
    ensure!(shown.contains("Recover from node3"));
    check_whole(&lab, &[0, 1, 2], &keys)
}

/// The survivor is behind the store, and its restart has given its WAL the latest time.
#[test]
#[ignore = "long"]
fn a_stale_survivor_does_not_look_newer_than_the_deltas() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let _s3 = lab.start_s3()?;
    let store = format!("--store s3://backups/prod --s3-endpoint {}", lab.s3_endpoint());
    let setup = format!(
        "AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
         quorate backup setup --yes --encrypt-to none --delta-every 1s {store}"
    );
    let mut keys = replicated_keys(&lab, 3)?;
    lab.hosts[0].run(&setup)?;
    lab.hosts[1].run("systemctl stop etcd")?;
    keys.extend(lab.write_keys(0, 5)?);
    lab.hosts[0].run("quorate backup now")?;
    lab.hosts[0].run("systemctl stop etcd && rm -r /var/lib/etcd/default")?;
    power_off(&mut lab, &[2])?;
    lab.hosts[1].run("systemctl start --no-block etcd")?;
    wait_for_no_quorum(&lab, 1)?;

    let script = format!("sudo AWS_EC2_METADATA_DISABLED=true quorate recover {WAIT}");
    let answers = [SUDO, (MENU, "also loses up to"), ("to cancel", "no")];
    ensure!(as_operator(&lab.hosts[0], &script, &answers, 130)?.contains("node2 time unknown"));
    let shown = as_operator(&lab.hosts[0], &script, &[SUDO], 0)?;
    ensure!(!shown.contains("may be running"), "one member of three has no quorum");
    ensure!(shown.contains("If node3 returns, run `rejoin`"));
    ensure!(shown.contains("node2 backs up to s3://backups/prod"));
    check_whole(&lab, &[0, 1], &keys)
}

/// The wiped host is installed again with its old settings. Only the survivor knows the store and its keys.
#[test]
#[ignore = "long"]
fn a_wiped_host_uses_the_store_of_the_survivor() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let _s3 = lab.start_s3()?;
    let store = format!("--store s3://backups/prod --s3-endpoint {}", lab.s3_endpoint());
    let setup = format!(
        "AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
         quorate backup setup --yes --encrypt-to none --delta-every off {store}"
    );
    let mut keys = replicated_keys(&lab, 3)?;
    let advice = "another member's host has no agent";
    ensure!(lab.hosts[1].run(&setup)?.contains(advice));
    ensure!(!lab.hosts[1].run(&setup)?.contains(advice));
    // The tarball installs this server beside etcd. A dry run only looks for it.
    lab.hosts[1].run("install /bin/false /usr/local/bin/quorate-server")?;
    let plan = lab.hosts[1].run(&format!("{setup} --drill-schedule @weekly --dry-run"))?;
    ensure!(plan.contains("every week, with /usr/bin/etcd"), "{plan}");
    keys.extend(replicated_keys(&lab, 3)?);
    power_off(&mut lab, &[2])?;
    let settings = std::fs::read(lab.hosts[0].path("/etc/default/etcd"))?;
    lab.wipe(0)?;
    std::fs::write(lab.hosts[0].path("/etc/default/etcd"), settings)?;
    wait_for_no_quorum(&lab, 1)?;

    let script = format!("sudo AWS_EC2_METADATA_DISABLED=true quorate recover {WAIT}");
    let shown = as_operator(&lab.hosts[0], &script, &[SUDO], 0)?;
    ensure!(shown.contains("using the backup store of node2, s3://backups/prod"));
    ensure!(shown.contains("took a new backup") && !shown.contains("no --store"));
    ensure!(shown.contains("starting node3 with the old data would end the outage without a"));
    ensure!(shown.contains("keep node1 stopped"));
    ensure!(shown.contains("on node1, with node2's settings") && !shown.contains("backup setup"));
    lab.hosts[0].run("systemctl is-active quorate-backup-agent")?;
    lab.hosts[0].run("! grep -rqsx secret /tmp /var/lib/quorate-recovery/work")?;
    let plan = as_operator(&lab.hosts[0], &format!("{script} --undo --dry-run"), &[], 0)?;
    ensure!(plan.contains("using the settings of quorate-backup-agent.service"));
    // Without an agent, the undo borrows the store again.
    let saved = "/etc/default/quorate-backup-agent";
    let drop_ins = "/etc/systemd/system/quorate-backup-agent.service.d";
    lab.hosts[0].run(&format!(
        "systemctl disable --now quorate-backup-agent 2>&1; mv {saved} {drop_ins} /root/"
    ))?;
    let plan = as_operator(&lab.hosts[0], &format!("{script} --undo --dry-run"), &[SUDO], 0)?;
    ensure!(plan.contains("using the backup store of node2"));
    lab.hosts[0].run(&format!(
        "mv /root/quorate-backup-agent {saved}; mv /root/quorate-backup-agent.service.d {drop_ins}
         systemctl daemon-reload"
    ))?;
    wait_for("the agent of node2 to follow", || {
        lab.hosts[1].run("quorate backup status | grep 'Next backup.*by node2'")
    })?;
    for host in [0, 1] {
        let change = |flags| lab.hosts[host].run(&format!("{setup} --dry-run {flags}"));
        let plan = change("--keep-daily 90")?;
        ensure!(plan.contains("change --keep-daily from 7 to 90, for every host"), "{plan}");
        ensure!(!change("")?.contains("for every host"));
    }

    lab.wipe(2)?;
    let rejoin = format!("rejoin --yes {WAIT} --endpoints {}", lab.hosts[0].client_url());
    let shown = run(&lab.hosts[2], &rejoin)?;
    ensure!(!shown.contains("stopped node3") && !shown.contains("old data"));
    lab.hosts[2].run("! ls -d /var/lib/etcd/*.before-*")?;
    check_whole(&lab, &[0, 1, 2], &keys)
}

#[test]
#[ignore = "long"]
fn stopped_hosts_are_preferred_to_an_older_backup() -> Result<()> {
    let lab = lab_with_operator()?;
    let mut keys = replicated_keys(&lab, 2)?;
    lab.hosts[0].run(&format!("{CONFIGURE_STORE}; quorate backup now"))?;
    keys.extend(replicated_keys(&lab, 4)?);
    stop(&lab, &[0, 1, 2])?;
    lab.hosts[0].run(&format!("rm -r {DATA}"))?;
    let plan = run(&lab.hosts[0], "recover --dry-run")?;
    ensure!(plan.contains("node2 and node3 may have newer data") && !plan.contains("not respond"));
    ensure!(Vec::from_iter(plan.split_whitespace()).join(" ").contains("may be enough"), "{plan}");
    fails(&lab.hosts[0], "recover --yes", 7, "node2 and node3 may have newer data")?;
    fails(&lab.hosts[0], "recover --yes", 7, "Starting etcd there may be enough")?;
    run(&lab.hosts[0], "recover --yes --dry-run --without-other-hosts")?;
    let script = "sudo quorate recover --dry-run --from-backup latest --ssh node2";
    let plan = as_operator(&lab.hosts[0], script, &[SUDO], 0)?;
    ensure!(plan.contains("up to 4 writes after that state, kept on node2 in /var/lib/etcd/"));

    let shown = wizard(&lab, 0, &[SUDO])?;
    ensure!(shown.contains("Start node2 and node3, which loses nothing"));
    ensure!(shown.contains("Rejoin node1") && !shown.contains("Recover from"));
    check_whole(&lab, &[0, 1, 2], &keys)
}

#[test]
#[ignore = "long"]
fn two_wiped_members_do_not_outvote_the_third() -> Result<()> {
    let lab = lab_with_operator()?;
    let keys = replicated_keys(&lab, 12)?;
    stop(&lab, &[0, 1, 2])?;
    wipe_and_start(&lab, &[0, 1])?;
    let stray = lab.write_keys(0, 3)?;

    let shown = wizard(&lab, 1, &[SUDO])?;
    ensure!(shown.contains("lacks data that node3 has") && shown.contains("Recover from node3"));
    ensure!(shown.contains("writes to a cluster that was started empty, kept on node"));
    assert_eq!(lab.missing_keys(0, &stray)?, stray);
    ensure!(shown.contains("To see which keys were set aside, run this on node"));
    check_whole(&lab, &[0, 1, 2], &keys)
}

#[test]
#[ignore = "long"]
fn the_old_majority_is_led_to_the_recovered_cluster() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let mut keys = replicated_keys(&lab, 3)?;
    lab.hosts[0].run("quorate backup setup --yes --delta-every off --store /mnt/shared/etcd")?;
    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;
    let shown = wizard(&lab, 0, &[])?;
    ensure!(shown.matches("to continue").count() == 1 && !shown.contains("? "));
    ensure!(wizard(&lab, 0, &[])?.contains("needs no recovery"));
    bring_back(&mut lab, 1)?;
    bring_back(&mut lab, 2)?;
    keys.extend(lab.write_keys(0, 2)?);
    lab.write_keys(1, 5)?;
    lab.hosts[2].remove_tools()?;
    fails(&lab.hosts[1], "recover --yes", 7, "an obsolete one runs on node2 and node3")?;
    let plan = run(&lab.hosts[1], "rejoin --dry-run")?;
    ensure!(
        plan.contains(&lab.hosts[0].client_url()) && plan.contains("5 keys that the cluster lacks")
    );

    let script = format!("sudo quorate recover {WAIT} --store /mnt/shared/etcd");
    let shown = as_operator(&lab.hosts[1], &script, &[SUDO], 0)?;
    ensure!(shown.contains("Two clusters are running"));
    ensure!(shown.matches("5 keys that the cluster lacks, kept on node").count() == 2);
    for host in &lab.hosts {
        host.run("systemctl is-active quorate-backup-agent")?;
    }
    // The host without our tools has the writes that were set aside, and the printed command lists them.
    let on_third = shown.split_once("On node3: The old data").context("no next step")?.1;
    let command = on_third.split('`').nth(1).context("no command")?;
    ensure!(lab.hosts[2].run(command)?.contains("/acknowledged/"));
    check_whole(&lab, &[0, 1, 2], &keys)
}

/// The old members' data does not list the host on which the cluster was recovered. Only the backups do.
#[test]
#[ignore = "long"]
fn old_hosts_are_led_to_a_cluster_at_a_new_address() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let mut keys = replicated_keys(&lab, 3)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    // An agent's lease shows that the new cluster is no rehearsal.
    let agent = format!("quorate backup run --schedule @yearly --lease-duration 6s {STORE}");
    lab.hosts[0].run(&format!("systemd-run --setenv=AWS_EC2_METADATA_DISABLED=true {agent}"))?;
    let wait_for_lease = |lab: &Lab, reach: &str| {
        wait_for("the lease", || {
            lab.hosts[0].run(&format!("grep '{reach}' /mnt/shared/*/lease.json"))
        })
    };
    wait_for_lease(&lab, "quorum")?;
    power_off(&mut lab, &[1, 2])?;
    wait_for_lease(&lab, "without_quorum")?;
    power_off(&mut lab, &[0])?;
    let new = lab.add_replacement()?;
    run(&lab.hosts[new], &format!("recover --yes {WAIT} {STORE} --in-place --from-backup latest"))?;
    keys.extend(lab.write_keys(new, 2)?);
    run(&lab.hosts[new], &format!("backup now {STORE}"))?;

    bring_back(&mut lab, 0)?;
    fails(&lab.hosts[0], &format!("recover --yes {WAIT} {STORE}"), 7, "single-member cluster")?;

    bring_back(&mut lab, 1)?;
    bring_back(&mut lab, 2)?;
    lab.wait_for_voters(&[0, 1, 2])?;
    lab.etcdctl(1, &["del", &keys[0]])?;
    // The successor has no agent, and no address of the old cluster.
    let rollback = format!("recover --yes {WAIT} {STORE} --roll-back --from-backup latest");
    fails(&lab.hosts[0], &rollback, 7, "a recovery has replaced it")?;
    let script = format!("sudo quorate recover {WAIT} {STORE}");
    // The members join. Their backups are left to the operator, because `setup` does not take over a directory of root's.
    let shown = as_operator(&lab.hosts[0], &script, &[SUDO], 0)?;
    ensure!(shown.contains("Two clusters are running") && shown.contains("the deletion of 1 key"));
    ensure!(shown.contains("On node2: Schedule backups") && !shown.contains("schedule backups to"));
    check_whole(&lab, &[new, 0, 1, 2], &keys)
}

/// The new cluster has the old ID, and its own backup is the newest.
#[test]
#[ignore = "long"]
fn an_empty_cluster_gets_its_backup() -> Result<()> {
    let lab = lab_with_operator()?;
    let keys = replicated_keys(&lab, 30)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    stop(&lab, &[0, 1, 2])?;
    wipe_and_start(&lab, &[0, 1, 2])?;
    lab.wait_for_voters(&[0, 1, 2])?;
    lab.hosts[0].run(&format!("quorate backup now {STORE} || true"))?;

    let answers = [(MENU, "A backup store"), ("Backup store", "/mnt/shared"), SUDO];
    let shown = wizard(&lab, 2, &answers)?;
    ensure!(shown.contains("has a quorum, but is empty"));
    check_whole(&lab, &[0, 1, 2], &keys)
}

/// All addresses change, and the operator has only the bucket and its keys.
#[test]
#[ignore = "long"]
fn a_total_loss_is_recovered_onto_blank_hosts() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let _s3 = lab.start_s3()?;
    let keys = replicated_keys(&lab, 3)?;
    let endpoint = lab.s3_endpoint();
    lab.hosts[0].run(&format!(
        "AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret quorate backup now \
         --store s3://backups/prod --s3-endpoint {endpoint}"
    ))?;
    power_off(&mut lab, &[0, 1, 2])?;
    let new = [lab.add_replacement()?, lab.add_replacement()?, lab.add_replacement()?];
    let host = &lab.hosts[new[0]];
    host.run("mkdir away; mv /etc/default/etcd $(systemctl show -P FragmentPath etcd) away; systemctl daemon-reload")?;
    let store = [
        ("Backup store", "s3://backups/prod"),
        ("S3 endpoint", &endpoint),
        ("Region", ""),
        ("Access key", "id"),
        ("Secret", "secret"),
    ];
    let script = format!("sudo AWS_EC2_METADATA_DISABLED=true quorate recover {WAIT}");
    let shown = as_operator(host, &script, &store, 7)?;
    ensure!(shown.contains("etcd 3.6.18") && shown.contains("DO NOT START IT"));

    host.run("mv away/etcd /etc/default/; mv away/etcd.service /lib/systemd/system/; systemctl daemon-reload")?;
    let add = [(MENU, "Add hosts"), ("Hosts to add", "node5 node6"), (SUDO.0, OPERATOR_PASSWORD)];
    let answers = [&[(MENU, "A backup store")], &store[..], &add].concat();
    as_operator(host, &script, &answers, 0)?;
    for index in &new {
        lab.hosts[*index].run("systemctl is-active quorate-backup-agent")?;
    }
    check_whole(&lab, &new, &keys)
}

#[test]
#[ignore = "long"]
fn a_healthy_cluster_is_quiet_after_a_rollback_and_a_drill() -> Result<()> {
    let lab = lab_with_operator()?;
    let keys = replicated_keys(&lab, 2)?;
    for host in &lab.hosts {
        host.run(CONFIGURE_STORE)?;
    }
    lab.hosts[0].run("quorate backup now; quorate backup drill")?;
    replicated_keys(&lab, 40)?;
    check_whole(&lab, &[0, 1, 2], &keys)?;
    let script = "sudo quorate recover --roll-back --from-backup latest --ssh node2,node3";
    let shown = as_operator(&lab.hosts[0], script, &[SUDO], 0)?;
    ensure!(shown.contains("up to 40 writes after that state"));
    check_whole(&lab, &[1, 0, 2], &keys)?;

    // Whoever leaves a question has changed nothing.
    stop(&lab, &[2])?;
    let shown = as_operator(&lab.hosts[0], "sudo quorate recover", &[(MENU, LEAVE)], 7)?;
    ensure!(shown.contains("Add --ssh node3"));
    ensure!(wizard(&lab, 0, &[SUDO])?.contains("Started node3"));
    check_whole(&lab, &[0, 2, 1], &keys)
}

/// A tool such as Ansible sets the hosts up again, so the cluster has the ID that it had before its recovery.
#[test]
#[ignore = "long"]
fn the_backups_of_a_first_id_are_not_mistaken_for_the_newest() -> Result<()> {
    let lab = lab_with_operator()?;
    let mut keys = replicated_keys(&lab, 30)?;
    for host in &lab.hosts {
        host.run(&format!("{CONFIGURE_STORE}; cp /etc/default/etcd first"))?;
    }
    let host = &lab.hosts[0];
    run(host, "backup now")?;
    let script = "sudo quorate recover --roll-back --from-backup latest --ssh node2,node3";
    as_operator(host, script, &[SUDO], 0)?;
    keys.extend(replicated_keys(&lab, 5)?);
    run(host, "backup now")?;
    stop(&lab, &[0, 1, 2])?;
    for host in &lab.hosts {
        host.run("cp first /etc/default/etcd")?;
    }
    wipe_and_start(&lab, &[0, 1, 2])?;
    lab.wait_for_voters(&[0, 1, 2])?;

    let alert = host.run("quorate backup now || true; quorate backup list 2>&1")?;
    ensure!(
        alert.contains("That backup is out of date") && !alert.contains("restore-keys"),
        "{alert}"
    );
    ensure!(wizard(&lab, 1, &[SUDO])?.contains("a recovery has replaced it"));
    check_whole(&lab, &[0, 1, 2], &keys)
}
