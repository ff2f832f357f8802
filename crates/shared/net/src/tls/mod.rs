//! Certificates and keys, accepted and rejected as Go's `crypto/tls` does (`docs/adr/0017-certificate-validation.md`).

mod certificate;
mod handshake_error;
mod key_pair;
mod offline;
mod path;
mod revocation;
mod rules;
mod server_trust;
mod signature;
mod trust;

pub use certificate::{CertificateInfo, Usage, certificates};
pub use handshake_error::{describe_certificate_error, describe_handshake_error};
pub use key_pair::{KeyError, key_pair};
pub use offline::check_certificate;
pub use revocation::Revoked;
pub use rules::Role;
pub use server_trust::ServerTrust;
pub use signature::{signature_schemes, verify_handshake_signature};
pub use trust::TrustedCas;
