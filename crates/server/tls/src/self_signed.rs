//! Generates the self-signed certificate for `--auto-tls` and `--peer-auto-tls`, like `etcd:client/pkg/transport`.

use super::error::TlsError;
use super::options::Pair;
use quorate_files::AtomicWrite;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SerialNumber,
};
use std::fs::DirBuilder;
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Returns the certificate and key in `dir`, generating them if needed: P-521, organisation `etcd`, with `hosts` as SANs.
pub fn make_self_signed(dir: &Path, hosts: &[String], years: u32) -> Result<Pair, TlsError> {
    let failed = |cause: String| TlsError::SelfSigned { dir: dir.to_owned(), cause };
    if years == 0 {
        return Err(failed(
            "selfSignedCertValidity is invalid,it should be greater than 0".to_owned(),
        ));
    }
    let pair = Pair { cert: dir.join("cert.pem"), key: dir.join("key.pem") };
    if pair.cert.exists() && pair.key.exists() {
        return Ok(pair);
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|error| failed(error.to_string()))?;
    let (cert, key) = sign(hosts, years).map_err(|error| failed(error.to_string()))?;
    // Each write is atomic, so if both files exist, both are complete.
    let written = write(&pair.key, &key, 0o600).and_then(|()| write(&pair.cert, &cert, 0o644));
    written.map_err(|error| failed(error.to_string()))?;
    tracing::warn!(
        folder = %dir.display(),
        "automatically generate certificates; they are self-signed, so clients and peers cannot verify this member's identity"
    );
    Ok(pair)
}

fn sign(hosts: &[String], years: u32) -> Result<(String, String), rcgen::Error> {
    let mut params = CertificateParams::new(hosts.to_vec())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    let now = SystemTime::now();
    params.not_before = now.into();
    params.not_after = (now + DAY * 365 * years.min(1000)).into();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyEncipherment,
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::CrlSign,
    ];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.serial_number = Some(SerialNumber::from(rand::random::<u64>() >> 1 | 1));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512)?;
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Replaces the file atomically and durably.
fn write(path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    let atomic = AtomicWrite { part: &path.with_extension("tmp"), mode, is_durable: true };
    atomic.write(path, |file| file.write_all(text.as_bytes()))
}
