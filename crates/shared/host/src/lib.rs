//! Host services that all binaries share, so that they behave alike: DNS, certificate trust and systemd notifications.

#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "dns")]
mod lookup;
mod member_url;
#[cfg(unix)]
mod service_manager;
mod tls;
mod urls;

#[cfg(feature = "dns")]
pub use dns::{Dns, DnsError, Target, first_name_server};
#[cfg(feature = "dns")]
pub use lookup::{lookup_address, lookup_host};
pub use member_url::{
    MemberUrl, default_route_address, host_of, is_local, is_loopback, listen_urls,
    loopback_address, moved_client_url,
};
#[cfg(unix)]
pub use service_manager::ServiceManager;
pub use tls::{
    CertificateInfo, KeyError, Revoked, Role, ServerTrust, TrustedCas, Usage, certificates,
    check_certificate, describe_certificate_error, describe_handshake_error, key_pair,
    signature_schemes, verify_handshake_signature,
};
pub use urls::{same_urls, urls_as_listed};
