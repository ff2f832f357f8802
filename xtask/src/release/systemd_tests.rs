//! Checks the units, the package scripts and the tools against `packaging/systemd-releases.txt`.

use std::fs;

use crate::repo;

const OLDEST: u32 = 219;
const DROP_IN: &str = "packaging/agent/old-systemd.conf";
const UNITS: [&str; 3] = [
    "packaging/server/quorate-server.service",
    "packaging/agent/quorate-backup-agent.service",
    DROP_IN,
];

fn read(path: &str) -> String {
    fs::read_to_string(repo::root().join(path)).expect(path)
}

/// Fails unless the oldest systemd knows what `used` starts with, or may ignore it in this file.
fn check(used: &str, file: &str) {
    let table = read("packaging/systemd-releases.txt");
    let rows = table
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| Vec::from_iter(line.split_whitespace()));
    let is_match = |name: &str| used == name || (name.contains('=') && used.starts_with(name));
    let row = rows
        .filter(|row| row.first().is_some_and(|name| is_match(name)))
        .max_by_key(|row| row[0].len());
    let row = row.unwrap_or_else(|| {
        panic!("{file}: look up `{used}` in systemd's NEWS, and add it to the table")
    });
    let release: u32 = row[1].parse().unwrap();
    let may_be_ignored = match row.get(2) {
        Some(&"optional") => true,
        Some(&"drop-in") => {
            file.starts_with("packaging/agent/") || file.starts_with("backup-agent/")
        }
        _ => false,
    };
    assert!(release <= OLDEST || may_be_ignored, "{file}: `{used}` needs systemd {release}");
}

#[test]
fn the_units_work_with_the_oldest_systemd() {
    for file in UNITS {
        for line in read(file).lines().filter(|line| line.starts_with(char::is_uppercase)) {
            check(line, file);
            line.match_indices('%').for_each(|(at, _)| check(&line[at..at + 2], file));
        }
    }
}

/// The directives are the words of the form `Name=` in its strings.
#[test]
fn setup_writes_what_the_oldest_systemd_knows() {
    for (file, known) in [
        ("backup-agent/src/cli/setup/files.rs", "PathChanged="),
        ("backup-agent/src/cli/setup/file_reader.rs", "ListenStream="),
    ] {
        let text = read(file).replace("\\n", " ");
        let words = text.split([' ', '"']).filter(|word| word.starts_with(char::is_uppercase));
        let directives = Vec::from_iter(words.filter(|word| word.contains('=')));
        assert!(directives.iter().any(|it| it.starts_with(known)), "{directives:?}");
        directives.iter().for_each(|directive| check(directive, file));
    }
}

#[test]
#[ignore = "needs git"]
fn commands_use_options_that_the_oldest_systemd_has() {
    let mut grep = repo::git();
    grep.args([
        "grep",
        "-E",
        "systemctl|journalctl|systemd-(run|sysusers|tmpfiles)|let mut args = .*no-pager",
        "--",
    ]);
    grep.args(["*/src/*.rs", "packaging/scripts", ":!xtask", ":!testing"]);
    let found = repo::output(&mut grep).unwrap();
    for (file, line) in found.lines().filter_map(|line| line.split_once(':')) {
        let is_comment = line.trim_start().starts_with(['/', '#']);
        let from =
            line.find("system").into_iter().chain(line.find("journalctl")).min().unwrap_or(0);
        let words = line[from..].split(|c: char| !c.is_ascii_alphabetic() && c != '-');
        let is_checked = |word: &&str| {
            word.len() > 2 && (word.starts_with("--") || word.starts_with("systemd-"))
        };
        words.filter(|_| !is_comment).filter(is_checked).for_each(|word| check(word, file));
    }
    assert!(found.contains("--property={name}") && found.contains("--no-pager"), "{found}");
}
