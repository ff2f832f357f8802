//! Determines the minimum glibc version of a binary from its symbol versions.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::repo;

/// The highest `N` in any `GLIBC_2.N` that the binaries need.
pub fn minor_needed<'a>(programs: impl Iterator<Item = &'a Path>) -> Result<u32> {
    let mut newest = 0;
    for program in programs {
        let info = repo::output(Command::new("readelf").arg("--version-info").arg(program))?;
        newest = newest.max(max_minor(&info));
    }
    Ok(newest)
}

fn max_minor(version_info: &str) -> u32 {
    let minor = |after: &str| {
        let digits = after.split(|letter: char| !letter.is_ascii_digit()).next()?;
        digits.parse().ok()
    };
    version_info.split("GLIBC_2.").skip(1).filter_map(minor).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_symbol_sets_the_version() {
        assert_eq!(max_minor("Name: GLIBC_2.2.5  Flags\nName: GLIBC_2.34\nName: GLIBC_2.17"), 34);
        assert_eq!(max_minor("No version information found in this file."), 0);
    }
}
