//! `cargo xtask reference`: installs five versions of etcd for the tests and benchmarks to compare with.
//!
//! Each version is built or unpacked into the cache once, then linked into `target/reference/VERSION/`, so a fresh clone on the
//! same host needs only seconds. `QUORATE_REFERENCE_DIR` overrides the destination.

mod cache;
mod command;
mod obtain;

pub use cache::{cached_dir, pip_install, replace, symlink};
pub use command::{Options, ensure, run};
pub use obtain::{
    DEBIAN_RELEASE, DEBIAN_TOOLCHAIN, conda_create, files_with_suffix, go_command, go_toolchain,
    recipe, toolchain, unpack_debian,
};
pub use testbed::{Version, reference_home as install_dir};
