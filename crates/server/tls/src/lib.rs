//! TLS for listeners and for connections to peers: handshakes, certificate verification and reloading.
//!
//! This crate knows nothing of HTTP or flags. It follows `etcd:client/pkg/transport`, except that it also reloads CAs and
//! revocation lists.

mod accept;
mod dial;
mod discovery;
mod error;
mod expiry;
mod material;
mod options;
mod peer_address;
mod reload;
mod self_signed;
mod suites;
mod verify;

pub use accept::{Acceptor, Admitted, Peek, Socket};
pub use dial::{DialError, TlsDialer};
pub use discovery::DiscoveryDialer;
pub use error::TlsError;
pub use options::{Allowed, Pair, TlsOptions, Version};
pub use reload::TlsReloader;
pub use self_signed::make_self_signed;
