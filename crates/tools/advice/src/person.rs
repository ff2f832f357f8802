//! How a library prompts without owning the terminal.

/// The operator at a terminal.
pub trait Person: Send + Sync {
    /// Calls `work`, which prompts, and draws nothing on the terminal until it returns. `work` must not report progress.
    fn lend_terminal(&self, work: &mut dyn FnMut());

    /// Reads a line without showing it, from within [`Person::lend_terminal`]. `None` if the operator leaves.
    fn read_secret(&self, question: &str) -> Option<String>;
}
