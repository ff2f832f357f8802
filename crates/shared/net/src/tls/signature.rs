//! Handshake signatures through OpenSSL. rustls's own functions reject version 1 certificates, and RSA keys below 2048 bits.

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey, Private, Public};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Verifier};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, ProtocolVersion,
    SignatureAlgorithm, SignatureScheme as Name,
};

use super::certificate::parse;
use super::path::rejection;
use super::rules::{SUPPORTED_KEYS, is_supported_key};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// With the curve's size in bits.
    Ecdsa(u32),
    Ed25519,
    RsaPss,
    RsaPkcs1,
}

#[derive(Clone, Copy, Debug)]
struct Scheme {
    name: Name,
    kind: Kind,
    /// Ed25519 has none.
    digest: Option<fn() -> MessageDigest>,
}

/// In order of preference. RSA-PSS with SHA-512 must not come first, because it does not fit into 1024 bits.
const SCHEMES: [Scheme; 10] = [
    Scheme::new(Name::ECDSA_NISTP256_SHA256, Kind::Ecdsa(256), MessageDigest::sha256),
    Scheme::new(Name::ECDSA_NISTP384_SHA384, Kind::Ecdsa(384), MessageDigest::sha384),
    Scheme::new(Name::ECDSA_NISTP521_SHA512, Kind::Ecdsa(521), MessageDigest::sha512),
    Scheme { name: Name::ED25519, kind: Kind::Ed25519, digest: None },
    Scheme::new(Name::RSA_PSS_SHA256, Kind::RsaPss, MessageDigest::sha256),
    Scheme::new(Name::RSA_PSS_SHA384, Kind::RsaPss, MessageDigest::sha384),
    Scheme::new(Name::RSA_PSS_SHA512, Kind::RsaPss, MessageDigest::sha512),
    Scheme::new(Name::RSA_PKCS1_SHA256, Kind::RsaPkcs1, MessageDigest::sha256),
    Scheme::new(Name::RSA_PKCS1_SHA384, Kind::RsaPkcs1, MessageDigest::sha384),
    Scheme::new(Name::RSA_PKCS1_SHA512, Kind::RsaPkcs1, MessageDigest::sha512),
];

impl Scheme {
    const fn new(name: Name, kind: Kind, digest: fn() -> MessageDigest) -> Scheme {
        Scheme { name, kind, digest: Some(digest) }
    }

    /// TLS 1.3 ties each ECDSA scheme to a curve, and forbids PKCS #1 (RFC 8446, section 4.2.3).
    fn suits(&self, key: &PKey<Public>, version: ProtocolVersion) -> bool {
        let is_tls12 = version == ProtocolVersion::TLSv1_2;
        match self.kind {
            Kind::Ecdsa(bits) => key.id() == Id::EC && (is_tls12 || key.bits() == bits),
            Kind::Ed25519 => key.id() == Id::ED25519,
            Kind::RsaPss => key.id() == Id::RSA,
            Kind::RsaPkcs1 => key.id() == Id::RSA && is_tls12,
        }
    }

    fn verifier<'a>(&self, key: &'a PKey<Public>) -> Result<Verifier<'a>, ErrorStack> {
        let Some(digest) = self.digest else { return Verifier::new_without_digest(key) };
        let mut verifier = Verifier::new(digest(), key)?;
        if self.kind == Kind::RsaPss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        Ok(verifier)
    }
}

/// The schemes that [`verify_handshake_signature`] supports.
pub fn signature_schemes() -> Vec<Name> {
    SCHEMES.iter().map(|scheme| scheme.name).collect()
}

/// Verifies that the other side holds the key of `leaf`.
pub fn verify_handshake_signature(
    version: ProtocolVersion,
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify(version, message, leaf, signed.scheme, signed.signature())
        .map(|()| HandshakeSignatureValid::assertion())
}

fn verify(
    version: ProtocolVersion,
    message: &[u8],
    leaf: &[u8],
    scheme: Name,
    signature: &[u8],
) -> Result<(), Error> {
    let leaf = parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let key = PKey::public_key_from_der(leaf.public_key().raw).ok();
    let key = key.filter(|key| is_supported_key(key)).ok_or_else(|| {
        rejection(format!("certificate has an unsupported key; use {SUPPORTED_KEYS}"))
    })?;
    let scheme = SCHEMES.iter().find(|it| it.name == scheme && it.suits(&key, version));
    let scheme = scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let verifier = scheme.verifier(&key);
    match verifier.and_then(|mut verifier| verifier.verify_oneshot(signature, message)) {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => Err(CertificateError::BadSignature.into()),
    }
}

/// An RSA key that Go accepts and aws-lc does not.
#[derive(Debug)]
pub(super) struct LegacyRsaKey(PKey<Private>);

impl LegacyRsaKey {
    pub(super) fn from_der(der: &[u8]) -> Option<LegacyRsaKey> {
        let key = PKey::private_key_from_der(der).ok()?;
        (key.id() == Id::RSA && is_supported_key(&key)).then_some(LegacyRsaKey(key))
    }
}

impl SigningKey for LegacyRsaKey {
    fn choose_scheme(&self, offered: &[Name]) -> Option<Box<dyn Signer>> {
        let mut rsa = SCHEMES.iter().filter(|it| matches!(it.kind, Kind::RsaPss | Kind::RsaPkcs1));
        let scheme = *rsa.find(|scheme| offered.contains(&scheme.name))?;
        Some(Box::new(RsaSigner { key: self.0.clone(), scheme, digest: scheme.digest? }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.0.public_key_to_der().ok().map(Into::into)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct RsaSigner {
    key: PKey<Private>,
    scheme: Scheme,
    digest: fn() -> MessageDigest,
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let sign = || {
            let mut signer = openssl::sign::Signer::new((self.digest)(), &self.key)?;
            if self.scheme.kind == Kind::RsaPss {
                signer.set_rsa_padding(Padding::PKCS1_PSS)?;
                signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
            }
            signer.sign_oneshot_to_vec(message)
        };
        sign().map_err(|error| Error::General(format!("cannot sign the handshake: {error}")))
    }

    fn scheme(&self) -> Name {
        self.scheme.name
    }
}

#[cfg(test)]
mod unit {
    use openssl::asn1::Asn1Time;
    use openssl::ec::{EcGroup, EcKey};
    use openssl::nid::Nid;
    use openssl::rsa::Rsa;
    use openssl::x509::X509;

    use super::*;
    use crate::{KeyError, key_pair};

    /// Of version 1, which is the builder's default.
    fn certificate(key: &PKey<Private>) -> Vec<CertificateDer<'static>> {
        let (mut builder, now) = (X509::builder().unwrap(), Asn1Time::days_from_now(0).unwrap());
        builder.set_not_before(&now).unwrap();
        builder.set_not_after(&now).unwrap();
        builder.set_pubkey(key).unwrap();
        builder.sign(&PKey::generate_ed25519().unwrap(), MessageDigest::null()).unwrap();
        vec![builder.build().to_der().unwrap().into()]
    }

    #[test]
    fn only_the_holder_of_the_key_passes() {
        let ecdsa = |curve| {
            let group = EcGroup::from_curve_name(curve).unwrap();
            PKey::from_ec_key(EcKey::generate(&group).unwrap()).unwrap()
        };
        let rsa = || PKey::from_rsa(Rsa::generate(1024).unwrap()).unwrap();
        let ed25519 = || PKey::generate_ed25519().unwrap();
        for (key, other, scheme, is_in_tls13) in [
            (rsa(), rsa(), Name::RSA_PSS_SHA256, true),
            (rsa(), rsa(), Name::RSA_PKCS1_SHA384, false),
            (ecdsa(Nid::SECP384R1), ecdsa(Nid::SECP384R1), Name::ECDSA_NISTP384_SHA384, true),
            (ed25519(), ed25519(), Name::ED25519, true),
        ] {
            let pem = key.private_key_to_pem_pkcs8().unwrap();
            assert_eq!(key_pair(certificate(&other), &pem).err(), Some(KeyError::Mismatch));
            let pair = key_pair(certificate(&key), &pem).unwrap();
            let signature = pair.key.choose_scheme(&[scheme]).unwrap().sign(b"hello").unwrap();
            let passes = |version, message: &[u8], key, scheme| {
                verify(version, message, &certificate(key)[0], scheme, &signature).is_ok()
            };
            let (tls12, tls13) = (ProtocolVersion::TLSv1_2, ProtocolVersion::TLSv1_3);
            assert_eq!(passes(tls13, b"hello", &key, scheme), is_in_tls13, "{scheme:?}");
            assert!(!passes(tls12, b"other", &key, scheme), "{scheme:?}");
            assert!(!passes(tls12, b"hello", &other, scheme), "{scheme:?}");
            for claimed in signature_schemes() {
                assert_eq!(
                    passes(tls12, b"hello", &key, claimed),
                    claimed == scheme,
                    "{claimed:?}"
                );
            }
        }
    }
}
