//! The one protocol over `ssh`. The caller starts `quorate host-operation` on another host, and sends it one line of JSON.
//! The reply is one line too, which a file may follow.
//!
//! `message` has the format, `call` is the caller's end, and `serve` is the other.

mod call;
mod message;
mod serve;

pub(crate) use call::call;
pub use call::call_once;
pub use message::{Failed, Kind, Request};
pub use serve::{receive, write_reply};
