//! Tests of `.cargo/clean-env.sh`, through cargo and this repository's cargo configuration.

use std::fs;

use crate::repo;

const REMOVED: [&str; 6] = [
    "ETCD_DATA_DIR",
    "ETCDCTL_ENDPOINTS",
    "QUORATECTL_API",
    "QUORATE_BACKUP_STORE",
    "AWS_ACCESS_KEY_ID",
    "AWS_ENDPOINT_URL",
];
const KEPT: [&str; 7] = [
    "QUORATE_REFERENCE_DIR",
    "QUORATE_CACHE_DIR",
    "QUORATE_DISASTER_ROUNDS",
    "QUORATE_SEED",
    testbed::programs::VARIABLE,
    testbed::FULL_TESTS,
    "AWS_LC_SYS_CFLAGS",
];

/// Prints the names of the variables that the test has set.
const PROGRAM: &str = r#"
#[cfg_attr(test, test)]
fn main() {
    for (name, _) in std::env::vars_os().filter(|(_, value)| value == "two\nlines") {
        println!("\nset: {}", name.display());
    }
}"#;

#[test]
fn tests_and_xtask_ignore_the_callers_variables() {
    let directory = tempfile::tempdir().unwrap();
    let manifest = directory.path().join("Cargo.toml");
    fs::write(&manifest, "[package]\nname = \"probe\"\nedition = \"2024\"\n[workspace]\n").unwrap();
    let sources = directory.path().join("src/bin");
    fs::create_dir_all(&sources).unwrap();
    for name in ["quorate.rs", "xtask-launcher.rs"] {
        fs::write(sources.join(name), PROGRAM).unwrap();
    }
    let seen_by = |command: &str, binary: &str| {
        let mut cargo = repo::cargo();
        cargo.args([command, "--offline", "--bin", binary, "--manifest-path"]).arg(&manifest);
        cargo.args(["--", "--nocapture"]).env("CARGO_TARGET_DIR", directory.path().join("target"));
        cargo.envs(REMOVED.iter().chain(&KEPT).map(|name| (name, "two\nlines")));
        let printed = repo::output(&mut cargo).unwrap();
        let is_seen = |name: &&str| printed.contains(&format!("set: {name}\n"));
        REMOVED.into_iter().chain(KEPT).filter(is_seen).collect::<Vec<_>>()
    };
    assert_eq!(seen_by("test", "quorate"), KEPT);
    assert_eq!(seen_by("run", "xtask-launcher"), KEPT);
    assert_eq!(seen_by("run", "quorate"), [&REMOVED[..], &KEPT].concat());
}
