//! Checks that Quorate has every command and flag in the help of etcdctl and etcdutl. The
//! scripts compare behaviour; this test catches a missing command or flag that no script uses.

use crate::side::program;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use testbed::programs;

fn help(program: &Path, path: &[String]) -> String {
    let output = Command::new(program).env_clear().args(path).arg("--help").output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// The long flags that begin a line, after their short form where they have one.
fn flags(help: &str) -> BTreeSet<String> {
    let entries = help.lines().filter(|line| line.trim_start().starts_with('-'));
    let args = entries.flat_map(|line| line.split_whitespace().take(2));
    let names = args.filter(|word| word.starts_with("--") && !word.starts_with("---"));
    names.filter_map(|word| word.split(['[', '=']).next()).map(str::to_owned).collect()
}

/// The subcommands listed in a help page.
fn commands(help: &str) -> BTreeSet<String> {
    let is_command = |line: &str| {
        let mut args = line.split_whitespace();
        let name = args.next().unwrap_or_default();
        let is_name = name.len() > 2 && name.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        let is_described = args.next().is_some_and(|word| !word.starts_with('['));
        // The usage line begins with the program's own name.
        let is_usage = ["etcdctl", "etcdutl", "help"].contains(&name);
        (is_name && is_described && !is_usage && !name.starts_with('-')).then(|| name.to_owned())
    };
    help.lines().filter(|line| line.starts_with("  ")).filter_map(is_command).collect()
}

/// Compares a command and its subcommands. Returns the number of commands visited.
fn walk(theirs: &Path, ours: &Path, path: &[String], missing: &mut Vec<String>) -> usize {
    let (their_help, our_help) = (help(theirs, path), help(ours, path));
    let known = flags(&our_help);
    // Global flags are hidden in our help and listed by `options`.
    let mut everywhere = flags(&help(ours, &["options".to_owned()]));
    everywhere.extend(flags(their_help.split("Global Flags").nth(1).unwrap_or_default()));
    let own = their_help.split("Global Flags").next().unwrap_or_default();
    let expected = flags(own).into_iter().filter(|flag| !everywhere.contains(flag));
    missing.extend(
        expected
            .filter(|flag| !known.contains(flag))
            .map(|flag| format!("{} {flag}", path.join(" "))),
    );
    let mut count = 1;
    for name in commands(own) {
        let below = [path, &[name]].concat();
        count += walk(theirs, ours, &below, missing);
    }
    count
}

#[test]
fn all_commands_and_flags_exist() {
    for (name, least) in [("etcdctl", 55), ("etcdutl", 8)] {
        let mut missing = Vec::new();
        let count = walk(&program(name), &programs::standing_in_for(name), &[], &mut missing);
        assert!(count >= least, "only {count} commands of {name} were found");
        assert!(missing.is_empty(), "{name} lacks: {missing:?}");
    }
}
