//! What `setup` has proven stays true under systemd: without the operator's files, with new keys, and with other members.

use anyhow::{Result, ensure};
use serde_json::Value;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, reference, wait_for};

const SETUP: &str = "AWS_EC2_METADATA_DISABLED=true quorate backup setup --yes";
const OFTEN: &str = "--schedule '*/5 * * * * *' --jitter 0s --keep-last 100 --delta-every 1s";

fn start(members: usize) -> Result<Lab> {
    let plan = Plan::new(Layout::Systemd, reference(Version::V3_6_18, "etcd"));
    Lab::start(Plan { members, api_servers: 0, ..plan })
}

fn status(host: &Host) -> Result<Value> {
    Ok(serde_json::from_str(&host.run("cat /run/quorate-backup-agent/status.json")?)?)
}

/// Writes a key through the member on `member`, and waits until the service on the first host has it in a delta and a backup.
fn check_backups_continue(lab: &Lab, member: usize) -> Result<()> {
    let response = wait_for("a write", || lab.etcdctl(member, &["put", "a", "b", "-w", "json"]))?;
    let revision = serde_json::from_str::<Value>(&response)?["header"]["revision"].as_i64();
    wait_for("a backup of that write", || {
        let status = status(&lab.hosts[0])?;
        let revisions = [&status["recorded_revision"], &status["last_backup"]["revision"]];
        let has_it = revisions.iter().all(|own| own.as_i64() >= revision);
        ensure!(has_it && status["healthy"] == true, "{status:#}");
        Ok(())
    })
}

#[test]
#[ignore = "long"]
fn backups_continue_after_each_rotation_and_without_the_home_directory() -> Result<()> {
    let lab = start(1)?;
    let (host, mut s3) = (&lab.hosts[0], lab.start_s3()?);
    let profile = |id: &str| {
        format!(
            "printf '[default]\\naws_access_key_id={id}\\naws_secret_access_key=secret\\n' > .aws/credentials;"
        )
    };
    host.run(&format!(
        "mkdir .aws tls; cp /etc/etcd/pki/* tls; printf '[default]\\nendpoint_url={}\\n' > .aws/config; {}",
        lab.s3_endpoint(),
        profile("id")
    ))?;
    let tls = "--cacert tls/ca.crt --cert tls/server.crt --key tls/server.key";
    let endpoint = host.client_url();
    let shown = host.run(&format!(
        "{SETUP} {OFTEN} --encrypt-to none --store s3://backups/prod --endpoints {endpoint} {tls}"
    ))?;
    ensure!(!shown.contains("Needs"), "{shown}");
    check_backups_continue(&lab, 0)?;

    let files = "--s3-access-key-id-file id --s3-secret-access-key-file secret";
    for (id, rotate) in [
        ("second", format!("{} {SETUP}", profile("second"))),
        ("third", format!("AWS_ACCESS_KEY_ID=third AWS_SECRET_ACCESS_KEY=secret {SETUP}")),
        ("fourth", format!("echo fourth > id; echo secret > secret; {SETUP} {files}")),
        ("fifth", "echo fifth > /etc/quorate/s3-access-key-id".to_owned()),
    ] {
        drop(s3);
        s3 = lab.start_s3_with_key(id)?;
        host.run(&rotate)?;
        check_backups_continue(&lab, 0)?;
    }

    // A renewal in the home directory reaches the service's copy.
    host.run("echo >> tls/ca.crt")?;
    let loaded = "/run/credentials/quorate-backup-agent.service/tls-ca";
    wait_for("the renewal", || host.run(&format!("cmp tls/ca.crt {loaded}")))?;

    host.run("find /root -mindepth 1 -delete; systemctl restart quorate-backup-agent")?;
    check_backups_continue(&lab, 0)?;
    let shown = host.run(&format!("{SETUP} --dry-run"))?;
    ensure!(shown.contains("need no changes"), "{shown}");

    let since = host.run("date +%s")?;
    drop(s3);
    let _revoked = lab.start_s3_with_key("sixth")?;
    lab.write_keys(0, 1)?;
    let count = format!(
        "journalctl -u quorate-backup-agent --since @{} | grep -cE 'cannot (store changes|write the checkpoint)'",
        since.trim()
    );
    wait_for("the error", || host.run(&count))?;
    // The store is first down, and then rejects the key.
    let n_lines: u32 = host.run(&format!("sleep 12; {count}"))?.trim().parse()?;
    ensure!(n_lines <= 2, "the error was logged {n_lines} times");
    Ok(())
}

#[test]
#[ignore = "long"]
fn backups_continue_after_every_member_was_replaced() -> Result<()> {
    let mut lab = start(1)?;
    lab.hosts[0].run(&format!("{SETUP} {OFTEN} --store /mnt/shared/etcd"))?;
    let mut old = 0;
    for _ in 0..2 {
        let new = lab.add_replacement()?;
        let url = lab.hosts[old].client_url();
        lab.hosts[new].run(&format!("quorate rejoin --yes --endpoints {url} 2>&1"))?;
        let (list, name) = (lab.etcdctl(new, &["member", "list"])?, &lab.hosts[old].name);
        let line = list.lines().find(|line| line.contains(name.as_str())).unwrap_or_default();
        let id = line.split(',').next().unwrap_or_default();
        let known =
            format!("grep {} /var/lib/quorate-backup-agent/*.members", lab.hosts[new].address);
        wait_for("the agent to see the member", || lab.hosts[0].run(&known))?;
        wait_for("the removal", || lab.etcdctl(new, &["member", "remove", id]))?;
        lab.hosts[old].run("systemctl disable --now etcd 2>&1")?;
        check_backups_continue(&lab, new)?;
        old = new;
    }
    lab.hosts[0].power_off()?;
    lab.hosts[0].power_on()?;
    check_backups_continue(&lab, old)?;
    lab.hosts[0].run(&format!("quorate backup now; {SETUP}"))?;
    let saved =
        lab.hosts[0].run("grep ^QUORATE_BACKUP_ENDPOINTS /etc/default/quorate-backup-agent")?;
    ensure!(saved.contains(&lab.hosts[old].client_url()) && !saved.contains(','), "{saved}");
    Ok(())
}

/// The spool shares a disk of 500 MB with the member, and incompressible values make its backup about 30 MB.
#[test]
#[ignore = "long"]
fn no_command_fills_the_members_disk() -> Result<()> {
    let lab = start(1)?;
    let host = &lab.hosts[0];
    host.run(
        "systemctl stop etcd; mount -t tmpfs -o size=480m,uid=etcd none /var/lib/etcd; systemctl start etcd
         for n in $(seq 30); do head -c 1000000 /dev/urandom | quorate ctl --local put big$n; done",
    )?;
    let flags = "--store /mnt/shared/etcd --spool-dir /var/lib/etcd/spool";
    let with_free = |megabytes: u64, command: &str| {
        host.run(&format!(
            "cd /var/lib/etcd; rm -rf filler restored; fallocate -l $(($(df -B1 --output=avail . | tail -1) - {megabytes}000000)) filler
             sample() {{ df -BMB --output=avail . | tail -1; }}; sample > /root/free
             (while sleep 0.02; do sample; done >> /root/free) & trap \"kill $!\" EXIT
             quorate backup {command} {flags} 2>&1 && echo exit 0 || echo exit $?
             test $(tr -dc '0-9\\n' < /root/free | sort -n | head -1) -ge 60"
        ))
    };
    let status: serde_json::Value = serde_json::from_str(
        &host.run("quorate ctl --local endpoint status -w json 2>/dev/null")?,
    )?;
    let database = status[0]["Status"]["dbSize"].as_u64().unwrap_or_default() / 1_000_000;
    // The first backup is expected to compress.
    let stopped = with_free(database + 82, "now")?;
    ensure!(stopped.contains("stopped, to leave") && stopped.contains("--spool-dir"), "{stopped}");
    for (command, too_little, enough) in [
        ("now", 60, 115),
        ("now", 82, 115),
        ("verify latest", 50, 80),
        ("restore latest --data-dir restored", 110, 145),
        ("drill --server-binary etcd", database + 170, database + 215),
    ] {
        let refused = with_free(database + too_little, command)?;
        let advice =
            if command.starts_with("restore") { "another directory" } else { "--spool-dir" };
        let words = ["must leave", advice, "exit 7"];
        ensure!(words.iter().all(|word| refused.contains(word)), "{command}: {refused}");
        let done = with_free(database + enough, command)?;
        ensure!(done.contains("exit 0"), "{command}: {done}");
    }
    lab.write_keys(0, 1).map(drop)
}
