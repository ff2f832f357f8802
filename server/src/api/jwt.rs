//! JWT auth tokens (`--auth-token=jwt,…`). A member with only a public key can verify tokens but not sign them.
//!
//! Tokens use the compact form of RFC 7515 with etcd's claims: `username`, `revision` and `exp` (`etcd:server/auth/jwt.go`).
//! The cryptography comes from the TLS library. As in etcd, the issuer and all times except `exp` and `nbf` are ignored.

use crate::auth::Caller;
use crate::clock::SharedClock;
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED,
    ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING,
    ED25519, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, ParsedPublicKey,
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512,
    RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384,
    RSA_PSS_SHA512, RsaEncoding, RsaKeyPair, VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The options of `--auth-token=jwt,…`, with the key files loaded.
pub struct JwtOptions {
    /// `sign-method`: RS256 … HS512.
    pub method: String,
    /// Contents of `pub-key`: a public key or certificate in PEM.
    pub public_key: Option<Vec<u8>>,
    /// Content of `priv-key`: PEM, or the secret itself for HS*.
    pub private_key: Option<Vec<u8>>,
    /// `ttl`.
    pub ttl: Duration,
}

#[derive(Debug, thiserror::Error)]
pub enum JwtError {
    #[error(
        "auth: invalid auth signature method {0:?}. Use RS, PS, ES or HS with 256, 384 or 512, or EdDSA."
    )]
    Method(String),
    #[error(
        "auth: missing key data. Add priv-key to --auth-token, or pub-key if this member only verifies tokens."
    )]
    MissingKey,
    /// A file does not contain a key of the type that the method requires.
    #[error(
        "auth: the {0} key cannot be used for {1} signatures ({2}). Provide a PEM file with a key of the matching type."
    )]
    BadKey(&'static str, String, &'static str),
    #[error("auth: public and private keys don't match. Use both keys of the same key pair.")]
    Mismatch,
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    #[error("auth: a token could not be signed")]
    Sign,
}

enum Signer {
    Rsa(&'static dyn RsaEncoding, Box<RsaKeyPair>),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    Hmac(Arc<hmac::Key>),
}

enum Verifier {
    Public(ParsedPublicKey),
    Hmac(Arc<hmac::Key>),
}

/// Signs and verifies tokens.
pub struct Jwt {
    method: String,
    signer: Option<Signer>,
    verifier: Verifier,
    ttl: Duration,
    clock: SharedClock,
}

// Not derived, because it holds a private key.
impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tokens signed with {}", self.method)
    }
}

#[derive(Serialize, Deserialize)]
struct Header<'a> {
    alg: &'a str,
    typ: &'a str,
}

/// Only the algorithm of a received header is read. It must be the configured one.
#[derive(Deserialize)]
struct RawHeader {
    alg: String,
}

#[derive(Serialize)]
struct Claims<'a> {
    exp: u64,
    revision: u64,
    username: &'a str,
}

/// Numbers are floats because Go decodes JSON numbers that way.
#[derive(Deserialize)]
struct RawClaims {
    username: String,
    revision: f64,
    #[serde(default)]
    exp: Option<f64>,
    #[serde(default)]
    nbf: Option<f64>,
}

impl Jwt {
    /// Parses the keys.
    ///
    /// # Errors
    /// The method is unknown, or the keys are missing, of the wrong type, or not a pair.
    pub fn new(options: JwtOptions, clock: SharedClock) -> Result<Jwt, JwtError> {
        let JwtOptions { method, public_key, private_key, ttl } = options;
        if let Some(algorithm) = hmac_algorithm(&method) {
            let secret = private_key.filter(|key| !key.is_empty()).ok_or(JwtError::MissingKey)?;
            let key = Arc::new(hmac::Key::new(algorithm, &secret));
            let (signer, verifier) = (Some(Signer::Hmac(key.clone())), Verifier::Hmac(key));
            return Ok(Jwt { method, signer, verifier, ttl, clock });
        }
        let verification = verification(&method).ok_or_else(|| JwtError::Method(method.clone()))?;
        let signer = private_key.map(|pem| parse_signer(&method, &pem)).transpose()?;
        let given = public_key.map(|pem| parse_public(&method, verification, &pem)).transpose()?;
        let bad = |_| JwtError::BadKey("private", method.clone(), "wrong key type");
        let key = match (&signer, given) {
            (_, Some(given)) => given,
            (Some(signer), None) => {
                ParsedPublicKey::new(verification, signer.public_key()).map_err(bad)?
            }
            (None, None) => return Err(JwtError::MissingKey),
        };
        let jwt = Jwt { method, signer, verifier: Verifier::Public(key), ttl, clock };
        jwt.check_pair()?;
        Ok(jwt)
    }

    /// Checks that the public key verifies a signature made with the private key.
    fn check_pair(&self) -> Result<(), JwtError> {
        const PROBE: &[u8] = b"quorate";
        let Some(signer) = &self.signer else { return Ok(()) };
        let signature = signer
            .sign(PROBE)
            .ok_or_else(|| JwtError::BadKey("private", self.method.clone(), "wrong key type"))?;
        if self.verifier.is_valid_signature(PROBE, &signature) {
            Ok(())
        } else {
            Err(JwtError::Mismatch)
        }
    }

    /// Creates a token for a user whose password was verified at auth revision `revision`.
    ///
    /// # Errors
    /// There is no private key.
    pub fn sign(&self, username: &str, revision: u64) -> Result<String, JwtError> {
        let exp = (self.clock.unix_time() + self.ttl).as_secs();
        let part = |json: Result<Vec<u8>, serde_json::Error>| {
            json.map(|json| URL_SAFE_NO_PAD.encode(json)).map_err(|_| JwtError::Sign)
        };
        let header = part(serde_json::to_vec(&Header { alg: &self.method, typ: "JWT" }))?;
        let claims = part(serde_json::to_vec(&Claims { exp, revision, username }))?;
        self.sign_parts(&format!("{header}.{claims}"))
    }

    /// Adds the signature to a header and claims.
    pub(super) fn sign_parts(&self, message: &str) -> Result<String, JwtError> {
        let signer = self.signer.as_ref().ok_or(JwtError::VerifyOnly)?;
        let signature = signer.sign(message.as_bytes()).ok_or(JwtError::Sign)?;
        Ok(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Returns the token's user. Returns `None` if the token is malformed, uses a different method, has a bad signature, is
    /// expired or not yet valid, or lacks a claim that etcd requires.
    pub fn verify(&self, token: &str) -> Option<Caller> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
        let header: RawHeader = serde_json::from_slice(&decode(header)?).ok()?;
        if header.alg != self.method
            || !self.verifier.is_valid_signature(message.as_bytes(), &decode(signature)?)
        {
            return None;
        }
        // Require a JSON object, because serde would also accept an array.
        let claims: serde_json::Map<String, serde_json::Value> =
            serde_json::from_slice(&decode(claims)?).ok()?;
        let claims: RawClaims = serde_json::from_value(claims.into()).ok()?;
        let now = self.clock.unix_time().as_secs_f64();
        // Go's library treats zero as unset.
        let is_expired = claims.exp.is_some_and(|exp| exp != 0.0 && now >= exp);
        let is_early = claims.nbf.is_some_and(|nbf| nbf != 0.0 && now < nbf);
        if is_expired || is_early || claims.revision < 0.0 {
            return None;
        }
        Some(Caller { name: claims.username.into(), revision: claims.revision as u64 })
    }
}

impl Signer {
    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Signer::Rsa(padding, key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(*padding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Signer::Ecdsa(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
            Signer::Ed25519(key) => Some(key.try_sign(message).ok()?.as_ref().to_vec()),
            Signer::Hmac(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
        }
    }

    fn public_key(&self) -> &[u8] {
        match self {
            Signer::Rsa(_, key) => key.public_key().as_ref(),
            Signer::Ecdsa(key) => key.public_key().as_ref(),
            Signer::Ed25519(key) => key.public_key().as_ref(),
            Signer::Hmac(_) => &[],
        }
    }
}

impl Verifier {
    fn is_valid_signature(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Verifier::Public(key) => key.verify_sig(message, signature).is_ok(),
            Verifier::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
        }
    }
}

fn hmac_algorithm(method: &str) -> Option<hmac::Algorithm> {
    match method {
        "HS256" => Some(hmac::HMAC_SHA256),
        "HS384" => Some(hmac::HMAC_SHA384),
        "HS512" => Some(hmac::HMAC_SHA512),
        _ => None,
    }
}

fn verification(method: &str) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match method {
        "RS256" => &RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &RSA_PSS_2048_8192_SHA256,
        "PS384" => &RSA_PSS_2048_8192_SHA384,
        "PS512" => &RSA_PSS_2048_8192_SHA512,
        "ES256" => &ECDSA_P256_SHA256_FIXED,
        "ES384" => &ECDSA_P384_SHA384_FIXED,
        "ES512" => &ECDSA_P521_SHA512_FIXED,
        "EdDSA" => &ED25519,
        _ => return None,
    })
}

fn rsa_padding(method: &str) -> Option<&'static dyn RsaEncoding> {
    Some(match method {
        "RS256" => &RSA_PKCS1_SHA256,
        "RS384" => &RSA_PKCS1_SHA384,
        "RS512" => &RSA_PKCS1_SHA512,
        "PS256" => &RSA_PSS_SHA256,
        "PS384" => &RSA_PSS_SHA384,
        "PS512" => &RSA_PSS_SHA512,
        _ => return None,
    })
}

fn ecdsa_signing(method: &str) -> Option<&'static EcdsaSigningAlgorithm> {
    Some(match method {
        "ES256" => &ECDSA_P256_SHA256_FIXED_SIGNING,
        "ES384" => &ECDSA_P384_SHA384_FIXED_SIGNING,
        "ES512" => &ECDSA_P521_SHA512_FIXED_SIGNING,
        _ => return None,
    })
}

/// The first PEM block with one of these labels. `openssl ecparam` writes a parameters block before the key.
fn pem_block(file: &[u8], labels: &[&str]) -> Option<(String, Vec<u8>)> {
    let block =
        pem::parse_many(file).ok()?.into_iter().find(|block| labels.contains(&block.tag()))?;
    Some((block.tag().to_owned(), block.into_contents()))
}

/// Parses a PEM private key for an RSA, ECDSA or `EdDSA` signing method.
fn parse_signer(method: &str, pem: &[u8]) -> Result<Signer, JwtError> {
    let bad = |reason: &'static str| JwtError::BadKey("private", method.to_owned(), reason);
    let (label, der) = pem_block(pem, &["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"])
        .ok_or_else(|| bad("it has no PRIVATE KEY block"))?;
    let wrong_type = |_| bad("wrong key type");
    if let Some(padding) = rsa_padding(method) {
        let key = match label.as_str() {
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(&der),
            _ => RsaKeyPair::from_pkcs8(&der),
        };
        return Ok(Signer::Rsa(padding, Box::new(key.map_err(wrong_type)?)));
    }
    if let Some(algorithm) = ecdsa_signing(method) {
        let key = EcdsaKeyPair::from_private_key_der(algorithm, &der);
        return Ok(Signer::Ecdsa(key.map_err(wrong_type)?));
    }
    let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der);
    Ok(Signer::Ed25519(key.map_err(wrong_type)?))
}

/// Parses a PEM public key, or extracts it from a PEM certificate.
fn parse_public(
    method: &str,
    verification: &'static dyn VerificationAlgorithm,
    pem: &[u8],
) -> Result<ParsedPublicKey, JwtError> {
    let bad = |reason: &'static str| JwtError::BadKey("public", method.to_owned(), reason);
    let (label, der) = pem_block(pem, &["PUBLIC KEY", "RSA PUBLIC KEY", "CERTIFICATE"])
        .ok_or_else(|| bad("it has no PUBLIC KEY or CERTIFICATE block"))?;
    let key = if label == "CERTIFICATE" {
        let parsed = x509_parser::parse_x509_certificate(&der);
        let (_, certificate) = parsed.map_err(|_| bad("its certificate cannot be read"))?;
        ParsedPublicKey::new(verification, certificate.public_key().raw)
    } else {
        ParsedPublicKey::new(verification, der)
    };
    key.map_err(|_| bad("wrong key type"))
}
