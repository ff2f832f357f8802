//! Finds the root of the repository checkout.

use std::path::{Path, PathBuf};

/// The root of the checkout that contains `CARGO_MANIFEST_DIR` or, failing that, the working directory.
///
/// Resolved at run time, because a target directory shared between clones may hold a binary built from another clone.
///
/// # Panics
/// Outside a checkout.
pub fn repository() -> PathBuf {
    let root_above = |start: &Path| {
        start.ancestors().find(|dir| dir.join("xtask/Cargo.toml").is_file()).map(Path::to_owned)
    };
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let here = std::env::current_dir().unwrap_or_default();
    let root = manifest.as_deref().and_then(root_above).or_else(|| root_above(&here));
    root.unwrap_or_else(|| panic!("{} is not inside a Quorate checkout", here.display()))
}
