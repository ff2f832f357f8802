//! The client port's HTTP/2 server, with one task per connection.
//!
//! `hyper` and `h2` are not used here, because they cost as much CPU as the store itself and hide the client's frames from the
//! server (ADR 8). This implementation serves a unary RPC without allocating a task, a channel or a body. It knows nothing of
//! TLS or of the RPCs' meaning.
//!
//! `connection` reads frames, `requests` assembles requests, `responses` sends responses, and `streams` holds per-stream state.

mod body;
mod connection;
mod deadlines;
mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzzing;
mod headers;
mod hpack;
mod keepalive;
mod output;
mod rate_limits;
mod requests;
mod responses;
mod streams;
#[cfg(test)]
mod tests;
mod wakers;

pub use body::StreamBody;
pub(crate) use connection::{Connection, Limits};
pub(crate) use frame::PREFACE;
pub use headers::RequestHead;
