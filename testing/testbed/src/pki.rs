//! A certificate authority for tests, which writes PEM files to a directory. Its private key is not protected.
//!
//! A cluster with TLS and client certificates, and etcdctl against it:
//! ```no_run
//! # use testbed::{Cluster, Pki, Plan};
//! # fn main() -> anyhow::Result<()> {
//! # let (program, dir) = (std::path::Path::new("quorate-server"), std::path::Path::new("/tmp/x"));
//! let pki = Pki::new(&dir.join("pki"))?;
//! let cluster = Cluster::start_tls(&Plan { program, members: 3, dir, extra: &[] }, &pki)?;
//! let mut etcdctl = std::process::Command::new("etcdctl");
//! etcdctl.arg(format!("--endpoints={}", cluster.client_urls().join(",")));
//! etcdctl.args(pki.client("root")?.client_flags(&pki)); // --cacert --cert --key; "root" is the CommonName
//! # Ok(()) }
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, date_time_ymd,
};

/// A CA, and the directory for its files.
pub struct Pki {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate file and its key file.
#[derive(Clone, Debug)]
pub struct Pair {
    /// PEM.
    pub cert: PathBuf,
    /// PEM, PKCS#8.
    pub key: PathBuf,
    serial: SerialNumber,
}

/// The contents of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct Leaf<'a> {
    /// The file name, without an extension.
    pub file: &'a str,
    /// CommonName; empty for none.
    pub common_name: &'a str,
    /// DNS names and IP addresses.
    pub names: &'a [&'a str],
    /// Has the `serverAuth` key usage.
    pub serves: bool,
    /// Has the `clientAuth` key usage.
    pub calls: bool,
    pub is_expired: bool,
}

impl Default for Leaf<'_> {
    fn default() -> Self {
        let names = &["localhost", "127.0.0.1", "::1"];
        Leaf { file: "", common_name: "", names, serves: true, calls: true, is_expired: false }
    }
}

impl Pki {
    /// Creates a CA in `dir`, creating the directory if needed.
    pub fn new(dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let mut params = CertificateParams::new(Vec::<String>::new())?;
        let name = format!("Quorate test authority {}", dir.display());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?;
        fs::write(dir.join("ca.pem"), certificate.pem())?;
        fs::write(dir.join("ca.key"), key.serialize_pem())?;
        Ok(Self { dir: dir.to_owned(), issuer: Issuer::new(params, key) })
    }

    /// The path of the CA certificate.
    pub fn ca(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    /// Signs a certificate; files of the same name are replaced.
    pub fn issue(&self, leaf: &Leaf<'_>) -> Result<Pair> {
        let (params, key) = (leaf.params()?, KeyPair::generate()?);
        let certificate = params.signed_by(&key, &self.issuer)?;
        self.write(leaf, params, certificate.pem(), &key)
    }

    /// Like [`Pki::issue`], for a certificate that expires after `lifetime`.
    pub fn issue_for(&self, leaf: &Leaf<'_>, lifetime: Duration) -> Result<Pair> {
        let mut params = leaf.params()?;
        params.not_after = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed()? + lifetime;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        self.write(leaf, params, certificate.pem(), &key)
    }

    /// A self-signed certificate marked as a CA, like those that users create with openssl.
    pub fn self_signed(&self, leaf: &Leaf<'_>) -> Result<Pair> {
        let (mut params, key) = (leaf.params()?, KeyPair::generate()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key)?;
        self.write(leaf, params, certificate.pem(), &key)
    }

    /// A client certificate with this CommonName and no SANs.
    pub fn client(&self, common_name: &str) -> Result<Pair> {
        let file = format!("client-{common_name}");
        let leaf = Leaf { file: &file, common_name, names: &[], serves: false, ..Leaf::default() };
        self.issue(&leaf)
    }

    fn write(
        &self,
        leaf: &Leaf<'_>,
        params: CertificateParams,
        cert: String,
        key: &KeyPair,
    ) -> Result<Pair> {
        let path = |ending: &str| self.dir.join(format!("{}.{ending}", leaf.file));
        let serial = params.serial_number.context("a leaf has a serial")?;
        let pair = Pair { cert: path("pem"), key: path("key"), serial };
        replace(&pair.cert, cert.as_bytes())?;
        replace(&pair.key, key.serialize_pem().as_bytes())?;
        Ok(pair)
    }

    /// Writes a revocation list for these certificates, in DER as etcd requires.
    pub fn revoke(&self, file: &str, pairs: &[&Pair]) -> Result<PathBuf> {
        let revoked = pairs.iter().map(|pair| RevokedCertParams {
            serial_number: pair.serial.clone(),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2026, 1, 1),
            // The list is already expired, but etcd does not check this date.
            next_update: date_time_ymd(2026, 1, 2),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.dir.join(file);
        replace(&path, list.signed_by(&self.issuer)?.der())?;
        Ok(path)
    }

    /// Server flags for mutual TLS with clients and peers, using one certificate for both.
    pub fn server_flags(&self) -> Result<Vec<String>> {
        let pair = self.issue(&Leaf { file: "server", ..Leaf::default() })?;
        Ok(["", "peer-"].iter().flat_map(|kind| pair.server_flags(self, kind)).collect())
    }
}

impl Pair {
    /// Server flags of one kind of listener: `""` for clients, `"peer-"` for peers.
    pub fn server_flags(&self, pki: &Pki, kind: &str) -> Vec<String> {
        let auth = if kind.is_empty() { "client-cert-auth" } else { "peer-client-cert-auth" };
        vec![
            format!("--{kind}cert-file={}", self.cert.display()),
            format!("--{kind}key-file={}", self.key.display()),
            format!("--{kind}trusted-ca-file={}", pki.ca().display()),
            format!("--{auth}"),
        ]
    }

    /// Flags for etcdctl and Quorate's tools.
    pub fn client_flags(&self, pki: &Pki) -> Vec<String> {
        vec![
            format!("--cacert={}", pki.ca().display()),
            format!("--cert={}", self.cert.display()),
            format!("--key={}", self.key.display()),
        ]
    }
}

impl Leaf<'_> {
    fn params(&self) -> Result<CertificateParams> {
        let names: Vec<String> = self.names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Quorate tests");
        if !self.common_name.is_empty() {
            params.distinguished_name.push(DnType::CommonName, self.common_name);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if self.serves {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        if self.calls {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        if self.is_expired {
            params.not_before = date_time_ymd(2001, 1, 1);
            params.not_after = date_time_ymd(2002, 1, 1);
        }
        params.serial_number = Some(fresh_serial());
        Ok(params)
    }
}

/// A positive serial number made from the time and a counter, so that it is unique.
fn fresh_serial() -> SerialNumber {
    use std::sync::atomic::{AtomicU64, Ordering};
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let nanos = now.map_or(1, |since| since.as_nanos() as u64);
    SerialNumber::from(nanos.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) >> 1)
}

/// Replaces a file atomically.
fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, bytes)?;
    fs::rename(&new, path).with_context(|| path.display().to_string())
}
