//! One `setup` protects every member's host, and a recovery or a rejoin leaves none without an agent.

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::hosts::{Host, Layout};

use super::operator::{NONE, WAIT, converse, fails, power_off, replicated_keys, run, start};
use super::ssh::{SUDO, as_operator, lab_with_operator};
use super::webhook::{TOKEN, Webhook};

const QUORATE: &str = "sudo AWS_EC2_METADATA_DISABLED=true quorate";
const KEYS: &str = "--s3-access-key-id-file id --s3-secret-access-key-file secret";
const SETTINGS: &str = "/etc/default/quorate-backup-agent";

/// The host's agent runs, with its own certificates and the cluster's keys.
fn check_agent(host: &Host, public_key: &str) -> Result<()> {
    host.run(&format!(
        "systemctl is-active quorate-backup-agent; systemctl is-enabled quorate-backup-agent
         grep -x secret /etc/quorate/s3-secret-access-key; grep AGE-SECRET-KEY /etc/quorate/age.key
         grep 'ENCRYPT_TO=.*{public_key}' {SETTINGS}; grep 'INCLUDE=.*/etc/etcd/pki' {SETTINGS}
         grep 'member_name.*{}' {SETTINGS}.member.json",
        host.name
    ))?;
    let journal = host.run("journalctl")?;
    ensure!(!journal.contains("AGE-SECRET-KEY") && !journal.contains(TOKEN));
    Ok(())
}

fn has_agent(host: &Host) -> bool {
    host.run("systemctl is-enabled quorate-backup-agent").is_ok()
}

#[test]
#[ignore = "long"]
fn one_setup_one_rejoin_and_one_recovery_leave_three_agents() -> Result<()> {
    let mut lab = lab_with_operator()?;
    let _s3 = lab.start_s3()?;
    let keys = replicated_keys(&lab, 3)?;
    let identity = age::pq::Identity::generate();
    let public = identity.to_public().to_string();
    // Its private key is on no host.
    let spare = age::pq::Identity::generate().to_public();
    let url = Webhook::start(&lab)?.url;
    let files = format!(
        "echo id > id; echo secret > secret; echo {url} > url; echo {} > age.key",
        identity.to_string().expose_secret()
    );
    let put_files = |host: &Host| {
        std::fs::write(host.path("/root/files.sh"), &files)?;
        host.run("cd /home/ana; bash /root/files.sh").map(drop)
    };
    let store = format!(
        "--store s3://backups/prod --s3-endpoint {} --s3-region us-east-1 {KEYS} --identity-file age.key",
        lab.s3_endpoint()
    );
    put_files(&lab.hosts[0])?;
    lab.hosts[2].remove_tools()?;
    let setup = format!(
        "{QUORATE} backup setup {store} --encrypt-to {public},{spare} --include-certificates \
         --notify-url-file url --delta-every 10s --drill-schedule @weekly"
    );
    let shown = as_operator(&lab.hosts[0], &setup, &[("Save the settings", "yes"), SUDO], 0)?;
    let plan = shown.split_once("Save the settings").context("no question")?.0;
    ensure!(plan.contains("Hosts this one, and node2 and node3 over ssh, as ana"));
    ensure!(!plan.contains("Copying"), "a host was changed before the question");
    for host in &lab.hosts {
        check_agent(host, &public)?;
        host.run(&format!("grep -x {url} /etc/quorate/notify-url"))?;
    }

    lab.wipe(1)?;
    let rejoin = format!("{QUORATE} rejoin {WAIT} --endpoints {}", lab.hosts[0].client_url());
    let shown = as_operator(&lab.hosts[1], &rejoin, &[SUDO], 0)?;
    ensure!(shown.contains("log in to node1 or node3") && !shown.contains("backup setup"));
    check_agent(&lab.hosts[1], &public)?;
    lab.hosts[1].run(&format!("grep -x {url} /etc/quorate/notify-url"))?;

    power_off(&mut lab, &[0, 1, 2])?;
    (0..3).try_for_each(|host| lab.wipe(host))?;
    put_files(&lab.hosts[0])?;
    let recover = format!("{QUORATE} recover {WAIT} --ssh node2,node3 {store}");
    let shown = as_operator(&lab.hosts[0], &recover, &[SUDO, ("Are those your keys", "yes")], 0)?;
    ensure!(shown.contains("schedule backups to s3://backups/prod on node1, node2 and node3"));
    ensure!(shown.contains("To get alerts") && !shown.contains("Schedule backups"));
    assert_eq!(lab.missing_keys(2, &keys)?, NONE);
    lab.hosts.iter().try_for_each(|host| check_agent(host, &public))?;
    let plain = "find . -name '*.db*' ! -name '*.age'";
    let found = std::process::Command::new("sh")
        .args(["-c", plain])
        .current_dir(lab.dir().join("s3/backups/prod"))
        .output()?;
    ensure!(found.status.success() && found.stdout.is_empty(), "{found:?}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_script_logs_in_only_on_request_and_never_makes_a_second_store() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    let setup = "backup setup --yes --store /srv/backups";
    let shown = converse(&lab.hosts[0], setup, &[])?;
    ensure!(shown.contains("/srv/backups is a new store") && shown.contains("setup --ssh"));
    for host in &lab.hosts[1..] {
        ensure!(!host.run("journalctl -u ssh")?.contains("Accepted") && !has_agent(host));
    }

    // The second host has its own store at the same path, and the third has none.
    run(&lab.hosts[1], setup)?;
    let shown = fails(&lab.hosts[0], "backup setup --yes --ssh", 8, "on node2 and node3")?;
    let shown = Vec::from_iter(shown.split_whitespace()).join(" ");
    ensure!(
        shown.contains("node2: /srv/backups is not the other hosts' store: it has no backup 2")
    );
    ensure!(shown.contains("node3: /srv/backups is not the other hosts' store: it has no backups"));
    let advised = "backup setup --store file:///srv/backups --existing-store";
    ensure!(shown.contains(advised) && !shown.contains("backs up to"), "{shown}");
    fails(&lab.hosts[2], &format!("{advised} --yes"), 7, "is not the other hosts' store")?;
    lab.hosts[2].run("test ! -e /srv/backups")?;
    ensure!(!has_agent(&lab.hosts[2]));
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_host_that_is_out_of_reach_or_in_another_cluster_is_not_counted() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    let stranger = lab.add_replacement()?;
    lab.hosts[stranger].run("systemctl start etcd")?;
    lab.hosts[2].run("systemctl stop ssh.socket || true; systemctl stop ssh")?;
    let report: Value = serde_json::from_str(&lab.hosts[0].run(
        "quorate backup setup --yes --store /mnt/shared/etcd --output json --ssh admin@node2,node4 \
         || test $? = 8",
    )?)?;
    let [second, fourth, third] = &report["other_hosts"].as_array().context("no hosts")?[..] else {
        anyhow::bail!("{report:#}");
    };
    ensure!(second["is_protected"] == true && has_agent(&lab.hosts[1]), "{report:#}");
    for (outcome, host, cause) in [(fourth, stranger, "is in cluster"), (third, 2, "refused")] {
        ensure!(outcome["is_protected"] == false && !has_agent(&lab.hosts[host]), "{report:#}");
        ensure!(outcome["error"].to_string().contains(cause), "{report:#}");
    }

    let command = third["next"].as_str().and_then(|step| step.lines().last());
    lab.hosts[2].run(&format!("{} --yes", command.context("no command")?))?;
    ensure!(has_agent(&lab.hosts[2]));

    // The first host's settings become stale, and must not change the policy back when they are lent.
    run(&lab.hosts[2], "backup setup --yes --keep-daily 90")?;
    let key = age::pq::Identity::generate().to_public();
    let with_key = format!("backup setup --yes --copied-settings --encrypt-to {key}");
    fails(&lab.hosts[2], &with_key, 7, "differs from the cluster's policy")?;

    // A script's rejoin does not log in either, unless it is asked to.
    let rejoin = format!("rejoin --yes {WAIT} --endpoints {}", lab.hosts[0].client_url());
    lab.wipe(1)?;
    ensure!(!run(&lab.hosts[1], &format!("{rejoin} --dry-run"))?.contains("log in"));
    ensure!(run(&lab.hosts[1], &format!("{rejoin} --ssh node1"))?.contains("node2 backs up to"));
    ensure!(has_agent(&lab.hosts[1]));
    lab.hosts[0].run(&format!("grep KEEP_DAILY=7 {SETTINGS}"))?;
    lab.hosts[1].run(&format!("grep KEEP_DAILY=90 {SETTINGS}"))?;
    Ok(())
}
