//! `cargo xtask check`: formatting, clippy and the house rules of `docs/ARCHITECTURE.md`. It changes no files.
//!
//! Each rule is a pure function of the source text, with a unit test that shows it catching a violation.

mod command;
mod confined;
mod docs;
mod flag_page;
mod headers;
mod layers;
mod manifests;
mod names;
mod platforms;
mod policies;
mod scripts;
mod sizes;
mod source;
mod strip;

pub use command::{Options, all, run};
pub use flag_page::{FlagLine, server_flags, write as write_flag_page};
pub use platforms::Platform;
pub use policies::install as install_policy_tools;
