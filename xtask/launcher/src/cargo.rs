//! Builds programs with the features of the other builds of their profile, so that all share their dependencies.

use std::io;
use std::process::Command;

use crate::build_tools;

/// What a release ships.
pub const PROGRAMS: [&str; 2] = ["quorate", "quorate-server"];

/// Returns whether the build succeeded.
pub fn build_debug(programs: &[&str]) -> io::Result<bool> {
    // Selecting any test also enables the features of dev-dependencies, as `cargo test --workspace` does.
    build(&["--workspace", "--test", "launcher"], programs)
}

/// Like [`build_debug`], with the features of `cargo build --release`.
pub fn build_release(programs: &[&str]) -> io::Result<bool> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml");
    build(&["--manifest-path", manifest, "--locked", "--release"], programs)
}

fn build(selection: &[&str], programs: &[&str]) -> io::Result<bool> {
    if let Some(error) = build_tools::missing() {
        eprintln!("{error}");
        return Ok(false);
    }
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg("build").args(selection).args(programs.iter().flat_map(|name| ["--bin", name]));
    Ok(cargo.status()?.success())
}
