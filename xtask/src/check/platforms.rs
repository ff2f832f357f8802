//! Checks that the tools still compile for macOS and Windows.
//!
//! This only type-checks, so it needs no cross compiler: C sources are compiled to empty objects.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};

use crate::repo;

struct System {
    target: &'static str,
    tools: &'static [&'static str],
}

const SYSTEMS: [System; 2] = [
    System {
        target: "aarch64-apple-darwin",
        tools: &["quoratectl", "quorate-tui", "quorate-backup-agent", "kubectl-quorate"],
    },
    System { target: "x86_64-pc-windows-gnu", tools: &["quoratectl", "quorate-tui"] },
];

/// A fake C compiler that emits empty objects. It fails on `-?`, which is how build scripts rule out MSVC.
const FAKE_COMPILER: &str = r#"#!/bin/sh
output=
for word in "$@"; do
    case "$previous" in -o) output=$word ;; esac
    case "$word" in '-?') exit 1 ;; -E) exec cc -E "$@" ;; esac
    previous=$word
done
[ -z "$output" ] || exec cc -c -x c /dev/null -o "$output"
"#;

/// Skips a target whose standard library rustup cannot install.
pub fn check() -> Result<()> {
    let compiler = repo::target_dir().join("no-compiler");
    let shown = || compiler.display().to_string();
    fs::write(&compiler, FAKE_COMPILER).with_context(shown)?;
    fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755)).with_context(shown)?;
    for System { target, tools } in &SYSTEMS {
        let mut rustup = std::process::Command::new("rustup");
        if let Err(error) = repo::output(rustup.args(["target", "add", target])) {
            println!("check: skipping {target}: cannot install its standard library: {error:#}");
            continue;
        }
        let mut cargo = repo::cargo();
        cargo.args(["clippy", "--quiet", "--locked", "--target", target]);
        cargo.args(tools.iter().flat_map(|tool| ["--package", tool]));
        cargo.args(["--", "-D", "warnings"]);
        let suffix = target.replace('-', "_");
        cargo.env(format!("CC_{suffix}"), compiler.canonicalize().with_context(shown)?);
        cargo.env(format!("AR_{suffix}"), "ar").env(format!("RANLIB_{suffix}"), "true");
        repo::run(&mut cargo).context(*target)?;
    }
    Ok(())
}
