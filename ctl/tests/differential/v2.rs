//! Compares the v2 commands with etcdctl 3.4.23, the last release built with them, on etcd 3.4.23.

use crate::script::{self, Invocation, Run};
use crate::side::{Security, Side, v2_program};
use std::collections::BTreeSet;
use std::sync::Arc;
use testbed::programs;

/// Parses a script of v2 commands.
pub fn parse(text: &str) -> Vec<Invocation> {
    script::parse(text).into_iter().map(Invocation::in_v2).collect()
}

fn compare(text: &str, security: Option<Arc<Security>>) {
    compare_invocations(&parse(text), security);
}

fn compare_invocations(invocations: &[Invocation], security: Option<Arc<Security>>) {
    let side = |program| Side { program, server: v2_program("etcd"), security: security.clone() };
    let clients = [v2_program("etcdctl"), programs::standing_in_for("etcdctl")];
    crate::compare(invocations, clients.map(side), apply);
}

/// Removes the intentional differences. `ctl/tests/own/v2.rs` covers the more lenient parsing.
pub fn apply(_: &Invocation, mut run: Run) -> Run {
    // The v3 commands follow etcdctl 3.7, which names a learner as such.
    let stdout = String::from_utf8_lossy(&run.stdout).replace("added as learner", "added");
    run.stdout = match stdout.find("NAME:\n") {
        // Help texts differ, but commands, flags and arguments must match.
        Some(at) => format!("{}{}", &stdout[..at], outline(&stdout[at..])),
        None => in_order(&stdout),
    }
    .into_bytes();
    // etcdctl links to a dead documentation page, and runs `stty` without a terminal.
    let is_noise = |line: &&str| line.starts_with("For more details") || line.starts_with("stty: ");
    let lines: Vec<&str> = run.stderr.lines().filter(|line| !is_noise(line)).collect();
    run.stderr = match lines.first() {
        // Quorate appends a hint that names the API with this command.
        Some(first) if first.starts_with("No help topic") => (*first).to_owned(),
        // etcdctl tries its endpoints in random order.
        _ if run.stderr.contains("; error #1") => {
            let reasons = lines.iter().filter_map(|line| line.split_once("error #"));
            let reasons: BTreeSet<&str> =
                reasons.filter_map(|(_, reason)| Some(reason.split_once(": ")?.1)).collect();
            format!("{reasons:?}")
        }
        _ => lines.join("\n"),
    };
    run
}

/// Members are sorted by ID, and the IDs of added members depend on the clock.
fn in_order(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    if lines.iter().any(|line| line.contains("<id>")) {
        lines.sort_unstable();
    }
    lines.join("\n")
}

/// Reduces a help page to its usage line and its command and flag names.
fn outline(help: &str) -> String {
    let mut section = "";
    let mut kept = Vec::new();
    for line in help.lines() {
        if line.ends_with(':') && !line.starts_with(' ') {
            section = line;
            kept.push(line.to_owned());
            continue;
        }
        let line = line.trim();
        match section {
            _ if line.is_empty() => {}
            "NAME:" => kept.push(line.split(" - ").next().unwrap_or_default().to_owned()),
            "USAGE:" => kept.push(line.replace(" -- ", " ")),
            "COMMANDS:" => kept.push(line.split("  ").next().unwrap_or_default().to_owned()),
            "OPTIONS:" | "GLOBAL OPTIONS:" => {
                let names = line.split("  ").next().unwrap_or_default().split(", ");
                let names = names.filter_map(|name| name.split(' ').next());
                kept.push(
                    names.filter(|name| name.starts_with('-')).collect::<Vec<_>>().join(", "),
                );
            }
            _ => {}
        }
    }
    let ignored = ["DESCRIPTION:", "VERSION:", "EXAMPLES:"];
    kept.retain(|line| !line.is_empty() && !ignored.contains(&line.as_str()));
    kept.join("\n")
}

/// Keys and directories in every format, with their errors.
#[test]
fn keys() {
    compare(include_str!("scripts/v2_keys.txt"), None);
}

/// Watches, commands run by them, and their interruption.
#[test]
fn watches() {
    compare(include_str!("scripts/v2_watch.txt"), None);
}

/// Members, users, roles, authentication, and a cluster that has lost its majority.
#[test]
fn members_and_users() {
    // The v2 API ignores `--bcrypt-cost`, so on a busy host its hashes outlast the default timeouts.
    let hashes = |line: &Invocation| ["user", "-u", "--username"].iter().any(|word| line.has(word));
    let mut invocations = parse(include_str!("scripts/v2_auth.txt"));
    for invocation in invocations.iter_mut().filter(|line| hashes(line)) {
        invocation.prepend(&["--timeout=30s", "--total-timeout=30s"]);
    }
    compare_invocations(&invocations, None);
}

/// Flags, variables, help, unreachable endpoints.
#[test]
fn flags() {
    compare(include_str!("scripts/v2_flags.txt"), None);
}

/// TLS with client certificates.
#[test]
fn tls() {
    compare(include_str!("scripts/v2_secure.txt"), Some(Arc::new(Security::make())));
}
