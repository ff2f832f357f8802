//! Three hosts with etcd, to which someone has only copied the file `quorate`. The operator is an ordinary user, and types what the
//! advice says.

use anyhow::{Context, Result, ensure};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, converse, reference, wait_for};

use crate::recover::confirm;
use crate::tmux::Terminal;

const NONE: [&str; 0] = [];
const STORE: &str = "/mnt/shared/etcd";
/// As [`Host::terminal`] sets it.
const COLUMNS: u16 = 160;

#[test]
#[ignore = "long"]
fn one_copied_file_watches_backs_up_and_recovers() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, reference(Version::V3_6_18, "etcd"));
    let mut lab = Lab::start(Plan { api_servers: 0, ..plan })?;
    lab.hosts.iter().try_for_each(Host::keep_only_quorate)?;
    let mut keys = lab.write_keys(0, 3)?;

    set_up_backups(&lab.hosts[0])?;
    let dashboard = open_dashboard(&lab.hosts[0])?;
    back_up(&dashboard, &lab.hosts[0])?;

    keys.extend(lab.write_keys(0, 2)?);
    recover_in_the_dashboard(&mut lab, &dashboard)?;
    assert_eq!(lab.missing_keys(2, &keys)?, NONE);
    drop(dashboard);

    keys.extend(lab.write_keys(0, 2)?);
    recover_over_ssh(&mut lab)?;
    assert_eq!(lab.missing_keys(2, &keys)?, NONE);
    lab.hosts.iter().try_for_each(Host::check_quiet)
}

fn set_up_backups(host: &Host) -> Result<()> {
    let report = doctor(host)?;
    ensure!(report.contains("3 of 3"), "{report}");
    let answers =
        [("Store for", STORE), ("Encrypt", ""), ("Webhook URL", ""), ("Save the settings", "yes")];
    let screen = type_in(host, "sudo quorate backup setup", &answers)?;
    host.run("systemctl restart quorate-backup-agent")?;
    let status = type_in(host, advised(&screen, "sudo quorate backup status")?, &[])?;
    ensure!(status.contains("OK "), "{status}");
    Ok(())
}

fn open_dashboard(host: &Host) -> Result<Terminal> {
    let command = host.command(&format!("export TERM=screen; {}", as_admin("sudo quorate")?));
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let terminal = Terminal::open(COLUMNS, 50);
    terminal.enter(&shlex::try_join(words.filter_map(|word| word.to_str()))?, "3 of 3 alive");
    Ok(terminal)
}

/// The backups tab gets its list from a child process, and takes a backup with another.
fn back_up(dashboard: &Terminal, host: &Host) -> Result<()> {
    let count = || host.run(&format!("find {STORE} -name '*.manifest.json' | wc -l"));
    let before = count()?;
    dashboard.press("b");
    dashboard.wait_for_all(&["RESTORE POINTS", "drilled"]);
    for (hint, key) in [("a back up now", "a"), ("Enter choose", "Enter"), ("y confirm", "y")] {
        dashboard.wait_for(hint);
        dashboard.press(key);
    }
    dashboard.wait_for("(exit status: 0)");
    dashboard.press_for("Enter", "RESTORE POINTS");
    assert_ne!(count()?, before);
    dashboard.press("1");
    Ok(())
}

/// Two hosts are lost, and return with their old data after the recovery.
fn recover_in_the_dashboard(lab: &mut Lab, dashboard: &Terminal) -> Result<()> {
    lab.hosts[1..].iter_mut().try_for_each(Host::power_off)?;
    dashboard.wait_for_all(&["recover from this host (press R)", "R recover"]);
    dashboard.press("R");
    let screen = confirm(dashboard);
    println!("{screen}");
    dashboard.wait_for("1 of 1 alive");
    let rejoin = advised(&screen, "sudo quorate rejoin")?;
    for host in &mut lab.hosts[1..] {
        host.power_on()?;
        type_in(host, rejoin, &[])?;
    }
    lab.wait_for_voters(&[0, 1, 2])
}

/// Two hosts lose their disks. One gets the file again, and the recovery has to copy itself to the other.
fn recover_over_ssh(lab: &mut Lab) -> Result<()> {
    lab.hosts[1..].iter_mut().try_for_each(Host::power_off)?;
    let recover = wait_for("the advice to recover", || {
        Ok(advised(&doctor(&lab.hosts[0])?, "sudo quorate recover")?.to_owned())
    })?;
    lab.wipe(1)?;
    lab.wipe(2)?;
    lab.hosts[1].keep_only_quorate()?;
    lab.hosts[2].remove_tools()?;
    let screen = type_in(&lab.hosts[0], &format!("{recover} --ssh node2,node3"), &[])?;
    ensure!(screen.contains("Copying this program to node3"), "{screen}");
    ensure!(!screen.contains("Copying this program to node2"), "{screen}");
    lab.wait_for_voters(&[0, 1, 2])?;
    // The third host's new agent has brought the file that the checks at the end need.
    lab.hosts
        .iter()
        .try_for_each(|host| host.run("systemctl is-active quorate-backup-agent").map(drop))
}

/// A busy test host can have a slow disk, so any verdict is accepted.
fn doctor(host: &Host) -> Result<String> {
    type_in(host, "sudo quorate doctor || true", &[])
}

/// The first command on the screen that starts with these words.
fn advised<'a>(screen: &'a str, start: &str) -> Result<&'a str> {
    let command = screen.lines().find_map(|line| Some(line[line.find(start)?..].trim_end()));
    command.with_context(|| format!("no `{start}` in:\n{screen}"))
}

/// Runs a command to a successful end, and returns its screen. That must not advise a program which this host lacks.
fn type_in(host: &Host, line: &str, answers: &[(&str, &str)]) -> Result<String> {
    let dialogue = converse(&mut host.terminal(&as_admin(line)?), COLUMNS, answers)?;
    let screen = dialogue.screen;
    println!("{}$ {line}\n{screen}", host.name);
    ensure!(dialogue.code == Some(0), "`{line}` exited with {:?}", dialogue.code);
    ensure!(dialogue.n_unused_answers == 0, "`{line}` skipped a question");
    // The service, its files and its directories have the agent's name.
    for missing in ["sudo quorate-backup-agent", "`quorate-backup-agent"] {
        ensure!(!screen.contains(missing), "`{line}` names {missing}");
    }
    Ok(screen)
}

fn as_admin(line: &str) -> Result<String> {
    Ok(format!("cd /tmp; runuser -u admin -- bash -c {}", shlex::try_quote(line)?))
}
