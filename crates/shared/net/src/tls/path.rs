//! Builds and validates the path from a certificate to one trust anchor: signatures, CA flags, path lengths, name
//! constraints and critical extensions. Dates, usages and algorithms are left to `rules`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509CheckFlags, X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509Ref, X509StoreContext, X509VerifyResult};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use x509_parser::x509::X509Version;

use super::certificate::{CertificateInfo, parse};
use super::rules::{self, Role};

// OpenSSL's `X509_V_ERR_*` codes, which the `openssl` crate does not export.
const BAD_SIGNATURE: i32 = 7;
const SELF_SIGNED_LEAF: i32 = 18;
const SELF_SIGNED_IN_CHAIN: i32 = 19;
const NO_ISSUER: i32 = 20;
const INVALID_CA: i32 = 79;

#[derive(Debug)]
pub(super) struct Certificate {
    pub der: CertificateDer<'static>,
    pub info: CertificateInfo,
    pub is_version_1: bool,
    pub is_ca: bool,
    pub has_supported_signature: bool,
    /// Decoding is slow, and most certificates of a CA bundle are never used.
    decoded: OnceLock<Result<X509, ErrorStack>>,
}

/// Starts with the leaf, and ends with the trust anchor.
pub(super) type Path<'a> = Vec<&'a Certificate>;

impl Certificate {
    pub(super) fn read(der: &CertificateDer<'_>) -> Result<Certificate, String> {
        let parsed = parse(der)?;
        Ok(Certificate {
            der: der.clone().into_owned(),
            info: CertificateInfo::of(&parsed).map_err(|error| error.to_string())?,
            is_version_1: parsed.version() == X509Version::V1,
            is_ca: rules::is_ca(&parsed),
            has_supported_signature: rules::has_supported_signature(&parsed),
            decoded: OnceLock::new(),
        })
    }

    pub(super) fn x509(&self) -> Result<&X509, ErrorStack> {
        self.decoded.get_or_init(|| X509::from_der(&self.der)).as_ref().map_err(Clone::clone)
    }

    pub(super) fn names_as_issuer(&self, ca: &Certificate) -> bool {
        self.info.issuer == ca.info.subject
    }
}

/// A reason for which rustls has no variant.
pub(super) fn rejection(reason: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::from(Box::from(reason))))
}

/// The path from `leaf` to `anchor`, which may be a root, an intermediate or the leaf itself.
pub(super) fn build<'a>(
    leaf: &'a Certificate,
    intermediates: &[&'a Certificate],
    anchor: &'a Certificate,
) -> Result<Path<'a>, CertificateError> {
    let intermediates = if leaf.der == anchor.der { &[] } else { intermediates };
    let validated = validate(leaf, intermediates, anchor);
    let failure = match validated.map_err(|_| CertificateError::BadEncoding)? {
        // OpenSSL ignores case and string types in names.
        Ok(path) if is_linked(&path) => return Ok(path),
        Ok(_) => return Err(CertificateError::UnknownIssuer),
        Err(failure) => failure,
    };
    let error = match failure.as_raw() {
        BAD_SIGNATURE => return Err(CertificateError::UnknownIssuer),
        SELF_SIGNED_LEAF if leaf.is_version_1 && leaf.names_as_issuer(anchor) => rejection(
            "certificate is self-signed, or is X.509 version 1 and has the same subject as its CA"
                .to_owned(),
        ),
        SELF_SIGNED_LEAF | SELF_SIGNED_IN_CHAIN | NO_ISSUER => CertificateError::UnknownIssuer,
        INVALID_CA if anchor.is_version_1 => {
            rejection("an intermediate CA is X.509 version 1, or is not marked as a CA".to_owned())
        }
        _ => return Err(rejection(failure.error_string().to_owned())),
    };
    in_presented_order(leaf, intermediates, anchor).filter(|path| webpki_accepts(path)).ok_or(error)
}

/// Runs `X509_verify_cert`. It gets one anchor at a time, because it would try only the first CA of a name.
fn validate<'a>(
    leaf: &'a Certificate,
    intermediates: &[&'a Certificate],
    anchor: &'a Certificate,
) -> Result<Result<Path<'a>, X509VerifyResult>, ErrorStack> {
    let mut parameters = X509VerifyParam::new()?;
    parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::NO_CHECK_TIME)?;
    // Name constraints do not apply to the CommonName.
    parameters.set_hostflags(X509CheckFlags::NEVER_CHECK_SUBJECT);
    let mut store = X509StoreBuilder::new()?;
    store.set_param(&parameters)?;
    store.add_cert(anchor.x509()?.clone())?;
    let mut untrusted = Stack::new()?;
    for intermediate in intermediates {
        untrusted.push(intermediate.x509()?.clone())?;
    }
    let find = |wanted: &X509Ref| {
        let mut all = [leaf, anchor].into_iter().chain(intermediates.iter().copied());
        all.find(|certificate| certificate.x509().is_ok_and(|x509| x509 == wanted))
    };
    X509StoreContext::new()?.init(&store.build(), leaf.x509()?, &untrusted, |context| {
        if !context.verify_cert()? {
            return Ok(Err(context.error()));
        }
        let path = context.chain().and_then(|chain| chain.iter().map(find).collect());
        Ok(path.ok_or(X509VerifyResult::APPLICATION_VERIFICATION))
    })
}

fn is_linked(path: &[&Certificate]) -> bool {
    path.windows(2).all(|pair| pair[0].names_as_issuer(pair[1]))
}

/// The presented certificates up to the first that names `anchor` as its issuer, then `anchor`.
fn in_presented_order<'a>(
    leaf: &'a Certificate,
    intermediates: &[&'a Certificate],
    anchor: &'a Certificate,
) -> Option<Path<'a>> {
    let mut path = [&[leaf], intermediates].concat();
    path.truncate(path.iter().position(|below| below.names_as_issuer(anchor))? + 1);
    path.push(anchor);
    is_linked(&path).then_some(path)
}

/// Validates a path that OpenSSL refuses to build, although Go builds it:
///
/// - The leaf has the subject of its CA, as cfssl makes it from a copied request. OpenSSL takes it for self-signed.
/// - The CA was renewed with its old key, but no longer has the serial number or key ID that the leaf mentions.
/// - The anchor is an intermediate of version 1.
fn webpki_accepts(path: &[&Certificate]) -> bool {
    let [leaf, intermediates @ .., anchor] = path else { return false };
    let verify = || {
        let mut roots = RootCertStore::empty();
        roots.add(anchor.der.clone())?;
        let intermediates = Vec::from_iter(intermediates.iter().map(|ca| ca.der.clone()));
        // webpki insists on a time and a role, so it gets ones that fit.
        let start = path.iter().map(|it| it.info.not_before).fold(0, i64::max);
        let time = UnixTime::since_unix_epoch(Duration::from_secs(start.cast_unsigned()));
        let provider = default_provider();
        if path.iter().all(|it| Role::Server.is_allowed_by(&it.info)) {
            let leaf = ParsedCertificate::try_from(&leaf.der)?;
            let all = provider.signature_verification_algorithms.all;
            return verify_server_cert_signed_by_trust_anchor(
                &leaf,
                &roots,
                &intermediates,
                time,
                all,
            );
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into());
        let verifier = verifier.build().map_err(|error| Error::General(error.to_string()))?;
        verifier.verify_client_cert(&leaf.der, &intermediates, time).map(drop)
    };
    // webpki ignores an anchor's path length and critical extensions.
    let length_max = anchor.x509().ok().and_then(|anchor| anchor.pathlen());
    length_max.is_none_or(|max| intermediates.len() <= max as usize)
        && matches!(validate(anchor, &[], anchor), Ok(Ok(_)))
        && verify().is_ok()
}
