//! Detects a mount point, which cannot be renamed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    // A bind mount can have its parent's device, so check the mount table too. Its fifth field is the mount point.
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let escaped = path.to_string_lossy().replace('\\', "\\134").replace(' ', "\\040");
    let is_listed = mounts.lines().any(|line| line.split(' ').nth(4) == Some(&escaped));
    is_listed || (path.exists() && device(path) != path.parent().and_then(device))
}
