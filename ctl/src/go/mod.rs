//! Go's text formats for quoted strings, durations, numbers, sizes and exit statuses.
//!
//! Scripts compare etcdctl's output byte for byte, so these must match. Nothing here is specific to
//! etcd.

mod duration;
mod exit;
mod io_text;
mod number;
mod size;

pub use duration::{format_duration, parse_duration};
pub use exit::exit_text;
pub use io_text::io_text;
pub use number::{parse_bool, parse_int, parse_uint};
pub use quorate_input::go_quote::{quote, unquote_prefix};
pub use size::format_size;
