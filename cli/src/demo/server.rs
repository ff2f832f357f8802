//! Chooses the server program for the demo's members.

use std::env;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use quorate_advice::text::printable;

use super::error::{DemoError, Result};
use super::variables;

const INSTALL: &str =
    "put quorate-server from the release's tarball beside quorate, or etcd 3.4 to 3.7 on the PATH";

/// The minor versions of etcd 3 that the demo supports.
const MINORS: RangeInclusive<u32> = 4..=7;

pub struct Server {
    pub path: PathBuf,
}

impl Server {
    /// `named`, or the `quorate-server` beside this program, or the `etcd` beside it or on the `PATH`.
    pub fn find(named: Option<&Path>) -> Result<Self> {
        let path = match named {
            Some(name) if name.components().count() == 1 => {
                which::which(name).unwrap_or_else(|_| name.to_owned())
            }
            Some(path) => path.to_owned(),
            None => installed()?,
        };
        // The members run in the demo's directory.
        let path = std::path::absolute(&path).map_err(DemoError::file("find", &path))?;
        let output = variables::command(&path).arg("--version").output();
        let output = output.map_err(DemoError::file("run", &path))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        // Quorate's server prints this line too.
        let version = printed.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.unwrap_or_default();
        let minor: Option<u32> =
            version.strip_prefix("3.").and_then(|rest| rest.split('.').next()?.parse().ok());
        match minor {
            Some(minor) if MINORS.contains(&minor) => Ok(Self { path }),
            _ => Err(unsupported(&path, &printable(version.as_bytes()))),
        }
    }
}

fn installed() -> Result<PathBuf> {
    let own = env::current_exe().map_err(DemoError::system("find this program"))?;
    let dir = own.parent().unwrap_or(&own);
    let mut beside = ["quorate-server", "etcd"].into_iter().map(|name| dir.join(name));
    let found = beside.find(|path| path.is_file()).or_else(|| which::which("etcd").ok());
    found.ok_or_else(|| {
        let message = format!(
            "the demo needs a server, but found no quorate-server in {} and no etcd",
            dir.display()
        );
        DemoError::unmet(message, INSTALL)
    })
}

fn unsupported(path: &Path, version: &str) -> DemoError {
    let mut message = format!("{} is neither quorate-server nor etcd 3.4 to 3.7", path.display());
    if !version.is_empty() {
        message += &format!(": its version is {version}");
    }
    DemoError::unmet(message, INSTALL)
}
