//! Selects between a sample of a test's rounds and the full set (`cargo xtask test --full`).

use crate::notes;

/// The variable that `cargo xtask test --full` sets.
pub const FULL_TESTS: &str = "QUORATE_FULL_TESTS";

/// Returns `all` in a full run, and `sample` otherwise.
pub fn thorough<T>(sample: T, all: T) -> T {
    if std::env::var_os(FULL_TESTS).is_some() {
        return all;
    }
    notes::add(notes::SAMPLE, "");
    sample
}
