//! The architectures of a release, and what a binary's ELF headers say about where it runs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::repo;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Arch {
    #[value(alias = "x86_64")]
    Amd64,
    #[value(alias = "aarch64")]
    Arm64,
}

impl Arch {
    pub const ALL: [Self; 2] = [Self::Amd64, Self::Arm64];

    /// As Debian, OCI and krew call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// As `uname`, Rust, RPM and QEMU call it.
    pub fn machine(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    pub fn is_native(self) -> bool {
        self.machine() == std::env::consts::ARCH
    }
}

pub fn arch(program: &Path) -> Result<Arch> {
    match field(&readelf("--file-header", program)?, "Machine:") {
        Some("Advanced Micro Devices X86-64") => Ok(Arch::Amd64),
        Some("AArch64") => Ok(Arch::Arm64),
        _ => bail!("{} is for neither x86-64 nor ARM64", program.display()),
    }
}

/// Whether the binary needs a loader and a C library.
pub fn is_dynamic(program: &Path) -> Result<bool> {
    Ok(field(&readelf("--program-headers", program)?, "INTERP").is_some())
}

pub fn build_id(program: &Path) -> Result<String> {
    let notes = readelf("--notes", program)?;
    let id = field(&notes, "Build ID:").filter(|id| id.len() > 2).map(str::to_owned);
    id.with_context(|| format!("{} has no build id", program.display()))
}

fn readelf(option: &str, program: &Path) -> Result<String> {
    repo::output(Command::new("readelf").env("LC_ALL", "C").arg(option).arg(program))
}

fn field<'a>(printed: &'a str, label: &str) -> Option<&'a str> {
    printed.lines().find_map(|line| line.trim().strip_prefix(label)).map(str::trim)
}
