//! What Linux, macOS and Windows do differently for a program that has the terminal.

mod shutdown;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub use shutdown::Asked;
#[cfg(unix)]
pub use unix::{EDITOR, HOME, Signals, editor, machine_name, set_apart, stop_ourselves};
#[cfg(windows)]
pub use windows::{EDITOR, HOME, Signals, editor, machine_name, set_apart, stop_ourselves};
