//! The terminal. [`Ui`] is the only code that writes to standard output and standard error, or asks a question.

mod layout;
mod menu;
mod progress;
mod prompt;
mod streams;

pub use layout::{table, wrap_at};
pub use menu::Menu;
pub use prompt::HiddenInput;
pub use streams::{Output, Stderr, Ui};
