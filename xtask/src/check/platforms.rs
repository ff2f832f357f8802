//! Checks that `quorate` still compiles for macOS.
//!
//! This only type-checks, so it needs no cross compiler: C sources are compiled to empty objects.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};

use crate::repo;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Platform {
    Macos,
}

impl Platform {
    pub fn target(self) -> &'static str {
        match self {
            Self::Macos => "aarch64-apple-darwin",
        }
    }

    /// Downloads its standard library and the crates that only it uses, unless they are installed.
    pub fn install(self) -> Result<()> {
        repo::add_rust_target(self.target())?;
        repo::run(repo::cargo().args(["fetch", "--quiet", "--locked", "--target", self.target()]))
    }
}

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

/// Replaces the build script of openssl-sys, which would configure and build OpenSSL. These are its results for OpenSSL 3.0.
const OPENSSL_OVERRIDES: [&str; 2] = [
    "version_number='30000000'",
    "rustc-cfg=['openssl', 'ossl101', 'ossl102', 'ossl102f', 'ossl102h', 'ossl110', 'ossl110f', 'ossl110g', \
     'ossl110h', 'ossl111', 'ossl111b', 'ossl111c', 'ossl111d', 'ossl300']",
];

pub fn check(platform: Platform) -> Result<()> {
    platform.install()?;
    let compiler = repo::target_dir().join("no-compiler");
    let shown = || compiler.display().to_string();
    fs::write(&compiler, FAKE_COMPILER).with_context(shown)?;
    fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755)).with_context(shown)?;
    let mut cargo = repo::cargo();
    cargo.args(["clippy", "--quiet", "--locked", "--target", platform.target()]);
    cargo.args(["--package", "quorate"]);
    for setting in OPENSSL_OVERRIDES {
        cargo.args(["--config", &format!("target.{}.openssl.{setting}", platform.target())]);
    }
    cargo.args(["--", "-D", "warnings"]);
    let suffix = platform.target().replace('-', "_");
    cargo.env(format!("CC_{suffix}"), compiler.canonicalize().with_context(shown)?);
    cargo.env(format!("AR_{suffix}"), "ar").env(format!("RANLIB_{suffix}"), "true");
    repo::run(&mut cargo)
}
