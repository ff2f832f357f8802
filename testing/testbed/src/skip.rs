//! Lets a test report that it cannot run on this host.

use std::io::Write;

/// Starts the line that [`skip`] prints. The test's name, a colon and the reason follow.
pub const SKIPPED: &str = "TEST SKIPPED ";

/// Makes `cargo xtask test` count the calling test as skipped, not as passed. Call it on the test's own thread, and
/// then return: `return skip("needs root");`.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("\n{SKIPPED}{}: {reason}\n", thread.name().unwrap_or_default());
    // The harness would capture and discard the output of `eprintln!`.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is writable");
}
