//! The production peer transport: gRPC over HTTP/2 on the peer URLs.
//!
//! There are two connections to each peer, so that heartbeats never queue behind bulk data. The *control* lane
//! carries heartbeats, votes and small RPCs; the *bulk* lane carries log entries, proposals and snapshots. The
//! [`Dialer`] turns a URL into a plain or TLS connection.

mod client;
mod connection;
mod delivery;
mod dialer;
mod peer;
mod pings;
mod prober;
mod server;
mod wire;

pub use client::{GrpcTransport, RoundTripObserver};
pub use delivery::PeerEndpoint;
pub use dialer::{ChannelSettings, Dialer};
pub use server::peer_service;
pub use wire::Identity;
