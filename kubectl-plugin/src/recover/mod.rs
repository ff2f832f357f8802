//! `recover`: carries messages between the sidecar containers of a Helm release. The sidecars make
//! every decision, with the backup agent's recovery library.

mod command;
mod flags;
pub mod sidecar;
mod survey;

pub use command::run;
pub use flags::{NAME, for_release};
