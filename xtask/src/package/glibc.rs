//! Determines the minimum glibc version of a binary from its symbol versions.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::repo;

/// The highest `N` in any `GLIBC_2.N` that the binaries need.
pub fn minor_needed<'a>(programs: impl Iterator<Item = &'a Path>) -> Result<u32> {
    let mut newest = 0;
    for program in programs {
        let needs = repo::output(Command::new("readelf").arg("--version-info").arg(program))?;
        newest = newest.max(minor_in(&needs));
    }
    Ok(newest)
}

fn minor_in(needs: &str) -> u32 {
    let minor = |after: &str| {
        let digits = after.split(|letter: char| !letter.is_ascii_digit()).next()?;
        digits.parse().ok()
    };
    needs.split("GLIBC_2.").skip(1).filter_map(minor).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_symbol_sets_the_version() {
        assert_eq!(minor_in("Name: GLIBC_2.2.5  Flags\nName: GLIBC_2.34\nName: GLIBC_2.17"), 34);
        assert_eq!(minor_in("No version information found in this file."), 0);
    }
}
