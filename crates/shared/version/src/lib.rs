//! The release and the commit that a program was built from.

/// The release, such as `0.2.0`.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated commit, or `debug build`, or `unknown commit` for a build outside a git checkout.
pub const COMMIT: &str = env!("QUORATE_COMMIT");

/// Both, as `--version` prints them: `0.2.0 (1a2b3c4d)`.
pub const FULL: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("QUORATE_COMMIT"), ")");
