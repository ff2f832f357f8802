//! Where the work tree is that a program of the project runs in.

use std::path::{Path, PathBuf};

/// The root of the work tree: the one cargo runs us for, else the one around the working directory.
///
/// Not the one we were built in: a build folder kept for several clones may hold a program of another.
///
/// # Panics
/// Outside a work tree.
pub fn repository() -> PathBuf {
    let is_root = |folder: &Path| folder.join("xtask/Cargo.toml").is_file();
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let given = manifest.as_deref().and_then(Path::parent).filter(|folder| is_root(folder));
    let here = std::env::current_dir().unwrap_or_default();
    let root = given.or_else(|| here.ancestors().find(|folder| is_root(folder)));
    root.unwrap_or_else(|| panic!("{} is in no work tree of Quorate", here.display())).to_owned()
}
