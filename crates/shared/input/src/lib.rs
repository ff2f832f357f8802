//! Tolerant parsing of user input: files from any editor, environment files with Windows line endings, and lists with spaces
//! after the commas.
//!
//! All binaries read files with [`decode`] and settings with [`tidy`], so they accept the same forms. Ambiguous input is an
//! error. This crate reads only the [`environment`].

mod decode;
mod duration;
pub mod environment;
pub mod go_quote;
mod literal;
mod secret;
mod tidy;

pub use decode::{NotText, decode};
pub use duration::{DAYS_MAX, DurationError, NotDuration, duration, parse_duration};
pub use literal::{NotInteger, parse_bool, parse_int, parse_uint};
pub use secret::{
    bare_secret, password_candidates, secret_in_file, secret_in_variable, split_login,
    strip_line_ending,
};
pub use tidy::{Stripped, Trimmed, split_list, tidy};
