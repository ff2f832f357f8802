//! The client identity from TLS, passed to handlers in the request's extensions.

use std::sync::Arc;

/// The CommonName of the verified client certificate. Present only with `--client-cert-auth`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateName(pub Arc<str>);
