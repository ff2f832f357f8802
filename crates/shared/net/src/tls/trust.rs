//! Decides which certificates are trusted: those that chain to a listed certificate, and those that are listed themselves.

use std::cmp::Reverse;
use std::iter::once;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use quorate_input::environment::Environment;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};

use super::path::{self, Certificate, Path};
use super::rules::{self, Role};

/// A set of trusted certificates. As in Go, they need not be roots, or even CAs.
#[derive(Clone, Debug)]
pub struct TrustedCas(Arc<OnceLock<Vec<Certificate>>>);

impl TrustedCas {
    /// Fails if a certificate cannot be parsed.
    pub fn new(list: &[CertificateDer<'_>]) -> Result<TrustedCas, String> {
        Ok(TrustedCas(Arc::new(read_all(list)?.into())))
    }

    /// Fails if the file has no certificate, or one that cannot be parsed.
    pub fn from_pem(pem: &[u8]) -> Result<TrustedCas, String> {
        TrustedCas::new(&super::certificates(pem)?)
    }

    /// The system's CAs. They are read from disk when they are first used.
    pub fn from_system() -> TrustedCas {
        TrustedCas(Arc::default())
    }

    /// The system's CAs, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name in `environment`.
    pub fn from_system_in(environment: &Environment) -> TrustedCas {
        if ca_paths(environment) == ca_paths(&Environment::current()) {
            return TrustedCas::from_system();
        }
        TrustedCas::none().with_system(environment)
    }

    /// These CAs, and the system's.
    pub fn with_system(&self, environment: &Environment) -> TrustedCas {
        let mut list = read_system(environment);
        list.extend(self.list().iter().flat_map(|ca| Certificate::read(&ca.der)));
        TrustedCas(Arc::new(list.into()))
    }

    /// Trusts nothing.
    pub fn none() -> TrustedCas {
        TrustedCas(Arc::new(Vec::new().into()))
    }

    fn list(&self) -> &[Certificate] {
        self.0.get_or_init(|| read_system(&Environment::current()))
    }

    pub fn is_empty(&self) -> bool {
        self.list().is_empty()
    }

    /// The names that a server sends, so that a client can choose its certificate.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        self.list().iter().map(|ca| ca.info.subject.clone().into()).collect()
    }

    /// Verifies everything but the leaf's names.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let presented = read_all(once(leaf).chain(intermediates));
        let mut presented = presented.map_err(|_| CertificateError::BadEncoding)?;
        rules::check_dates(&presented[0].info, now)?;
        // The first of several intermediates with one name is used.
        presented[1..].sort_by_key(|ca| rules::check_dates(&ca.info, now).is_err());
        let mut cause = CertificateError::UnknownIssuer;
        for path in self.paths(&presented) {
            match path.and_then(|path| rules::check_path(&path, role, now)) {
                Ok(()) => return Ok(()),
                Err(error) if cause == CertificateError::UnknownIssuer => cause = error,
                Err(_) => {}
            }
        }
        Err(cause)
    }

    /// False only if the chain's leaf definitely has another issuer.
    pub fn may_have_issued(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Ok(presented) = read_all(chain) else { return true };
        presented.is_empty()
            || self
                .paths(&presented)
                .any(|path| path.err() != Some(CertificateError::UnknownIssuer))
    }

    /// The CAs that the chain's leaf depends on, valid or not, from its issuer up to a root or as far as they are known.
    /// A CA that is being phased out, and the old certificate of a renewed CA, are not among them.
    pub fn issuers(&self, chain: &[CertificateDer<'_>]) -> Vec<CertificateDer<'static>> {
        let presented = read_all(chain).unwrap_or_default();
        let Some((leaf, presented)) = presented.split_first() else { return Vec::new() };
        let is_root = |ca: &Certificate| ca.names_as_issuer(ca);
        let mut trusted = Vec::from_iter(self.list());
        trusted.sort_by_key(|ca| Reverse(ca.info.not_after));
        let mut intermediates = Vec::from_iter(presented.iter().chain(trusted.iter().copied()));
        intermediates.retain(|ca| !is_root(ca));
        let is_named = |ca: &Certificate| {
            once(&leaf).chain(&intermediates).any(|below| below.names_as_issuer(ca))
        };
        // A client uses the intermediates that the server presents, but only its own copy of a root.
        let anchors = presented.iter().map(|ca| (ca, false));
        let anchors = anchors.chain(trusted.iter().map(|ca| (*ca, true)));
        let ranked = anchors.filter(|(ca, _)| is_named(ca)).filter_map(|(anchor, is_trusted)| {
            let path = path::build(leaf, &intermediates, anchor).ok()?;
            let expiry = path[1..].iter().map(|ca| ca.info.not_after).min();
            let root = is_root(anchor).then_some((is_trusted, expiry));
            Some(((root, path.len(), !is_trusted, expiry), path))
        });
        let best = ranked.max_by_key(|(rank, _)| *rank).map(|(_, path)| path).unwrap_or_default();
        best.iter().skip(1).map(|ca| ca.der.clone()).collect()
    }

    /// Tries each certificate that the chain may lead to. `presented` must not be empty.
    fn paths<'a>(
        &'a self,
        presented: &'a [Certificate],
    ) -> impl Iterator<Item = Result<Path<'a>, CertificateError>> {
        let (leaf, intermediates) = (&presented[0], Vec::from_iter(&presented[1..]));
        let anchors = self.list().iter().filter(move |ca| {
            ca.der == leaf.der || presented.iter().any(|below| below.names_as_issuer(ca))
        });
        anchors.map(move |anchor| path::build(leaf, &intermediates, anchor))
    }
}

/// The file and the directories that replace the system's CAs.
fn ca_paths(environment: &Environment) -> (Option<PathBuf>, Vec<PathBuf>) {
    let directories = environment.var_os("SSL_CERT_DIR").unwrap_or_default();
    let directories = std::env::split_paths(&directories).filter(|it| !it.as_os_str().is_empty());
    (environment.var_os("SSL_CERT_FILE").map(PathBuf::from), directories.collect())
}

fn read_system(environment: &Environment) -> Vec<Certificate> {
    let (file, directories) = ca_paths(environment);
    let mut certs = if file.is_none() && directories.is_empty() {
        load_native_certs().certs
    } else {
        load_certs_from_paths(file.as_deref(), None).certs
    };
    for directory in &directories {
        certs.extend(load_certs_from_paths(None, Some(directory)).certs);
    }
    certs.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
    certs.dedup();
    certs.iter().flat_map(Certificate::read).collect()
}

fn read_all<'a>(
    list: impl IntoIterator<Item = &'a CertificateDer<'a>>,
) -> Result<Vec<Certificate>, String> {
    list.into_iter().map(Certificate::read).collect()
}
