//! What a program asks of the machine it runs on: which names DNS has for a cluster, whose certificates are believed, and the
//! service manager that started it. Each is answered here once, so that all programs go by the same rules.

mod certificate;
#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "dns")]
mod lookup;
#[cfg(unix)]
mod service_manager;
mod trust;
mod urls;

pub use certificate::{Facts, Usage, certificates, without_mark, without_zeros};
#[cfg(feature = "dns")]
pub use dns::{Dns, DnsError, Target, first_name_server};
#[cfg(feature = "dns")]
pub use lookup::{lookup_address, lookup_host};
#[cfg(unix)]
pub use service_manager::ServiceManager;
pub use trust::{Authorities, ServerTrust};
pub use urls::{same_urls, urls_as_listed};
