//! HTTP/2 of the client port: one task a connection, from the bytes of a socket to the one who answers and back.
//!
//! `hyper` and `h2` serve this port no more than HTTP/1.1: they cost as much as the store behind them, and hide from whoever
//! answers what a client does on its connection (ADR 8). Here a call of one message is answered without a task, a channel or a
//! body of its own. What a call means is not known here, and neither is TLS.
//!
//! `connection` reads frames, `requests` and `answers` do what they are for; `streams` holds what is known of a call.

mod activity;
mod answers;
mod body;
mod connection;
mod deadlines;
mod frame;
mod head;
mod hpack;
mod keepalive;
#[cfg(any(test, feature = "fuzz"))]
pub mod nonsense;
mod output;
mod requests;
mod streams;
#[cfg(test)]
mod tests;
mod wakes;

pub use body::StreamBody;
pub(crate) use connection::{Connection, Limits};
pub(crate) use frame::PREFACE;
pub use head::RequestHead;
