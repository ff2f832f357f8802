//! What a recovery and a rejoin refuse, what they preserve, and `--undo`.

use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{Version, programs};

use super::operator::{
    NONE, WAIT, confirm_once, etcd, fails, kill_at, power_off, replicated_keys, run, start,
    wait_for_no_quorum,
};

const LABEL: (&str, &[u8]) = ("security.selinux", b"system_u:object_r:var_lib_t:s0\0");
const DATA: &str = "/var/lib/etcd/default";

#[test]
#[ignore = "long"]
fn nothing_changes_until_every_check_passes() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    lab.etcdctl(0, &["user", "add", "root:secret"])?;
    lab.etcdctl(0, &["user", "grant-role", "root", "root"])?;
    let keys = replicated_keys(&lab, 2)?;
    fails(&lab.hosts[0], "recover --yes", 7, "the cluster is not lost: node1 has a quorum")?;
    lab.etcdctl(0, &["auth", "enable"])?;
    // The plan reads the users from the database, which lags behind the log until a clean stop.
    lab.hosts[0].run("systemctl stop etcd; echo secret > right; echo guess > wrong")?;
    let root = "recover --yes --user root --password-file right";
    fails(&lab.hosts[0], root, 7, "the cluster is not lost")?;
    lab.hosts[2].power_off()?;
    wait_for_no_quorum(&lab, 1)?;
    let host = &lab.hosts[0];
    fails(host, "recover --yes", 7, "old members are still running on other hosts: node2")?;
    fails(host, "recover --yes --ssh node2,nobody@node2", 7, "ssh to nobody@node2 failed")?;
    fails(host, "recover --yes --ssh=-v", 2, "expected [USER@]HOST")?;
    fails(host, "recover --yes --ssh node2", 7, "authentication enabled")?;
    let root = format!("{root} {WAIT} --ssh node2");
    fails(host, &root.replace("right", "wrong"), 7, "the password of \"root\" is wrong")?;
    fails(host, &format!("{root} --store file:///etc/hostname"), 7, "cannot use the backup store")?;
    fails(
        host,
        &format!("{root} --cacert /etc/etcd/pki/server.key"),
        7,
        "cannot read /etc/etcd/pki/server.key",
    )?;

    let other = &lab.hosts[1];
    other.run("cd /etc/etcd/pki; cp -a server.crt own.crt; cp -a server.key own.key")?;
    host.run("ssh node2 'cat > /etc/etcd/pki/server.crt' < /etc/etcd/pki/server.crt")?;
    fails(host, &root, 7, "node2: cannot use /etc/etcd/pki/server.crt")?;
    host.run("ssh node2 'cat > /etc/etcd/pki/server.key' < /etc/etcd/pki/server.key")?;
    fails(host, &root, 7, &format!("is not valid for {}", other.address))?;
    other.run("cd /etc/etcd/pki; mv own.crt server.crt; mv own.key server.key")?;
    host.run("mkdir locked; mount -t tmpfs -o ro tmpfs locked")?;
    fails(host, &format!("{root} --store file:///root/locked"), 7, "cannot use the backup store")?;
    fails(host, &format!("{root} --store file:///root/unmounted"), 7, "does not exist")?;
    host.run("mkdir small; mount -t tmpfs -o size=1m tmpfs small")?;
    fails(host, &format!("{root} --work-dir small/work"), 7, "free, but needs")?;
    other.run("systemctl is-active etcd")?;
    host.run(&format!("test -e {DATA}/member; test ! -e /var/lib/quorate-recovery/work"))?;

    // etcdctl's variables work too, and win over the detected files.
    let recover = format!("ETCDCTL_USER=root:secret quorate recover --yes {WAIT} --ssh node2");
    let refused =
        host.run(&format!("ETCDCTL_CACERT=/etc/hostname {recover}")).expect_err("not a CA");
    ensure!(format!("{refused:#}").contains("cannot read /etc/hostname"), "{refused:#}");
    host.run(&recover)?;
    let read = lab.etcdctl(1, &["--user=root:secret", "get", &keys[1]])?;
    ensure!(read.contains(&keys[1]));
    Ok(())
}

/// The member runs as the user `etcd`, and only root has no route to the other hosts.
#[test]
#[ignore = "long"]
fn a_cluster_that_only_the_shell_cannot_reach_is_not_lost() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 1)?;
    let host = &lab.hosts[0];
    for address in lab.hosts[1..].iter().map(|other| other.address) {
        host.run(&format!("ip rule add uidrange 0-0 to {address} unreachable"))?;
        ensure!(host.run(&format!("echo > /dev/tcp/{address}/2380")).is_err());
    }
    let before = host.run("systemctl show --property MainPID etcd")?;
    for flags in ["", "--others-are-off"] {
        fails(
            host,
            &format!("recover --yes {flags}"),
            7,
            "the cluster is not lost: node1 has a quorum",
        )?;
    }
    // A member that rejects our certificate has not said that it lacks a quorum.
    host.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout other.key -out other.crt")?;
    let cause = "the client certificate other.crt was not issued by";
    fails(host, "recover --yes --cert other.crt --key other.key", 7, cause)?;
    assert_eq!(host.run("systemctl show --property MainPID etcd")?, before);
    lab.write_keys(0, 1).map(drop)
}

/// The data directory of the first host is a mount point with a label. The second host has the newest data.
#[test]
#[ignore = "long"]
fn the_newest_survivor_is_recovered_with_the_old_owner_and_label() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    lab.hosts[0].run(&format!(
        "systemctl stop etcd; mount --bind {DATA} {DATA}; chmod 750 {DATA}/member"
    ))?;
    setxattr(lab.hosts[0].path(&format!("{DATA}/member")), LABEL.0, LABEL.1, XattrFlags::empty())?;
    let keys = lab.write_keys(1, 3)?;
    ensure!(lab.missing_keys(1, &keys)?.is_empty());
    lab.hosts[2].power_off()?;

    let printed = run(&lab.hosts[0], &format!("recover -v --yes {WAIT} --ssh node2"))?;
    ensure!(printed.contains(&format!("Recovered from {DATA} of node2")));
    ensure!(printed.contains("-ETCD_INITIAL_CLUSTER_STATE=\"new\"\n"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    let host = &lab.hosts[0];
    host.run(&format!(
        "test -e {DATA}/before-*/member/snap/db; ssh node2 test -e {DATA}.before-*/member"
    ))?;
    assert_eq!(
        host.run(&format!("find {DATA}/member ! -user etcd; stat -c %a {DATA}/member"))?,
        "750\n"
    );
    let mut label = [0; 64];
    let length = getxattr(host.path(&format!("{DATA}/member/snap/db")), LABEL.0, &mut label[..])?;
    assert_eq!(&label[..length], LABEL.1);
    Ok(())
}

#[test]
#[ignore = "long"]
fn undo_brings_the_old_units_back() -> Result<()> {
    undo(start(Layout::Systemd)?).map(drop)
}

#[test]
#[ignore = "long"]
fn undo_brings_the_old_containers_back() -> Result<()> {
    undo(start(Layout::Podman)?).map(drop)
}

#[test]
#[ignore = "long"]
fn undo_brings_the_old_static_pods_and_the_api_back() -> Result<()> {
    let lab = undo(Lab::start(Plan::new(Layout::Kubeadm, etcd(Version::V3_6_18)))?)?;
    lab.hosts[0].run("test ! -e /etc/kubernetes/quorate-stopped")?;
    lab.kubeconfig().wait_ready()
}

#[test]
#[ignore = "long"]
fn undo_removes_an_earlier_hold_from_a_member_with_data() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let mut lab = Lab::start(Plan { api_servers: 0, ..plan })?;
    replicated_keys(&lab, 2)?;
    power_off(&mut lab, &[1, 2])?;
    let host = &lab.hosts[0];
    let directory = "/etc/systemd/system/etcd.service.d";
    let hold = format!("{directory}/zz-quorate-stopped.conf");
    host.run(&format!(
        "systemctl stop etcd && mkdir -p {directory} &&
        printf '[Unit]\\nConditionPathExists=!{hold}\\n' > {hold} && systemctl daemon-reload"
    ))?;
    run(host, &format!("recover --yes {WAIT}"))?;
    run(host, "recover --undo --yes")?;
    host.run(&format!("test ! -e {hold}")).map(drop)
}

/// Recovers onto a replacement, and undoes that with an interruption. The old cluster then has its old data and settings.
fn undo(mut lab: Lab) -> Result<Lab> {
    let keys = replicated_keys(&lab, 2)?;
    let settings = "cat /etc/default/etcd /etc/kubernetes/manifests/* /etc/systemd/system/etcd.service.d/* || true
        podman inspect --format '{{.Name}} {{.Args}} {{.HostConfig.RestartPolicy.Name}}' $(podman ps -aq) || true";
    let before = lab.hosts[0].run(settings)?;
    power_off(&mut lab, &[1, 2])?;
    let fourth = lab.add_replacement()?;
    let prepared = lab.hosts[fourth].run(settings)?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} --ssh node4"))?;
    let later = lab.write_keys(fourth, 1)?;
    assert_ne!(lab.hosts[fourth].run(settings)?, prepared);
    // The restored member keeps its container.
    assert_eq!(lab.hosts[0].run(settings)? == before, before.contains("always"));

    ensure!(kill_at(
        &lab.hosts[0],
        "recover --undo --yes",
        "node4 has its old data",
        Duration::ZERO
    )?);
    fails(&lab.hosts[0], "recover --yes", 7, "partly rolled back")?;
    ensure!(run(&lab.hosts[0], "recover --undo --yes")?.contains("are only in"));
    assert_eq!(lab.hosts[0].run(settings)?, before);
    assert_eq!(lab.hosts[fourth].run(settings)?, prepared);
    [1, 2].into_iter().try_for_each(|host| lab.hosts[host].power_on())?;
    lab.wait_for_voters(&[0, 1, 2])?;
    assert_eq!(lab.missing_keys(0, &[keys, later.clone()].concat())?, later);
    Ok(lab)
}

/// A host joins the recovered cluster, and then the first member's new data breaks, a little more each time.
#[test]
#[ignore = "long"]
fn undo_does_not_overlook_a_later_member_when_the_data_is_damaged() -> Result<()> {
    let mut lab = Lab::start(Plan {
        api_servers: 0,
        ..Plan::new(Layout::Systemd, programs::server().to_owned())
    })?;
    lab.etcdctl(0, &["put", "marked", "a-sound-value"])?;
    let keys = replicated_keys(&lab, 2)?;
    power_off(&mut lab, &[1, 2])?;
    let fourth = lab.add_replacement()?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT}"))?;
    let rejoin = format!("rejoin --yes {WAIT} --endpoints {}", lab.hosts[0].client_url());
    run(&lab.hosts[fourth], &rejoin)?;
    lab.write_keys(0, 2)?;

    let (host, undo) = (&lab.hosts[0], "recover --undo --yes");
    host.run(&format!(
        "systemctl stop etcd; cd {DATA}/member/snap/state
        LC_ALL=C sed -i s/a-sound-value/a-wrong-value/ *.values; grep -q a-wrong-value *.values"
    ))?;
    fails(host, undo, 7, "node4 is a voter of the recovered cluster")?;

    let unknown = "cannot tell whether members have joined";
    host.run(&format!("mv {DATA}/member recovered"))?;
    fails(host, undo, 7, unknown)?;
    host.run(&format!("cp -a {DATA}.before-*/member {DATA}/"))?;
    fails(host, undo, 7, "it belongs to another cluster")?;
    host.run(&format!(
        "rm -r {DATA}/member; mv recovered {DATA}/member
        for file in {DATA}/member/wal/*.wal; do echo garbage > $file; done"
    ))?;
    fails(host, undo, 7, unknown)?;
    fails(host, undo, 7, "--others-are-off")?;

    lab.hosts[fourth].power_off()?;
    let printed = run(&lab.hosts[0], &format!("{undo} --others-are-off"))?;
    ensure!(printed.contains(&format!("warning: {unknown}")));
    [1, 2].into_iter().try_for_each(|host| lab.hosts[host].power_on())?;
    lab.wait_for_voters(&[0, 1, 2])?;
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

/// The backup service keeps running throughout. `recover` gets its store and credentials only from that service's settings.
#[test]
#[ignore = "long"]
fn after_setup_a_recovery_needs_no_flags() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    lab.etcdctl(0, &["user", "add", "root:secret"])?;
    lab.etcdctl(0, &["user", "grant-role", "root", "root"])?;
    let keys = replicated_keys(&lab, 2)?;
    lab.etcdctl(0, &["auth", "enable"])?;
    lab.hosts[0].run(
        "ETCDCTL_USER=root:secret quorate backup setup --yes --delta-every off --store file:///mnt/shared/etcd",
    )?;
    power_off(&mut lab, &[1, 2])?;

    let host = &lab.hosts[0];
    let shown = confirm_once(host, "recover -v", &[])?;
    ensure!(shown.contains("equal to backup") && shown.contains("stored as backup"));
    ensure!(
        shown.find("checked: serving") < shown.find("stored as backup"),
        "the upload delays writes"
    );
    ensure!(lab.etcdctl(0, &["--user=root:secret", "get", &keys[1]])?.contains(&keys[1]));
    // The service's account can still use everything that root has written, and `latest` is the new cluster.
    host.run("test -z \"$(find /mnt/shared/etcd ! -user quorate-backup)\"; systemctl is-active quorate-backup-agent")?;
    ensure!(
        run(host, "backup verify latest")?.contains("-10000000"),
        "`latest` lacks the raised revision"
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_host_that_is_lost_during_the_recovery_can_be_left_out() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 1)?;
    power_off(&mut lab, &[1, 2])?;
    let (fourth, fifth) = (lab.add_replacement()?, lab.add_replacement()?);
    // Its member never starts, so it stays a learner.
    lab.hosts[fourth].run("rm /usr/bin/etcd")?;
    fails(&lab.hosts[0], "recover --yes --ssh node4,node5", 8, "its binary cannot be executed")?;
    lab.hosts[fourth].power_off()?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} --leave-out node4"))?;
    lab.wait_for_voters(&[0, fifth])
}

#[test]
#[ignore = "long"]
fn rejoin_replaces_only_a_failed_member() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 2)?;
    ensure!(run(&lab.hosts[1], "rejoin --yes")?.contains("Nothing to do"));
    let fourth = lab.add_replacement()?;
    let rejoin = format!("rejoin {WAIT} --endpoints {}", lab.hosts[0].client_url());
    fails(&lab.hosts[fourth], &format!("{rejoin} --yes --replace node3"), 7, "it is running")?;
    lab.hosts[2].power_off()?;
    let host = &lab.hosts[fourth];
    let lost = format!("rejoin --yes --dial-timeout 1 --endpoints {}", lab.hosts[2].client_url());
    fails(host, &lost, 7, "connection timed out after 1s")?;
    fails(host, &format!("{rejoin} --yes"), 7, "while others do not respond")?;

    host.run("mv /usr/bin/etcd /root/")?;
    ensure!(kill_at(
        host,
        &format!("{rejoin} --yes --replace node3"),
        "] promote ",
        Duration::ZERO
    )?);
    run(host, "rejoin --undo --yes")?;
    lab.wait_for_voters(&[0, 1])?;
    host.run(
        "mv /root/etcd /usr/bin/; grep -q '^ETCD_INITIAL_CLUSTER_STATE=\"new\"' /etc/default/etcd",
    )?;
    for text in ["] stop ", "no old data", "as a learner", "] make the edits", "] promote "] {
        ensure!(kill_at(host, &format!("{rejoin} --yes"), text, Duration::ZERO)?, "{text}");
    }
    run(host, "rejoin --yes")?;
    lab.wait_for_voters(&[0, 1, fourth])?;

    // The same host, after its disk has failed.
    lab.hosts[1].run(&format!("systemctl stop etcd; rm -r {DATA}"))?;
    confirm_once(&lab.hosts[1], "rejoin", &[])?;
    lab.wait_for_voters(&[0, 1, fourth])?;
    assert_eq!(lab.missing_keys(1, &keys)?, NONE);
    Ok(())
}
