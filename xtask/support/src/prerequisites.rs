//! Installs external programs from their Debian packages, which takes root and apt.

use std::process::Command;

use anyhow::{Result, bail, ensure};

use crate::repo;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prerequisite {
    /// A program name, or the path of a required file.
    pub program: &'static str,
    pub package: &'static str,
    pub why: &'static str,
}

pub const DEBOOTSTRAP: Prerequisite = Prerequisite {
    program: "debootstrap",
    package: "debootstrap",
    why: "downloading Debian 12's packages",
};

pub const PIP: Prerequisite = Prerequisite {
    program: "pip3",
    package: "python3-pip",
    why: "downloading the linters, and wheels that contain etcd",
};

impl Prerequisite {
    pub fn is_present(&self) -> bool {
        repo::has_program(self.program)
    }
}

pub fn can_install() -> bool {
    rustix::process::geteuid().is_root() && repo::has_program("apt-get")
}

/// Installs missing packages. `command` is the xtask command, used as the log prefix.
pub fn install(command: &str, prerequisites: &[Prerequisite]) -> Result<()> {
    let missing: Vec<_> = prerequisites.iter().filter(|program| !program.is_present()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = missing.iter().map(|prerequisite| prerequisite.package).collect();
    let advice = format!("Install these packages manually: {}", packages.join(" "));
    ensure!(can_install(), advice);
    for prerequisite in &missing {
        let Prerequisite { program, package, why } = prerequisite;
        println!("{command}: {program} is missing ({why}): installing {package}");
    }
    let result = apt(&["update"]).and_then(|()| {
        apt(&[&["install", "-y", "--no-install-recommends"], &packages[..]].concat())
    });
    if let Err(error) = result {
        bail!("{error:#}\n{advice}");
    }
    Ok(())
}

fn apt(args: &[&str]) -> Result<()> {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive").arg("-q").args(args);
    repo::output(&mut command).map(drop)
}
