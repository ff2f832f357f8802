//! The operator's side of a recovery: running the agent on a host, typing into it, and interrupting it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Dialogue, Version, reference, wait_for};

/// A failing scenario should not wait for half an hour.
pub const WAIT: &str = "--wait 180";
pub const STORE: &str = "--store file:///mnt/shared";
pub const NONE: [&str; 0] = [];

pub fn etcd(version: Version) -> PathBuf {
    reference(version, "etcd")
}

/// Three members of etcd 3.6, without an API server.
pub fn start(layout: Layout) -> Result<Lab> {
    Lab::start(Plan { api_servers: 0, ..Plan::new(layout, etcd(Version::V3_6_18)) })
}

/// Runs `quorate` to a successful end, and returns everything that it printed.
pub fn run(host: &Host, arguments: &str) -> Result<String> {
    let printed = host.run(&format!("quorate {arguments} 2>&1"))?;
    println!("{}$ quorate {arguments}\n{printed}", host.name);
    Ok(printed)
}

/// The arguments of the command that a recovery prints for its rollback.
pub fn printed_undo(printed: &str) -> Result<&str> {
    let start = "To undo: sudo quorate ";
    printed.lines().find_map(|line| line.trim().strip_prefix(start)).context("no rollback command")
}

/// The arguments of the command that a recovery prints for the replacement hosts.
pub fn printed_rejoin(printed: &str) -> Result<&str> {
    let start = printed.find("rejoin --endpoints ").context("no rejoin command")?;
    Ok(printed[start..].lines().next().unwrap_or_default())
}

/// Checks the exit code and a part of the message. Returns everything that the agent printed.
pub fn fails(host: &Host, arguments: &str, code: i32, message: &str) -> Result<String> {
    let output =
        host.command(&format!("quorate {arguments} 2>&1")).stdin(Stdio::null()).output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let is_expected = output.status.code() == Some(code) && printed.contains(message);
    ensure!(
        is_expected,
        "{arguments}: expected code {code} and {message:?}, got {}:\n{printed}",
        output.status
    );
    Ok(printed.into_owned())
}

/// Runs a `rejoin` command to a successful end, and returns its output. With `needs_edit`, it must
/// wait for the edit that it shows.
pub fn rejoin_with_edits(
    lab: &Lab,
    host: &Host,
    command: &str,
    needs_edit: bool,
) -> Result<String> {
    let log = lab.dir().join("rejoin.log");
    let mut rejoin = host.command(&format!("exec {command} 2>&1"));
    let mut child = rejoin.stdin(Stdio::null()).stdout(File::create(&log)?).spawn()?;
    if needs_edit {
        let mut previous = String::new();
        let printed = wait_for("the lines to change", || {
            let printed = fs::read_to_string(&log)?;
            let is_complete = printed.contains("--- /") && printed == previous;
            previous.clone_from(&printed);
            ensure!(is_complete || child.try_wait()?.is_some(), "{printed}");
            Ok(printed)
        })?;
        ensure!(child.try_wait()?.is_none(), "rejoin did not wait for an edit:\n{printed}");
        apply_diff(host, &printed).context(printed)?;
    }
    let (status, printed) = (child.wait()?, fs::read_to_string(&log)?);
    println!("{}$ {command}\n{printed}", host.name);
    ensure!(status.success(), "rejoin failed: {status}");
    Ok(printed)
}

/// Edits a file as the last diff in `printed` says: each `+` line replaces one `-` line.
fn apply_diff(host: &Host, printed: &str) -> Result<()> {
    let (path, changes) =
        printed.rsplit_once("--- /").context("no diff")?.1.split_once('\n').context("no lines")?;
    let mut changes = changes.lines().peekable();
    let service =
        changes.next_if(|line| line.starts_with("@@")).and_then(|line| line.rsplit(' ').next());
    let changes: Vec<_> = changes.take_while(|line| line.starts_with(['-', '+'])).collect();
    let [old, new] = ['-', '+']
        .map(|sign| changes.iter().filter_map(|line| line.strip_prefix(sign)).collect::<Vec<_>>());
    ensure!(!old.is_empty() && old.len() == new.len(), "the lines do not form pairs");
    let text = fs::read_to_string(host.path(path))?;
    let mut lines: Vec<&str> = text.lines().collect();
    let start =
        service.and_then(|name| lines.iter().position(|line| *line == format!("  {name}:")));
    for (old, new) in old.into_iter().zip(new) {
        let line = lines[start.unwrap_or(0)..].iter_mut().find(|line| **line == old);
        *line.with_context(|| format!("/{path} has no line {old:?}"))? = new;
    }
    Ok(fs::write(host.path(path), lines.join("\n") + "\n")?)
}

/// Runs `quorate` on a terminal to a successful end, with [`testbed::converse`].
pub fn converse(host: &Host, arguments: &str, answers: &[(&str, &str)]) -> Result<String> {
    Ok(dialogue(host, 160, &format!("quorate {arguments}"), answers, 0)?.screen)
}

/// Checks the exit code, and that every answer was asked for.
pub fn dialogue(
    host: &Host,
    columns: u16,
    script: &str,
    answers: &[(&str, &str)],
    code: i32,
) -> Result<Dialogue> {
    let mut terminal = host.terminal(&format!("stty columns {columns} rows 24; {script}"));
    let dialogue = testbed::converse(&mut terminal, columns, answers)?;
    println!("{}$ {script}\n{}", host.name, dialogue.screen);
    ensure!(dialogue.code == Some(code), "exit code {:?}", dialogue.code);
    ensure!(dialogue.n_unused_answers == 0, "a question is missing");
    Ok(dialogue)
}

/// Runs `quorate` on a terminal. Types `typos`, and then the word that it asks for.
pub fn confirm_once(host: &Host, arguments: &str, typos: &[&str]) -> Result<String> {
    confirm_script(host, 160, &format!("quorate {arguments}"), typos)
}

/// Like [`confirm_once`], for a script that runs the agent.
pub fn confirm_script(host: &Host, columns: u16, script: &str, typos: &[&str]) -> Result<String> {
    let answers = Vec::from_iter(typos.iter().map(|typo| ("to continue", *typo)));
    let Dialogue { screen, n_confirmations, .. } = dialogue(host, columns, script, &answers, 0)?;
    ensure!(n_confirmations == 1, "{n_confirmations} confirmations");
    Ok(screen)
}

/// Kills the agent once it has printed a line that contains `text`. Returns false if it finished without printing one.
///
/// `delay` applies only to steps that stop or start something. The others take milliseconds, and would be over by then.
pub fn kill_at(host: &Host, arguments: &str, text: &str, delay: Duration) -> Result<bool> {
    let mut command = host.command(&format!("exec quorate {arguments} -v 2>&1 >/dev/null"));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    let mut shown = String::new();
    while let Some(line) = lines.next().transpose()? {
        shown.push_str(&format!("{line}\n"));
        if line.contains(text) {
            if ["] stop ", "] start ", "] add "].iter().any(|slow| line.contains(slow)) {
                std::thread::sleep(delay);
            }
            child.kill()?;
            child.wait()?;
            // The output ends when the agent has exited.
            lines.for_each(drop);
            println!("killed at: {line}");
            return Ok(true);
        }
    }
    ensure!(child.wait()?.success(), "{shown}");
    Ok(false)
}

/// Writes keys that every running member has.
pub fn replicated_keys(lab: &Lab, count: usize) -> Result<Vec<String>> {
    let keys = lab.write_keys(0, count)?;
    for host in (0..lab.hosts.len()).filter(|host| lab.hosts[*host].is_on()) {
        ensure!(lab.missing_keys(host, &keys)?.is_empty());
    }
    Ok(keys)
}

/// Boots a host, and waits until its old member listens.
pub fn bring_back(lab: &mut Lab, host: usize) -> Result<()> {
    lab.hosts[host].power_on()?;
    let address = (lab.hosts[host].address, 2380);
    wait_for("the old member", || Ok(std::net::TcpStream::connect(address).map(drop)?))
}

pub fn power_off(lab: &mut Lab, hosts: &[usize]) -> Result<()> {
    hosts.iter().try_for_each(|host| lab.hosts[*host].power_off())
}

/// Waits until a running member has noticed that it has no quorum.
pub fn wait_for_no_quorum(lab: &Lab, host: usize) -> Result<()> {
    wait_for("the quorum to be lost", || {
        ensure!(lab.etcdctl(host, &["--command-timeout=1s", "get", "any"]).is_err());
        Ok(())
    })
}
