//! Locates the checkout and the caches, and runs external commands.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
pub use testbed::repository as root;

/// The cache shared between clones: `$QUORATE_CACHE_DIR`, or `/var/tmp/quorate-cache`.
pub fn cache_dir() -> PathBuf {
    std::env::var_os("QUORATE_CACHE_DIR")
        .map_or_else(|| PathBuf::from("/var/tmp/quorate-cache"), PathBuf::from)
}

pub fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// A cargo command that runs in the repository root.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    command
}

/// Builds all binaries and tests in one invocation. Building the binaries separately would select different features for shared
/// dependencies and compile half of them twice.
pub fn build_all() -> Result<()> {
    run(cargo().args(["test", "--workspace", "--no-run", "--locked", "--quiet"]))
}

/// Builds only these binaries, and returns their directory. Dependencies get the same features as in
/// `cargo test --workspace` or `cargo build --release`, so the artifacts of those commands are reused.
pub fn build_binaries(names: &[&str], is_release: bool) -> Result<PathBuf> {
    let mut build = cargo();
    build.args(["build", "--locked"]).args(names.iter().flat_map(|name| ["--bin", name]));
    // Selecting any test enables the features of dev-dependencies. The `demo` test costs nothing extra, because the
    // launcher has already built it.
    let selection: &[&str] =
        if is_release { &["--release"] } else { &["--workspace", "--test", "demo"] };
    run(build.args(selection))?;
    Ok(target_dir().join(if is_release { "release" } else { "debug" }))
}

/// Runs a command with inherited output, and fails if it exits non-zero.
pub fn run(command: &mut Command) -> Result<()> {
    let shown = command_line(command);
    let status = command
        .stdin(Stdio::null())
        .status()
        .with_context(|| format!("cannot run `{shown}`; is it installed?"))?;
    if !status.success() {
        bail!("{shown}: {status}");
    }
    Ok(())
}

/// Runs a command and returns its stdout. On failure, the error includes stdout and stderr.
pub fn output(command: &mut Command) -> Result<String> {
    let shown = command_line(command);
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run `{shown}`; is it installed?"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{shown}: {}\n{text}{errors}", output.status);
    }
    Ok(text)
}

/// Whether a program is on the `PATH`.
pub fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(name).is_file())
}

fn command_line(command: &Command) -> String {
    let mut args = vec![command.get_program().to_string_lossy().into_owned()];
    args.extend(command.get_args().map(|word| word.to_string_lossy().into_owned()));
    args.join(" ")
}
