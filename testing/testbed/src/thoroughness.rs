//! How much of what repeats itself a run of the tests does: CI a fixed sample, `cargo xtask test --full` all of it.

/// What `cargo xtask test --full` sets.
pub const FULL_TESTS: &str = "QUORATE_FULL_TESTS";

/// `sample`, or `all` in a full run: rounds of a test, releases that it runs with.
pub fn thorough<T>(sample: T, all: T) -> T {
    if std::env::var_os(FULL_TESTS).is_some() { all } else { sample }
}
