//! Removed flags, variables and config file keys.

use super::site::{Site, assert_contains, etcd};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use testbed::Version::{self, V3_4_23, V3_5_37, V3_6_18, V3_7_4};
use testbed::programs;

/// The flags in a binary's `--help`, with their defaults.
fn documented(program: &Path) -> BTreeMap<String, String> {
    let help = Command::new(program).arg("--help").output().unwrap().stdout;
    let flag = |line: &str| {
        let mut words = line.strip_prefix("  ")?.split_whitespace();
        let name = words.next().filter(|name| name.starts_with("--"))?;
        Some((name.to_owned(), words.next().unwrap_or_default().trim_matches('\'').to_owned()))
    };
    String::from_utf8_lossy(&help).lines().filter_map(flag).collect()
}

/// Whether a binary accepts the flag. `--version` makes it exit right after parsing.
fn accepts(program: &Path, flag: &str) -> bool {
    Command::new(program).args([flag, "--version"]).output().unwrap().status.success()
}

/// Starts the old release with every flag that the new one rejects, so the list comes from the binaries.
fn rejected_flags_are_named(old: Version, target: &str, new: &Path, extra: &[&str]) {
    let (program, kept) = (etcd(old), documented(new));
    let mut flags = Vec::from_iter(extra.iter().map(|flag| (*flag).to_owned()));
    for (name, default) in documented(&program) {
        if kept.contains_key(&name)
            || extra.iter().any(|flag| flag.starts_with(&format!("{name}=")))
        {
            continue;
        }
        let mut candidates =
            [&default, "false", "1", "1s"].map(|value| format!("{name}={value}")).into_iter();
        flags.extend(
            candidates.find(|flag| accepts(&program, flag)).filter(|flag| !accepts(new, flag)),
        );
    }
    assert!(flags.len() > extra.len(), "{flags:?}");
    let mut site = Site::start(old, 1, &Vec::from_iter(flags.iter().map(String::as_str)));
    let report = site.check(target).expect(2, &["flags"]);
    let mut named = Vec::from_iter(report.last("evidence")["rejected: ".len()..].split(", "));
    let mut expected = Vec::from_iter(flags.iter().map(|flag| flag.split('=').next().unwrap()));
    named.sort_unstable();
    expected.sort_unstable();
    assert_eq!(named, expected);
    for flag in extra {
        let mut alone = Site::plan(old, 1, &[flag]);
        alone.members[0].exits_on(new, flag[2..].split('=').next().unwrap());
    }
    site.follow(report.last("advice"));
    site.check(target).expect(0, &[]);
    site.restart_together(new);
}

#[test]
fn flags_that_3_5_rejects() {
    let extra = ["--log-output=stderr", "--logger=capnslog", "--debug=true"];
    rejected_flags_are_named(V3_4_23, "3.5", &etcd(V3_5_37), &extra);
}

#[test]
fn flags_that_3_6_rejects() {
    let extra =
        ["--v2-deprecation=not-yet", "--discovery-fallback=proxy", "--auto-compaction-mode="];
    rejected_flags_are_named(V3_5_37, "3.6", &etcd(V3_6_18), &extra);
}

#[test]
#[ignore = "long"]
fn flags_that_3_7_rejects() {
    rejected_flags_are_named(V3_6_18, "3.7", &etcd(V3_7_4), &[]);
}

#[test]
#[ignore = "long"]
fn flags_that_quorate_rejects() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "secret").unwrap();
    let token =
        format!("--auth-token=jwt,sign-method=HS256,priv-key={},typo=1", key.path().display());
    let extra = ["--v2-deprecation=not-yet", "--discovery-fallback=proxy", &token];
    rejected_flags_are_named(V3_5_37, "quorate", programs::server(), &extra);
    let extra = ["--log-output=stderr", "--logger=capnslog"];
    rejected_flags_are_named(V3_4_23, "quorate", programs::server(), &extra);
    rejected_flags_are_named(V3_6_18, "quorate", programs::server(), &[]);
}

#[test]
fn a_variable_that_3_7_ignores_is_a_warning() {
    let settings = [
        "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true",
        "ETCD_PROXY=off",
        "--feature-gates=CompactHashCheck=true",
    ];
    let mut site = Site::start(V3_6_18, 1, &settings);
    let report = site.check("3.7").expect(1, &["flags"]);
    let is_checked = |log: String| log.contains("starting initial corruption check");
    site.members[0].rehearse(|member| {
        member.restart_on(&etcd(V3_7_4));
        assert!(!is_checked(member.log()));
    });
    site.follow(report.last("advice"));
    assert_contains(site.members[0].value("--feature-gates").unwrap(), "CompactHashCheck=true");
    site.check("3.7").expect(0, &[]);
    site.roll(V3_7_4);
    assert!(is_checked(site.members[0].log()));
}

/// The file overrides the flag, whose value therefore does not matter.
#[test]
fn a_config_key_that_3_7_ignores_is_a_warning() {
    let mut site = Site::plan(V3_6_18, 1, &["--auto-compaction-mode=revision"]);
    let (file, member) = (site.dir.path().join("etcd.yaml"), &mut site.members[0]);
    let keys = member.settings.iter().map(|flag| flag[2..].replacen('=', ": ", 1) + "\n");
    let text = String::from_iter(keys) + "experimental-snapshot-catch-up-entries: 77\n";
    std::fs::write(&file, text).unwrap();
    member.set(&format!("--config-file={}", file.display()));
    site.roll(V3_6_18);
    assert_contains(
        site.check("3.7").expect(1, &["flags"]).last("advice"),
        "rename experimental-snapshot-catch-up-entries to snapshot-catchup-entries",
    );
    site.check("quorate").expect(0, &[]);
}
