//! Follows Getting started, which promises that its first four steps are safe in production.

use anyhow::{Result, ensure};
use testbed::hosts::Layout;
use testbed::{docs, shell_blocks};

use super::operator::{
    NONE, converse, dialogue, power_off, printed_rejoin, replicated_keys, start, wait_for_no_quorum,
};

#[test]
#[ignore = "long"]
fn it_leads_to_a_tested_backup_and_a_recovery() -> Result<()> {
    let page = docs::read("docs/getting-started.md");
    let mut lab = start(Layout::Systemd)?;
    let keys = replicated_keys(&lab, 7)?;
    let step = |title: &str, answers: &[(&str, &str)]| {
        let script = shell_blocks(&page, title)[0].commands.trim().replace('\n', " && ");
        dialogue(&lab.hosts[0], 160, &script, answers, 0).map(|shown| shown.screen)
    };
    let state = || -> Result<Vec<String>> {
        let script = "systemctl show -p MainPID etcd; quorate ctl --local get '' --prefix";
        lab.hosts.iter().map(|host| host.run(script)).collect()
    };
    let before = state()?;

    // A busy test host can have a slow disk, which is a warning.
    let doctor = shell_blocks(&page, "1. Check the cluster").remove(0).commands;
    let verdict = lab.hosts[0].run(&format!("{} || [ $? = 1 ]", doctor.trim()))?;
    println!("{verdict}");
    ensure!(verdict.contains("HEALTHY") || verdict.contains("WARNING"), "{verdict}");
    let answers = [
        ("Store for", "/mnt/shared/etcd"),
        ("Encrypt", ""),
        ("Webhook URL", ""),
        ("Save the settings", "yes"),
    ];
    step("2. Set up backups", &answers)?;
    ensure!(step("3. Test the backup", &[])?.contains("equal to the live cluster's"));
    ensure!(step("4. Preview a recovery", &[])?.contains("Recover from"));
    assert_eq!(state()?, before);

    power_off(&mut lab, &[1, 2])?;
    wait_for_no_quorum(&lab, 0)?;
    let recovered = converse(&lab.hosts[0], "recover", &[])?;
    for host in &mut lab.hosts[1..] {
        host.power_on()?;
        converse(host, printed_rejoin(&recovered)?, &[])?;
    }
    lab.wait_for_voters(&[0, 1, 2])?;
    assert_eq!(lab.missing_keys(2, &keys)?, NONE);
    Ok(())
}
