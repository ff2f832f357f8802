//! What `recover`, `rejoin` and `setup` ask and tell the operator.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{Version, programs, wait_for};

use super::operator::{
    NONE, STORE, WAIT, converse, etcd, fails, kill_at, power_off, replicated_keys, run, start,
    wait_for_no_quorum,
};

fn two_members(version: Version) -> Result<Lab> {
    Lab::start(Plan { members: 2, api_servers: 0, ..Plan::new(Layout::Systemd, etcd(version)) })
}

/// Each command would end at any other prompt, such as one for a URL.
#[test]
#[ignore = "long"]
fn the_password_is_asked_for() -> Result<()> {
    let mut lab = two_members(Version::V3_7_4)?;
    lab.etcdctl(0, &["user", "add", "root:secret"])?;
    lab.etcdctl(0, &["user", "grant-role", "root", "root"])?;
    lab.etcdctl(0, &["auth", "enable"])?;
    let login = [("User with the root role", "root"), ("Password", "secret")];
    converse(
        &lab.hosts[0],
        "backup setup --dry-run --store file:///mnt/shared/etcd --schedule @daily",
        &[login[0], login[1], ("Encrypt", "none"), ("Webhook URL", "")],
    )?;

    power_off(&mut lab, &[1])?;
    let host = &lab.hosts[0];
    host.run("echo secret > password")?;
    let recover = "recover --yes --user root --password-file password";
    ensure!(kill_at(host, recover, "] move the old data", Duration::ZERO)?);
    ensure!(converse(host, &format!("recover {WAIT}"), &login)?.contains("Resuming"));

    let (url, third) = (host.client_url(), lab.add_replacement()?);
    let shown = converse(&lab.hosts[third], &format!("rejoin {WAIT} --endpoints {url}"), &login)?;
    ensure!(shown.contains("one of 2 voting members"));
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_old_survivor_a_slow_stop_and_a_running_agent_are_reported() -> Result<()> {
    let mut lab = two_members(Version::V3_6_18)?;
    let keys = replicated_keys(&lab, 1)?;
    power_off(&mut lab, &[1])?;
    let host = &lab.hosts[0];
    let advises_setup = || {
        Ok::<_, anyhow::Error>(
            run(host, "recover --dry-run -v")?.contains("Schedule backups on this host"),
        )
    };
    ensure!(advises_setup()?);
    host.run(&format!("systemd-run quorate backup run --schedule @yearly {STORE}"))?;
    ensure!(!advises_setup()?);
    fails(host, "recover --yes --work-dir /var/lib/etcd/default/member/wal/work", 7, "is inside")?;
    host.run(
        "touch -d '21 days ago' /var/lib/etcd/default/member/wal/*.wal
        printf '[Service]\\nExecStop=/bin/sleep 11\\n' | install -D -m 644 /dev/stdin /run/systemd/system/etcd.service.d/slow.conf",
    )?;
    let printed = run(host, &format!("recover --yes {WAIT}"))?;
    ensure!(
        printed.contains("unknown: node1 was last written 21d") && !printed.contains("none known")
    );
    ensure!(printed.contains("waiting for the unit etcd.service to stop"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    host.run("rm -r /run/systemd/system/etcd.service.d")?;
    let undone: Value =
        serde_json::from_str(&host.run("quorate recover --undo --yes --output json")?)?;
    ensure!(undone["done"].to_string().contains("node1 has its old data"), "{undone:#}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_next_steps_leave_enabled_units_and_working_backups() -> Result<()> {
    let mut lab = two_members(Version::V3_6_18)?;
    let enable = "sudo systemctl enable etcd.service\n";
    ensure!(
        run(&lab.hosts[0], &format!("backup setup --yes --schedule @yearly {STORE}"))?
            .contains("another member's host has no agent")
    );
    power_off(&mut lab, &[1])?;
    ensure!(!run(&lab.hosts[0], "recover --dry-run -v")?.contains("systemctl enable"));
    lab.hosts[0].run("systemctl disable etcd")?;
    ensure!(run(&lab.hosts[0], &format!("recover --yes {WAIT}"))?.contains(enable));
    // The next scheduled backup is months away.
    wait_for("the service to follow the recovered cluster", || {
        let report = lab.hosts[0].run("quorate doctor -v || true")?;
        ensure!(report.contains("1 of 1 alive") && !report.contains("another cluster"), "{report}");
        Ok(())
    })?;

    let (url, third) = (lab.hosts[0].client_url(), lab.add_replacement()?);
    lab.hosts[third].run("systemctl disable etcd")?;
    let shown = run(&lab.hosts[third], &format!("rejoin --yes {WAIT} --endpoints {url}"))?;
    ensure!(shown.contains(enable) && shown.contains("quorate backup setup --ssh\n"), "{shown}");
    lab.hosts[third].run(enable)?;
    power_off(&mut lab, &[third])?;
    lab.hosts[third].power_on()?;
    lab.wait_for_voters(&[0, third])
}

/// Debian starts the member on loopback when its package is installed.
#[test]
#[ignore = "long"]
fn a_fresh_package_rejoins_once_its_file_is_edited() -> Result<()> {
    let mut lab = two_members(Version::V3_6_18)?;
    let third = lab.add_replacement()?;
    let host = &lab.hosts[third];
    host.run("mv /etc/default/etcd configured; cp /opt/debian-etcd/etc/default/etcd /etc/default/; systemctl start etcd")?;
    let tls = "--cacert /etc/etcd/pki/ca.crt --cert /etc/etcd/pki/server.crt --key /etc/etcd/pki/server.key";
    let rejoin = format!("rejoin --yes {WAIT} {tls} --endpoints {}", lab.hosts[0].client_url());
    fails(host, &rejoin, 7, "Set its listen and advertise URLs")?;
    host.run("cp configured /etc/default/etcd")?;
    run(host, &rejoin)?;
    lab.wait_for_voters(&[0, 1, third])
}

/// The test process is the workstation, whose TLS files no member's host has.
#[test]
#[ignore = "long"]
fn the_command_that_a_workstation_prints_recovers_on_the_survivors_host() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 1)?;
    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;
    let (host, [ca, cert, key]) = (&lab.hosts[0], lab.credentials());
    let mut doctor = Command::new(programs::quorate());
    doctor.args(["doctor", "--endpoints", &host.client_url()]).env("PATH", programs::path());
    doctor.arg("--cacert").arg(&ca).arg("--cert").arg(cert).arg("--key").arg(key);
    let report = String::from_utf8(doctor.output()?.stdout)?;
    ensure!(report.contains("recover on the host of node1"), "{report}");
    let command = report.lines().find(|line| line.contains("quorate recover"));
    let command = command.with_context(|| report.clone())?;

    let with_foreign_file = format!("recover --yes --cacert {}", ca.display());
    fails(host, &with_foreign_file, 7, "Pass a client's TLS files on this host")?;
    host.run(&format!("{command} --yes"))?;
    lab.write_keys(0, 1).map(drop)
}
