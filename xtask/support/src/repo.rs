//! Locates the checkout and the caches, and runs external commands.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, Result, bail};
pub use testbed::repository as root;

/// Makes `cargo build` give dependencies the same features as `cargo test --workspace`. Selecting any test does that, and the
/// launcher's is the cheapest.
pub const WITH_TEST_FEATURES: &[&str] = &["--workspace", "--test", "launcher"];

/// The cache shared between clones: `$QUORATE_CACHE_DIR`, or `/var/tmp/quorate-cache`.
pub fn cache_dir() -> PathBuf {
    std::env::var_os("QUORATE_CACHE_DIR")
        .map_or_else(|| PathBuf::from("/var/tmp/quorate-cache"), PathBuf::from)
}

pub fn target_dir() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// A cargo command that runs in the repository root.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    command
}

/// Builds only these binaries, and returns their directory. Dependencies get the same features as in
/// `cargo test --workspace` or `cargo build --release`, so the artifacts of those commands are reused.
pub fn build_binaries(names: &[&str], is_release: bool) -> Result<PathBuf> {
    let mut build = cargo();
    build.args(["build", "--locked"]).args(names.iter().flat_map(|name| ["--bin", name]));
    let selection = if is_release { &["--release"] } else { WITH_TEST_FEATURES };
    run(build.args(selection))?;
    Ok(target_dir().join(if is_release { "release" } else { "debug" }))
}

/// Like [`build_binaries`], but the returned directory also has a release's links to `quorate`.
pub fn build_linked(names: &[&str], is_release: bool) -> Result<PathBuf> {
    let built = build_binaries(names, is_release)?;
    testbed::programs::link_all(&built, &built)
}

/// Builds a binary from `home/source`, a modified or earlier copy of this repository, and returns its path. The build reuses
/// this checkout's compiled dependencies.
pub fn build_copy(home: &Path, name: &str, selection: &[&str]) -> Result<PathBuf> {
    // Cargo would take the copy's crates for this checkout's, and overwrite their artifacts. It keeps them apart if their
    // compiler has a wrapper with a different path. Unlike `sh`, bash passes on the variables with a hyphen that cargo sets.
    let wrapper = home.join("rustc-wrapper");
    fs::write(&wrapper, "#!/usr/bin/env bash\nexec \"$@\"\n")
        .with_context(|| home.display().to_string())?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let mut build = cargo();
    build.current_dir(home.join("source")).env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    build.env("CARGO_BUILD_BUILD_DIR", target_dir()).env("CARGO_TARGET_DIR", home);
    run(build.args(["build", "--locked", "--bin", name]).args(selection))?;
    Ok(home.join(if selection.contains(&"--release") { "release" } else { "debug" }).join(name))
}

/// Installs a target's standard library, unless it is installed.
pub fn add_rust_target(target: &str) -> Result<()> {
    let installed = output(Command::new("rustup").args(["target", "list", "--installed"]))?;
    if !installed.lines().any(|line| line == target) {
        output(Command::new("rustup").args(["target", "add", target]))?;
    }
    Ok(())
}

/// A git command that runs in the repository root.
pub fn git() -> Command {
    let mut command = Command::new("git");
    command.current_dir(root());
    command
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

/// Searches the `PATH`, and `/usr/sbin`, which a regular user's may lack.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    dirs.map(|dir| dir.join(name)).find(|file| file.is_file())
}

pub fn has_program(name: &str) -> bool {
    find_program(name).is_some()
}

/// Prints an error without the backtrace that returning it from `main` would add.
pub fn exit_code(outcome: Result<()>) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("xtask: {error:#}");
    ExitCode::FAILURE
}

fn command_line(command: &Command) -> String {
    let mut args = vec![command.get_program().to_string_lossy().into_owned()];
    args.extend(command.get_args().map(|word| word.to_string_lossy().into_owned()));
    args.join(" ")
}
