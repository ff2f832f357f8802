//! Cross-compiles static programs with `cargo zigbuild`. Zig supplies the C compiler, the linker and musl.
//! `docs/contributing/releasing.md` has the reasons.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use super::elf::Arch;
use super::legal::Release;
use crate::{reference, repo};

/// Pinned pip requirements.
const TOOLS: [&str; 2] = ["ziglang==0.15.2", "cargo-zigbuild==0.24.1"];

pub struct Build<'a> {
    pub release: &'a Release,
    pub profile: &'a str,
}

impl Build<'_> {
    /// Builds the programs, and returns their paths.
    pub fn run(&self, arch: Arch, names: &[&str]) -> Result<Vec<PathBuf>> {
        let target = format!("{}-unknown-linux-musl", arch.machine());
        repo::add_rust_target(&target)?;
        let tools = install()?;
        let mut cargo = Command::new(tools.join("bin/cargo-zigbuild"));
        cargo.current_dir(repo::root()).args(["zigbuild", "--locked", "--profile", self.profile]);
        cargo.args(["--target", &target]);
        cargo.args(names.iter().flat_map(|name| ["--package", name, "--bin", name]));
        // Keeps it from preferring a Zig that Python has installed elsewhere.
        cargo.env("PYTHONPATH", &tools).env("CARGO_ZIGBUILD_ZIG_PATH", tools.join("ziglang/zig"));
        cargo.env("CARGO_ENCODED_RUSTFLAGS", rust_flags().join("\x1f"));
        if arch == Arch::Amd64 {
            // Zig forbids 512-bit vectors even in functions that OpenSSL calls only after a CPU check. This allows them there.
            cargo.env(format!("CFLAGS_{}", target.replace('-', "_")), "-mevex512");
        }
        cargo.env("QUORATE_COMMIT", &self.release.commit);
        // OpenSSL would record the time of the build. With the commit's time, each commit would rebuild all C code.
        cargo.env("SOURCE_DATE_EPOCH", "1");
        repo::run(&mut cargo)?;
        let dir = if self.profile == "dev" { "debug" } else { self.profile };
        let dir = repo::target_dir().join(target).join(dir);
        Ok(names.iter().map(|name| dir.join(name)).collect())
    }
}

/// These replace the flags of `.cargo/config.toml`, which only the simulator needs.
fn rust_flags() -> Vec<String> {
    let home = env::home_dir().map(|home| home.join(".cargo"));
    let cargo_home = env::var_os("CARGO_HOME").map(PathBuf::from).or(home).unwrap_or_default();
    let remap = |from: &Path, to: &str| format!("--remap-path-prefix={}={to}", from.display());
    vec![
        // Debuggers find the separate symbols by this ID.
        "-Clink-arg=-Wl,--build-id=sha1".to_owned(),
        remap(&cargo_home, "/cargo"),
        remap(&repo::root(), "/quorate"),
        remap(&repo::target_dir(), "/target"),
    ]
}

/// The licence of the C library that Zig links into static binaries.
pub fn musl_licence() -> Result<String> {
    let path = install()?.join("ziglang/lib/libc/musl/COPYRIGHT");
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

fn install() -> Result<PathBuf> {
    reference::pip_install("zig", &TOOLS)
}
