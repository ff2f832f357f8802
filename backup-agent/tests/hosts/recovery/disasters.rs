//! Every disaster on each server and in each layout, with an API server and an informer. Each ends
//! with three voters that hold every acknowledged write.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{Version, output, programs, thorough, wait_for};

use super::operator::{
    NONE, STORE, WAIT, bring_back, confirm_once, etcd, fails, kill_at, power_off, replicated_keys,
    run,
};
use super::pairs::missing_pairs;

/// Causes a disaster and recovers from it. Returns the hosts of the three voters.
type Disaster = fn(&mut Lab) -> Result<[usize; 3]>;

/// The old hosts stay lost. The survivor recovers alone, and two replacements join later.
fn two_lost(lab: &mut Lab) -> Result<[usize; 3]> {
    power_off(lab, &[1, 2])?;
    let shown = confirm_once(&lab.hosts[0], "recover", &[])?;
    ensure!(shown.contains("node2 and node3 do not respond"));
    let lines: Vec<_> = shown.lines().collect();
    let n_before = lines.iter().position(|line| line.contains("to continue")).unwrap_or(usize::MAX);
    ensure!(n_before < 24, "{n_before} lines before the confirmation");
    lab.wait_for_voters(&[0])?;
    let (fourth, fifth) = (lab.add_replacement()?, lab.add_replacement()?);
    // This replacement is started too early, and forms a separate cluster.
    lab.start_member(fourth)?;
    lab.wait_for_voters(&[fourth])?;
    for host in [fourth, fifth] {
        run(
            &lab.hosts[host],
            &format!("rejoin --yes {WAIT} --endpoints {}", lab.hosts[0].client_url()),
        )?;
    }
    Ok([0, fourth, fifth])
}

/// Only the store is left. One host is reached through sudo, and one has never had the agent.
fn all_lost(lab: &mut Lab) -> Result<[usize; 3]> {
    let [ca, cert, key] = lab.credentials().map(|path| path.display().to_string());
    let mut backup = Command::new(programs::quorate());
    backup.args(["backup", "now", "--endpoints", &lab.hosts[0].client_url()]);
    backup.args(["--cacert", &ca, "--cert", &cert, "--key", &key]);
    output(backup.arg(format!("--store=file://{}", lab.dir().join("shared").display())))?;
    power_off(lab, &[0, 1, 2])?;
    (0..3).try_for_each(|host| lab.wipe(host))?;
    lab.hosts[1].remove_tools()?;
    let shown = confirm_once(
        &lab.hosts[0],
        &format!("recover {WAIT} {STORE} --ssh admin@node2,node3"),
        &["yse"],
    )?;
    ensure!(shown.contains("Copying this program to admin@node2") && !shown.contains("to node3:"));
    // The copy has every tool, so the checks at the end can use it.
    lab.hosts[1].run("ln -s /var/lib/quorate-recovery/release-*/quorate /usr/bin/quorate")?;
    Ok([0, 1, 2])
}

/// The replacements have other names and addresses. Afterwards the survivor reboots.
fn new_addresses(lab: &mut Lab) -> Result<[usize; 3]> {
    power_off(lab, &[1, 2])?;
    let (fourth, fifth) = (lab.add_replacement()?, lab.add_replacement()?);
    lab.start_member(fourth)?;
    lab.wait_for_voters(&[fourth])?;
    confirm_once(&lab.hosts[0], &format!("recover {WAIT} --ssh node1,node4,node5"), &[])?;
    lab.hosts[0].power_off()?;
    lab.hosts[0].power_on()?;
    Ok([0, fourth, fifth])
}

/// A lost host boots in the middle of the recovery, and the survivor's host reboots too.
fn old_host_returns(lab: &mut Lab) -> Result<[usize; 3]> {
    power_off(lab, &[1, 2])?;
    ensure!(kill_at(&lab.hosts[0], "recover --yes", "] export ", Duration::ZERO)?);
    lab.hosts[0].power_off()?;
    bring_back(lab, 1)?;
    lab.hosts[0].power_on()?;
    fails(&lab.hosts[0], "recover --yes", 7, "may have newer data than this recovery: node2")?;
    let resumed = run(&lab.hosts[0], &format!("recover --yes {WAIT} --without-later-writes"))?;
    ensure!(resumed.contains("node2 came back with old data"));
    bring_back(lab, 2)?;
    // The two old members form the old cluster again.
    lab.write_keys(1, 1)?;
    fails(&lab.hosts[0], "recover --yes", 8, "two clusters are running")?;
    let diagnosis = lab.hosts[0].run("! quorate doctor")?;
    ensure!(diagnosis.contains("the old one is back after a recovery"), "{diagnosis}");
    let rejoin = format!("rejoin --yes {WAIT}");
    let left = run(&lab.hosts[1], &format!("{rejoin} --endpoints {}", lab.hosts[0].client_url()))?;
    ensure!(left.contains("still has a quorum"), "{left}");
    run(&lab.hosts[2], &rejoin)?;
    Ok([0, 1, 2])
}

/// Both lost hosts boot before the recovered cluster has started. The operator decides to discard their cluster.
fn old_majority_returns(lab: &mut Lab) -> Result<[usize; 3]> {
    power_off(lab, &[1, 2])?;
    ensure!(kill_at(&lab.hosts[0], "recover --yes", "] export ", Duration::ZERO)?);
    [1, 2].into_iter().try_for_each(|host| bring_back(lab, host))?;
    fails(&lab.hosts[0], "recover --yes", 7, "the old cluster is back")?;
    lab.hosts[2].power_off()?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} --without-later-writes"))?;
    run(&lab.hosts[1], &format!("rejoin --yes {WAIT}"))?;
    bring_back(lab, 2)?;
    run(&lab.hosts[2], &format!("rejoin --yes {WAIT}"))?;
    Ok([0, 1, 2])
}

/// The only survivor is not on the host that runs `recover`.
fn lose_all_but_the_second(lab: &mut Lab) -> Result<String> {
    power_off(lab, &[0, 2])?;
    [0, 2].into_iter().try_for_each(|host| lab.wipe(host))?;
    Ok(format!("recover --yes {WAIT} {STORE} --ssh node2,node3"))
}

fn wizard_killed(lab: &mut Lab) -> Result<[usize; 3]> {
    let mut command = lose_all_but_the_second(lab)?;
    let mut step = 1;
    while kill_at(
        &lab.hosts[0],
        &command,
        &format!("[{step}/"),
        Duration::from_millis(step % 3 * 100),
    )? {
        step += 1;
        // Once the recovery has begun to stop services, it can be resumed without --ssh.
        if step > 3 {
            command = format!("recover --yes {WAIT} {STORE}");
        }
    }
    ensure!(step > 11, "the recovery had only {step} steps");
    Ok([0, 1, 2])
}

/// For each host, the first attempt of every operation is killed, after 10 to 190 ms.
const KILLING_SSH: &str = r#"cat > /usr/local/bin/ssh <<'END'
#!/bin/bash
[[ ${!#} = *host-operation ]] || exec /usr/bin/ssh "$@"
count=/run/ssh-count-${*: -2:1}
echo >> "$count"
n=$(wc -l < "$count")
((n % 2)) || exec /usr/bin/ssh "$@"
exec timeout --signal KILL "0.$(printf %02d $((n % 20)))" /usr/bin/ssh "$@"
END
chmod +x /usr/local/bin/ssh"#;

fn ssh_killed(lab: &mut Lab) -> Result<[usize; 3]> {
    let command = lose_all_but_the_second(lab)?;
    lab.hosts[0].run(KILLING_SSH)?;
    ensure!(run(&lab.hosts[0], &command)?.contains("retrying"));
    Ok([0, 1, 2])
}

fn check(layout: Layout, server: PathBuf, disaster: Disaster) -> Result<()> {
    // An API server costs more CPU time than everything else.
    let is_kubeadm = layout == Layout::Kubeadm;
    let api_servers = usize::from(thorough(is_kubeadm, true));
    let mut lab =
        Lab::start(Plan { api_servers, controllers: is_kubeadm, ..Plan::new(layout, server) })?;
    let informer = (api_servers > 0).then(|| lab.informer()).transpose()?;
    let n_lists = informer.as_ref().map(|informer| informer.lists());
    let mut keys = replicated_keys(&lab, 5)?;

    let voters = disaster(&mut lab).inspect_err(|_| {
        lab.hosts.iter().filter(|host| host.is_on()).for_each(|host| println!("{}", host.logs()));
    })?;

    lab.wait_for_voters(&voters)?;
    voters.iter().try_for_each(|host| lab.hosts[*host].check_quiet())?;
    keys.extend(lab.write_keys(voters[2], 1)?);
    for host in voters {
        assert_eq!(lab.missing_keys(host, &keys)?, NONE);
    }
    // Outside kubeadm, nothing restarts the API server, so only the raised revision can make the informer list again.
    if let Some(informer) = informer {
        informer.wait_until_current()?;
        assert!(Some(informer.lists()) > n_lists, "the informer has not listed again");
    }
    if is_kubeadm {
        lab.hosts[0].run("test ! -e /etc/kubernetes/quorate-stopped")?;
        wait_for("the controllers", || {
            lab.hosts[0].run("pgrep kube-scheduler; pgrep kube-controller")
        })?;
    }
    Ok(())
}

fn server(name: &str) -> PathBuf {
    match name {
        "etcd 3.5" => etcd(Version::V3_5_1),
        "etcd 3.6" => etcd(Version::V3_6_18),
        "etcd 3.7" => etcd(Version::V3_7_4),
        "Quorate" => programs::server().to_owned(),
        _ => panic!("unknown server {name}"),
    }
}

/// Generates a module for each row with one test per disaster, and lists them all in `CASES`.
macro_rules! cases {
    ($($name:ident: $layout:ident, $server:literal, $($disaster:ident)*;)*) => {
        const CASES: &[[&str; 3]] =
            &[$($([stringify!($layout), $server, stringify!($disaster)],)*)*];

        $(mod $name {
            use super::*;
            $(#[test]
            #[ignore = "long"]
            fn $disaster() -> Result<()> {
                check(Layout::$layout, server($server), super::$disaster)
            })*
        })*
    };
}

// kubeadm costs the most, so systemd takes most of the pairs of server and disaster.
// Keep `kubeadm_quorate::old_host_returns`: it found that `rejoin` ignored `--dial-timeout`.
cases! {
    kubeadm_etcd_3_5: Kubeadm, "etcd 3.5", two_lost old_majority_returns;
    kubeadm_etcd_3_6: Kubeadm, "etcd 3.6", two_lost wizard_killed;
    kubeadm_etcd_3_7: Kubeadm, "etcd 3.7", all_lost ssh_killed;
    kubeadm_quorate: Kubeadm, "Quorate", new_addresses old_host_returns;
    systemd_etcd_3_5: Systemd, "etcd 3.5",
        all_lost new_addresses old_host_returns wizard_killed ssh_killed;
    systemd_etcd_3_6: Systemd, "etcd 3.6", two_lost;
    systemd_etcd_3_7: Systemd, "etcd 3.7",
        two_lost new_addresses old_host_returns old_majority_returns wizard_killed;
    systemd_quorate: Systemd, "Quorate",
        two_lost all_lost old_majority_returns wizard_killed ssh_killed;
    podman_etcd_3_6: Podman, "etcd 3.6",
        two_lost all_lost new_addresses old_host_returns old_majority_returns wizard_killed ssh_killed;
}

/// Podman runs only one server here. `containers::matrix` recovers the others in Docker.
#[test]
fn the_cases_have_every_pair() {
    let cases = Vec::from_iter(CASES.iter().map(|case| case.map(str::to_owned)));
    let exempt = ["Podman with Quorate", "Podman with etcd 3.5", "Podman with etcd 3.7"];
    assert_eq!(missing_pairs(&cases, [3, 4, 7]), exempt);
}
