//! The old majority returns after a recovery, and every tool on both sides reports it.

use anyhow::{Result, ensure};
use testbed::hosts::{Host, Layout};
use testbed::wait_for;

use crate::recovery::operator::{
    STORE, WAIT, bring_back, fails, power_off, replicated_keys, run, start, wait_for_no_quorum,
};

const ALARM: &str = "two clusters are running";

fn start_agent(host: &Host) -> Result<()> {
    host.run(&format!(
        "mkdir -p /run/quorate-backup-agent
        systemd-run --setenv=AWS_EC2_METADATA_DISABLED=true quorate backup run --schedule @yearly {STORE} \
            --overdue-after 5s --lease-duration 6s --status-file /run/quorate-backup-agent/status.json \
            --on-failure 'printenv QUORATE_NOTIFY_TEXT >> /mnt/shared/{}.log'",
        host.name
    ))
    .map(drop)
}

/// The number of notifications about two clusters that these hosts have sent.
fn n_alarms(hosts: &[Host]) -> Result<usize> {
    let mut count = 0;
    for host in hosts {
        let sent = host.run(&format!("cat /mnt/shared/{}.log || true", host.name))?;
        count += sent
            .lines()
            .filter(|line| line.starts_with("CRITICAL") && line.contains(ALARM))
            .count();
    }
    Ok(count)
}

/// Waits until the agent on this host has the alarm in its status, or is healthy.
fn wait_for_agent(host: &Host, has_alarm: bool) -> Result<()> {
    wait_for("the agent's verdict", || {
        let status = host.run("cat /run/quorate-backup-agent/status.json")?;
        let expected = if has_alarm { ALARM } else { r#""healthy": true"# };
        ensure!(status.contains(expected), "{status}");
        Ok(())
    })
}

/// On one line, because the report is wrapped.
fn doctor(host: &Host) -> Result<String> {
    let report = host.run("quorate doctor || true")?;
    println!("{}$ quorate doctor\n{report}", host.name);
    Ok(Vec::from_iter(report.split_whitespace()).join(" "))
}

fn check_quiet(host: &Host) -> Result<()> {
    wait_for_agent(host, false)?;
    wait_for("a good status", || {
        let status = host.run(&format!("quorate backup status {STORE}"))?;
        ensure!(status.starts_with("OK"), "{status}");
        Ok(())
    })?;
    run(host, &format!("backup check {STORE}"))?;
    let report = doctor(host)?;
    ensure!(!report.contains("CRITICAL") && !report.contains(ALARM), "{report}");
    Ok(())
}

/// Returns `doctor`'s report.
fn check_alarm(host: &Host, current_url: &str) -> Result<String> {
    wait_for_agent(host, true)?;
    let status =
        wait_for("the alarm", || fails(host, &format!("backup status {STORE}"), 7, ALARM))?;
    println!("{status}");
    ensure!(status.starts_with("CRITICAL") && status.contains(current_url), "{status}");
    fails(host, &format!("backup check {STORE}"), 7, ALARM)?;
    doctor(host)
}

#[test]
#[ignore = "long"]
fn the_old_majority_is_reported_on_both_sides_until_it_has_rejoined() -> Result<()> {
    let mut lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 2)?;
    // The second host has the lease when it loses power.
    for host in [1, 0, 2] {
        start_agent(&lab.hosts[host])?;
        wait_for_agent(&lab.hosts[host], false)?;
    }
    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} {STORE}"))?;
    let url = lab.hosts[0].client_url();
    let current_keys = lab.write_keys(0, 1)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    wait_for("the agent to follow the recovered cluster", || {
        let status = lab.hosts[0].run("cat /run/quorate-backup-agent/status.json")?;
        ensure!(status.contains("Z-1000000"), "{status}");
        Ok(())
    })?;
    check_quiet(&lab.hosts[0])?;
    let report = lab.hosts[0].run("quorate doctor -v")?;
    ensure!(report.contains(&format!("rejoin --endpoints {url}")), "{report}");
    assert_eq!(n_alarms(&lab.hosts[..1])?, 0);

    // Without an agent, the old cluster leaves no trace in the store.
    bring_back(&mut lab, 1)?;
    bring_back(&mut lab, 2)?;
    let report = check_alarm(&lab.hosts[0], &url)?;
    ensure!(report.contains(&format!("CRITICAL {ALARM}")), "{report}");
    ensure!(report.matches(ALARM).count() == 1, "{report}");
    ensure!(report.contains("the cluster shown is the current one"), "{report}");
    ensure!(report.contains("quorate rejoin") && report.contains("recover --undo"), "{report}");
    lab.hosts[1..].iter().try_for_each(start_agent)?;
    for host in &lab.hosts[1..] {
        wait_for("the old cluster's writes to stop", || {
            let report = check_alarm(host, &url)?;
            ensure!(report.contains("has stopped its writes") && report.contains(&url), "{report}");
            ensure!(report.contains("1 critical problem,"), "{report}");
            Ok(())
        })?;
    }
    fails(&lab.hosts[1], &format!("backup now {STORE}"), 7, "different clusters")?;
    let latest = run(&lab.hosts[1], &format!("backup keys /acknowledged/ {STORE}"))?;
    ensure!(current_keys.iter().all(|key| latest.contains(key)), "{latest}");

    for host in &lab.hosts[1..] {
        run(host, &format!("rejoin --yes {WAIT} --endpoints {url}"))?;
    }
    lab.hosts.iter().try_for_each(check_quiet)?;
    // An agent that takes over while the problem lasts reports it too, but none does so twice.
    let counts = lab.hosts.chunks(1).map(n_alarms).collect::<Result<Vec<_>>>()?;
    ensure!(matches!(counts[..], [1, 1, 0 | 1] | [1, 0, 1]), "{counts:?}");
    Ok(())
}
