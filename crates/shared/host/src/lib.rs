//! Host services that all binaries share, so that they behave alike: DNS, certificate trust and systemd notifications.

mod certificate;
#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "dns")]
mod lookup;
mod member_url;
mod offline;
#[cfg(unix)]
mod service_manager;
mod trust;
mod urls;

pub use certificate::{CertificateInfo, Usage, certificates, strip_bom, strip_leading_zeros};
#[cfg(feature = "dns")]
pub use dns::{Dns, DnsError, Target, first_name_server};
#[cfg(feature = "dns")]
pub use lookup::{lookup_address, lookup_host};
pub use member_url::{
    MemberUrl, default_route_address, host_of, is_local, is_loopback, listen_urls,
    loopback_address, moved_client_url,
};
pub use offline::{Role, check_certificate};
#[cfg(unix)]
pub use service_manager::ServiceManager;
pub use trust::{ServerTrust, TrustedCas};
pub use urls::{same_urls, urls_as_listed};
