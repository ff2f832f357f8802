//! Text as people type and save it, read as what they meant: files from editors on any system, variables from
//! environment files with Windows line ends, lists with spaces after their commas.
//!
//! Every program reads its files with [`decode`] and its settings with [`tidy`], so a form that one of them takes, all
//! take. What could mean two things is an error that names the cause. No I/O.

mod decode;
mod duration;
mod literal;
mod tidy;

pub use decode::{NotText, decode};
pub use duration::{NotDuration, parse_duration};
pub use literal::{NotInteger, parse_bool, parse_int, parse_uint};
pub use tidy::{Slip, Tidied, tidy, tidy_list};
