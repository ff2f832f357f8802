//! TLS of the listeners and of calls to peers: whose certificate is taken, which files are read again, handshakes.
//!
//! It knows sockets and certificates, and neither HTTP nor flags. Behaviour follows `etcd:client/pkg/transport`;
//! that authorities and revocation lists are read again as certificates are is ours.

mod accept;
mod dial;
mod error;
mod keeper;
mod material;
mod options;
mod peer_address;
mod refusal;
mod revocation;
mod self_signed;
mod suites;
mod unverified;
mod verify;

pub use accept::{Acceptor, Admitted, Peek, Socket};
pub use dial::{DialError, TlsDialer};
pub use error::TlsError;
pub use keeper::TlsKeeper;
pub use options::{Allowed, Pair, TlsOptions, Version};
pub use self_signed::make_self_signed;
pub use unverified::UnverifiedDialer;
