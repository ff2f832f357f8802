//! Host services that all binaries share, so that they behave alike: name lookups, TCP and HTTP connections, certificate trust and
//! systemd notifications.

mod blocking;
mod dns;
mod http;
mod member_url;
mod service_manager;
mod socket;
mod tcp;
mod tls;
mod urls;

pub use blocking::block_on;
pub use dns::{
    Dns, LOOKUP_TIMEOUT, Target, is_lookup_failure, lookup_address, lookup_host,
    lookup_host_blocking, lookup_host_within, lookup_timed_out,
};
pub use http::{BoxError, Duplex, HttpClient, HttpConnection, causes, find_cause, http_client};
pub use member_url::{
    MemberUrl, default_route_address, host_of, is_local, is_loopback, is_on_every_host,
    is_wildcard, listen_urls, loopback_address, moved_client_url,
};
pub use service_manager::ServiceManager;
pub use socket::{BoundSocket, SocketOptions};
pub use tcp::{connect, connect_any, connect_any_with};
pub use tls::{
    CertificateInfo, KeyError, Revoked, Role, ServerTrust, TrustedCas, Usage, certificates,
    check_certificate, describe_certificate_error, describe_handshake_error, key_pair,
    signature_schemes, verify_handshake_signature,
};
pub use urls::{same_urls, urls_as_listed};
