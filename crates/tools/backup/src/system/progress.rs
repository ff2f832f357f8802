//! Progress reports, which `quorate_advice` passes to the terminal.

pub use quorate_advice::progress::{Progress, report_step as print_line};
