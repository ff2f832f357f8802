//! Makes a running member's database cold.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise};

use crate::{Member, output};

/// `process_madvise(MADV_PAGEOUT)` with a PID, an address and a length. Rust's libraries have no safe binding.
const PAGE_OUT: &str = r#"my ($pid, $start, $length) = map { $_ + 0 } @ARGV;
    my $range = pack("QQ", $start, $length);
    syscall(440, syscall(434, $pid, 0), $range, 1, 21, 0) > 0 or die "process_madvise: $!\n""#;

impl Member {
    pub fn database(&self) -> PathBuf {
        self.data_dir.join("member/snap/db")
    }

    /// Drops etcd's database from the page cache. `fadvise` alone would leave the pages that etcd has mapped. Needs root.
    pub fn evict_database(&self) -> Result<()> {
        let pid = self.process.pid()?;
        let file = File::open(self.database())?;
        // Only clean pages can be evicted.
        file.sync_all()?;
        let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
        let mapping = maps.lines().find(|line| line.ends_with("/snap/db")).context("no mapping")?;
        let start = u64::from_str_radix(mapping.split('-').next().unwrap_or_default(), 16)?;
        let numbers = [pid.into(), start, file.metadata()?.len()].map(|n: u64| n.to_string());
        output(Command::new("perl").args(["-e", PAGE_OUT]).args(numbers))?;
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }
}
