//! Loads a program's own certificate and key.

use std::fmt;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::{parse, strip_bom};
use super::rules::SUPPORTED_KEYS;
use super::signature::LegacyRsaKey;

/// Why a key file cannot be used with a certificate. Never contains key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyError {
    NotFound,
    Unsupported,
    Mismatch,
    /// The certificate is at fault.
    Certificate(String),
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyError::NotFound => f.write_str("no unencrypted PEM private key found"),
            KeyError::Unsupported => write!(f, "unsupported key; use {SUPPORTED_KEYS}"),
            KeyError::Mismatch => f.write_str("the key does not match the certificate"),
            KeyError::Certificate(cause) => write!(f, "its certificate is invalid: {cause}"),
        }
    }
}

impl std::error::Error for KeyError {}

/// Like Go's `X509KeyPair`. `chain` starts with the key's certificate, and the key is PKCS #1, PKCS #8 or SEC 1.
pub fn key_pair(
    chain: Vec<CertificateDer<'static>>,
    key_pem: &[u8],
) -> Result<CertifiedKey, KeyError> {
    let block =
        PrivateKeyDer::from_pem_slice(strip_bom(key_pem)).map_err(|_| KeyError::NotFound)?;
    // As in Go, the contents decide the format, whatever the PEM label says.
    let der = PrivateKeyDer::try_from(block.secret_der()).map_err(|_| KeyError::Unsupported)?;
    let key: Arc<dyn SigningKey> = match any_supported_type(&der) {
        Ok(key) => key,
        Err(_) => Arc::new(LegacyRsaKey::from_der(der.secret_der()).ok_or(KeyError::Unsupported)?),
    };
    let leaf = parse(chain.first().map_or(&[], |leaf| leaf)).map_err(KeyError::Certificate)?;
    if key.public_key().as_deref() != Some(leaf.public_key().raw) {
        return Err(KeyError::Mismatch);
    }
    Ok(CertifiedKey::new(chain, key))
}
